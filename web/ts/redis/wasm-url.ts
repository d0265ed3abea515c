// The location of the server's module. It has a file of its own, because bundlers emit every asset that a file names.

export const redisWasmUrl = (): URL => new URL('../wasm-redis/trilith_bg.wasm', import.meta.url);
