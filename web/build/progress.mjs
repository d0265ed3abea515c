// Runs the build's commands and shows their progress. Never writes to standard output, which `npm pack --json` owns.
import { spawn } from 'node:child_process';
import { constants, openSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

/** The package's directory, where commands run. */
export const WEB = fileURLToPath(new URL('../', import.meta.url));

/** Link-time optimisation and wasm-opt print nothing for minutes. */
const MAX_SILENCE_MS = 20_000;
/** Erases npm's spinner. */
const CLEAR_LINE = '\r\x1b[K';

/** A failure whose message is all that the user needs. */
export class BuildError extends Error {}

/** The descriptor of the terminal, if output is copied there. */
let terminal;

/** Copies all later output to the controlling terminal: npm shows that of a dependency's scripts only if they fail. */
export const copyToTerminal = () => {
  if (process.stderr.isTTY || process.env.npm_config_loglevel === 'silent') return;
  try {
    terminal = openSync(process.platform === 'win32' ? '\\\\.\\CONOUT$' : '/dev/tty', constants.O_WRONLY);
  } catch {
    // There is none, as in CI.
  }
};

const print = (line) => {
  console.error(line);
  try {
    if (terminal !== undefined) writeSync(terminal, `${CLEAR_LINE}${line}\n`);
  } catch {
    // A closed terminal is no reason to fail the build.
    terminal = undefined;
  }
};

/** Prints a line with the time since the start. */
export const log = (message) => {
  const seconds = Math.round(process.uptime());
  print(`trilith [${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}] ${message}`);
};

/** Runs a command. Resolves to its standard output if `capture` is set, and prints all other output. */
export const run = (command, args, { capture = false } = {}) =>
  new Promise((resolve, reject) => {
    const child = spawn(command, args, { cwd: WEB, stdio: ['ignore', 'pipe', 'pipe'] });
    const heartbeat = setInterval(() => log('still building'), MAX_SILENCE_MS);
    let captured = '';
    const show = (line) => {
      heartbeat.refresh();
      print(line);
    };
    createInterface(child.stderr).on('line', show);
    createInterface(child.stdout).on('line', capture ? (line) => (captured += `${line}\n`) : show);
    child.on('error', (cause) => reject(new BuildError(`cannot start ${command}: ${cause.message}`, { cause })));
    child.on('close', (status, signal) => {
      clearInterval(heartbeat);
      if (status === 0) resolve(captured.trim());
      else reject(new BuildError(`\`${command} ${args.join(' ')}\` failed with ${signal ?? `exit code ${status}`}`));
    });
  });

/** Runs a script with this Node. */
export const node = (...args) => run(process.execPath, args);
