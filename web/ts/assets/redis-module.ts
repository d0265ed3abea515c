/** The location of the Redis server's module. Bundlers recognize this exact expression. */
export const redisModule = (): URL => new URL('../wasm-redis/trilith_bg.wasm', import.meta.url);
