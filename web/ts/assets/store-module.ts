/** The location of the store's module. Bundlers recognize this exact expression. */
export const storeModule = (): URL => new URL('../wasm/trilith_bg.wasm', import.meta.url);
