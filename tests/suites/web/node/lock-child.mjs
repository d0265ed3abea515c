// Holds the store in a directory, or says why it cannot. For locks.mjs, which names the directory and the module.
const [, , folder, module] = process.argv;
const { NodeFiles } = await import(module);
const files = new NodeFiles(folder);
try {
  files.load();
  console.log('in');
  // Until it is killed, or told to end.
  process.stdin.resume().once('end', () => files.release());
} catch ({ code, message }) {
  console.log(code === 'ELOCKED' ? 'locked' : 'failed', message);
}
