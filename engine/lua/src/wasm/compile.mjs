// Compiles Lua into OUT/liblua.a with the Clang among web's development dependencies, which is itself WebAssembly and so
// runs wherever Node does. build.rs runs `node compile.mjs LUA_SOURCES OUT TARGET_OS`.
import { createHash } from 'node:crypto';
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import process from 'node:process';
import { setFlagsFromString } from 'node:v8';

const NODE_MODULES = new URL('../../../../web/node_modules/', import.meta.url);
const CLANG = new URL('@yowasp/clang/', NODE_MODULES);
/** Cargo would compile again for every profile, target and `clippy`. */
const CACHE = new URL('.cache/trilith-lua/', NODE_MODULES);

/** The libraries that the sandbox does not open. */
const UNUSED = ['ldblib.c', 'linit.c', 'liolib.c', 'loadlib.c', 'loslib.c'];

const FLAGS = [
  ['-Oz', '-w', '-I.', '-include', 'port.h', '-DLUA_USER_H=<string_patches.h>', '-DLUA_USELONGLONG'],
  // Lua's errors are `longjmp`s, which become exceptions. Node 20 supports only their legacy encoding.
  ['-mexception-handling', '-mllvm', '-wasm-enable-sjlj', '-mllvm', '-wasm-use-legacy-eh'],
].flat();

/** File, text and replacement. These give scripts the integers of x86-64, where `long` and `ptrdiff_t` have 64 bits. */
const PATCHES = [
  // mlua-sys declares `lua_Integer` with 32 bits here, so Rust must not call the functions that have it in their signature.
  ['luaconf.h', '#define LUA_INTEGER\tptrdiff_t', '#define LUA_INTEGER long long'],
  ['luaconf.h', '(lua_Integer)(d)', 'to_signed(d)'],
  ['lbaselib.c', 'unsigned long n', 'unsigned long long n'],
  ['lbaselib.c', 'strtoul(', 'strtoull('],
  ['lobject.c', 'strtoul(', 'strtoull('],
  ['lstrlib.c', 'ptrdiff_t', 'lua_Integer'],
  ['lstrlib.c', '(size_t)pose > l', 'pose > l'],
  ['lstrlib.c', '(size_t)(init) > l1', 'init > l1'],
  ['lstrlib.c', '(int)luaL_checknumber(L, arg)', 'to_int(luaL_checknumber(L, arg))'],
  ['lstrlib.c', '(LUA_INTFRM_T)luaL_checknumber(L, arg)', 'to_signed(luaL_checknumber(L, arg))'],
  ['lstrlib.c', '(unsigned LUA_INTFRM_T)luaL_checknumber(L, arg)', 'to_unsigned(luaL_checknumber(L, arg))'],
];

const read = (name, base = import.meta.url) => readFileSync(new URL(name, base), 'utf8');

/** The compiler's input files, by name. */
const readSources = (directory) => {
  const names = readdirSync(directory).filter((name) => !UNUSED.includes(name));
  const files = Object.fromEntries(names.sort().map((name) => [name, readFileSync(path.join(directory, name), 'utf8')]));
  for (const [name, text, replacement] of PATCHES) {
    if (!files[name].includes(text)) throw new Error(`cannot patch Lua: ${name} does not contain ${text}`);
    files[name] = files[name].replaceAll(text, replacement);
  }
  for (const name of ['port.h', 'no_system.c', '../string_patches.h']) files[path.basename(name)] = read(name);
  return files;
};

/** Returns an archive for each target OS. Under WASI, Rust links libc; otherwise the archive contains the parts in use. */
const compile = async (sources) => {
  // Optimising Clang takes V8 longer than running it, so only its hottest functions are worth it.
  setFlagsFromString('--wasm-tiering-budget=500000000');
  const { runClang, runLLVM } = await import(new URL('gen/bundle.js', CLANG));
  const units = Object.keys(sources).filter((name) => name.endsWith('.c'));
  const objects = await runClang(['clang', ...FLAGS, '-c', ...units], sources);
  const lua = units.filter((name) => name !== 'no_system.c').map((name) => name.replace(/c$/, 'o'));
  const archive = async (...more) => {
    const link = ['wasm-ld', '--relocatable', '--strip-debug', '-L/usr/lib/wasm32-wasip1', '-o', 'lua.o', ...lua, '-lsetjmp', ...more];
    return (await runLLVM(['ar', 'rcs', 'liblua.a', 'lua.o'], await runLLVM(link, objects)))['liblua.a'];
  };
  return { wasi: await archive(), unknown: await archive('no_system.o', '-lc') };
};

if (!existsSync(CLANG)) {
  console.error('the C compiler for WebAssembly is not installed; run `npm ci` in the directory web of the repository');
  process.exit(1);
}
const [directory, out, targetOs] = process.argv.slice(2);
const sources = readSources(directory);
const inputs = JSON.stringify([sources, read('compile.mjs'), read('package.json', CLANG)]);
const cached = (suffix) => new URL(`${createHash('sha256').update(inputs).digest('hex')}.${suffix}`, CACHE);
if (!existsSync(cached(targetOs))) {
  mkdirSync(CACHE, { recursive: true });
  for (const [os, archive] of Object.entries(await compile(sources))) {
    // A concurrent build must not see a partial file.
    writeFileSync(cached(process.pid), archive);
    renameSync(cached(process.pid), cached(os));
  }
}
copyFileSync(cached(targetOs), path.join(out, 'liblua.a'));
// Node would otherwise wait until it has finished optimising the compiler.
process.exit(0);
