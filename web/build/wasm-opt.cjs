// Runs wasm-opt from the npm package `binaryen`, with this program's arguments.
//
// That build looks up most calls in a sparse array, which V8 stores as a hash table. Allocating the array up front saves
// an eighth of the time. If a later version has no such array, it runs unchanged.
const { readFileSync } = require('node:fs');
const path = require('node:path');
const { compileFunction } = require('node:vm');

const filename = path.join(__dirname, '../node_modules/binaryen/bin/wasm-opt');
const source = readFileSync(filename, 'utf8')
  .replace(/^#!.*/, '')
  .replace('var wasmTableMirror=[]', 'var wasmTableMirror=new Array(1<<16).fill(null)');
compileFunction(source, ['require', '__filename', '__dirname'], { filename })(require, filename, path.dirname(filename));
