/** The location of the simulated cluster's module. Bundlers recognize this exact expression. */
export const ringModule = (): URL => new URL('../wasm-ring/trilith_bg.wasm', import.meta.url);
