// Runs the build's commands and shows their progress. Never writes to standard output, which `npm pack --json` owns.
import { spawn } from 'node:child_process';
import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { isatty } from 'node:tty';
import { fileURLToPath } from 'node:url';
import { openConsole } from './console.mjs';

/** The package's directory, where commands run. */
export const WEB = fileURLToPath(new URL('../', import.meta.url));

/** Link-time optimisation and wasm-opt print nothing for minutes. */
const MAX_SILENCE_MS = 20_000;
/** Erases npm's spinner. */
const CLEAR_LINE = '\r\x1b[K';

/** A failure whose message is all that the user needs. */
export class BuildError extends Error {}

/** The descriptor to which output is copied, if any. */
let copy;

/** Copies all later output to where the user sees it, even if npm hides this script's. */
export const copyToConsole = () => {
  copy = openConsole();
};

const print = (line) => {
  console.error(line);
  try {
    if (copy !== undefined) writeSync(copy, `${isatty(copy) ? CLEAR_LINE : ''}${line}\n`);
  } catch {
    // A closed terminal is no reason to fail the build.
    copy = undefined;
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
