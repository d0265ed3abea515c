// Finds where the user can see the build's progress. npm shows the output of a dependency's scripts only if they fail.
import { constants, openSync, readFileSync, readlinkSync } from 'node:fs';

const openTerminal = () => openSync(process.platform === 'win32' ? '\\\\.\\CONOUT$' : '/dev/tty', constants.O_WRONLY);

/** The process ID of the npm that the user started. It runs this script through shells and, for a git URL, another npm. */
const outermostNpm = () => {
  let npm;
  for (let pid = process.ppid; pid > 0; ) {
    const [, name, parent] = /\((.*)\) \S (\d+)/s.exec(readFileSync(`/proc/${pid}/stat`, 'utf8'));
    if (/^npm\b/.test(name)) npm = pid;
    else if (name !== 'sh') break;
    pid = Number(parent);
  }
  return npm;
};

/** Linux only. Returns undefined if this script's output arrives there anyway. */
const openNpmStderr = () => {
  const stderr = `/proc/${outermostNpm()}/fd/2`;
  return readlinkSync(stderr) === readlinkSync('/proc/self/fd/2') ? undefined : openSync(stderr, constants.O_WRONLY | constants.O_APPEND);
};

/** Returns a descriptor for the terminal or, as in CI and `docker build`, for npm's standard error. Undefined if neither is needed or possible. */
export const openConsole = () => {
  if (process.stderr.isTTY || process.env.npm_config_loglevel === 'silent') return undefined;
  for (const open of [openTerminal, openNpmStderr]) {
    try {
      return open();
    } catch {
      // Progress is no reason to fail the build.
    }
  }
  return undefined;
};
