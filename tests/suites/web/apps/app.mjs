// Fresh apps, which install the package as it would be published.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify, stripVTControlCharacters } from 'node:util';

/** The repository. */
export const ROOT = path.resolve(fileURLToPath(import.meta.url), '../../../../..');
const WEB = path.join(ROOT, 'web');
const INSTALL = ['install', '--no-audit', '--no-fund', '--ignore-scripts', '--prefer-offline'];

/** Programs that report to their makers are asked not to. */
export const QUIET = { ...process.env, NEXT_TELEMETRY_DISABLED: '1' };

const execute = promisify(execFile);
/** Runs a program in a folder and gives what it said. */
export const run = async (cwd, program, ...given) => {
  try {
    return (await execute(program, given, { cwd, env: QUIET })).stdout;
  } catch (error) {
    throw new Error(`${program} ${given.join(' ')}: ${error.stderr || error.stdout || error.message}`, { cause: error });
  }
};

const IN_TERMINAL = 'import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))';
/** Runs a program in a pseudo-terminal, which Node cannot open by itself, and gives what that showed. */
export const runInTerminal = (cwd, ...command) => run(cwd, 'python3', '-c', IN_TERMINAL, ...command);

/** Gives `use` the URL that a server of the app prints. The server and its children end afterwards, or in five minutes. */
export const withServer = async (cwd, args, use) => {
  const server = spawn('timeout', ['--signal=KILL', '300', 'node', ...args], { cwd, env: QUIET, detached: true, stdio: ['ignore', 'pipe', 'inherit'] });
  const exited = once(server, 'exit');
  try {
    let output = '';
    const url = await new Promise((resolve, reject) => {
      exited.then(() => reject(new Error(`the server has ended: ${output}`)), reject);
      server.stdout.on('data', (chunk) => {
        const [found] = /http:\/\/127\.0\.0\.1:\d+/.exec(stripVTControlCharacters((output += chunk))) ?? [];
        if (found) resolve(`${found}/`);
      });
    });
    return await use(url);
  } finally {
    if (server.exitCode === null && server.signalCode === null) process.kill(-server.pid, 'SIGKILL');
    await exited;
  }
};

const pack = async (folder) => {
  await run(WEB, 'npm', 'pack', '--pack-destination', folder);
  const [name] = await readdir(folder);
  return { [name]: await readFile(path.join(folder, name)) };
};
/** The tarball by its name. All apps of a run install the same one. */
let packed;

/** Gives `use` the folder of a new app with these files, in which the package is installed, and what else is named. */
export const withApp = async (packages, files, use) => {
  const folder = await mkdtemp(path.join(tmpdir(), 'trilith-app-'));
  try {
    packed ??= await pack(folder);
    const [tarball] = Object.keys(packed);
    for (const [name, text] of Object.entries({ 'package.json': '{ "type": "module", "private": true }', ...packed, ...files })) {
      await mkdir(path.dirname(path.join(folder, name)), { recursive: true });
      await writeFile(path.join(folder, name), text);
    }
    await run(folder, 'npm', ...INSTALL, `./${tarball}`, ...packages);
    return await use(folder);
  } finally {
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  }
};
