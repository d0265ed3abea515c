// One directory, one process: native ones and Node's keep each other out, and a killed one keeps nobody out.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { NodeFiles } from '../../../../web/dist/host/node-fs.js';
import { skip } from '../skip.mjs';

const program = process.env.TRILITH_BIN ?? fileURLToPath(new URL('../../../../target/debug/trilith', import.meta.url));
const script = fileURLToPath(new URL('lock-child.mjs', import.meta.url));
const files = new URL('../../../../web/dist/host/node-fs.js', import.meta.url).href;
/** As released, and kept as it was. */
const firstFiles = new URL('released/node-fs-0.1.0.js', import.meta.url).href;
/** As a container has it: process numbers of its own. */
const CONTAINER = ['unshare', '--pid', '--fork', '--mount-proc', '--kill-child'];

/** Starts a process that wants the store; `outcome` is "in", or the line that says why not. */
const start = (command, env = process.env) => {
  const running = spawn(command[0], command.slice(1), { stdio: ['pipe', 'pipe', 'pipe'], env });
  const ended = once(running, 'close');
  const outcome = new Promise((resolve) => {
    let said = '';
    const hear = (chunk) => {
      said += chunk;
      if (/^in\n|is ready/m.test(said)) resolve('in');
    };
    running.stdout.on('data', hear);
    running.stderr.on('data', hear);
    ended.then(() => resolve(said));
  });
  const end = async (signal) => {
    running.kill(signal);
    await ended;
  };
  const stop = () => {
    // `unshare` does not pass a SIGTERM on, but what runs within ends with its input.
    running.stdin.end();
    return end('SIGTERM');
  };
  return { outcome, kill: () => end('SIGKILL'), stop };
};

const holders = {
  native: (folder) => start([program, 'serve', '--data', folder, '--port', '0', '--http-port', '0', '--memory', '64mb']),
  node: (folder) => start([process.execPath, script, folder, files]),
  /** Where there is no program that could take the lock for Node. */
  'node without the lock': (folder) => start([process.execPath, script, folder, files], { PATH: '' }),
  'node, first version': (folder) => start([process.execPath, script, folder, firstFiles]),
};

const inFolder = async (use) => {
  const folder = await mkdtemp(path.join(tmpdir(), 'trilith-locks-'));
  try {
    return await use(folder);
  } finally {
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  }
};

const isLocked = (outcome) => /is (open in|in use by) (another )?process/.test(outcome);

/** `second` is refused while `first` holds the store, and gets in once `first` has been killed. */
const keepsOut = (first, second, patienceMs = 0) =>
  inFolder(async (folder) => {
    const holder = first(folder);
    assert.equal(await holder.outcome, 'in');
    const refused = second(folder);
    assert.ok(isLocked(await refused.outcome), await refused.outcome);
    await refused.stop();
    await holder.kill();
    for (const end = Date.now() + patienceMs; ; ) {
      const next = second(folder);
      const outcome = await next.outcome;
      await next.stop();
      if (outcome === 'in') return;
      assert.ok(isLocked(outcome) && Date.now() < end, outcome);
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
  });

export const a_store_has_one_process_and_a_killed_one_leaves_it_free = async () => {
  for (const first of Object.keys(holders)) {
    for (const second of Object.keys(holders)) {
      await keepsOut(holders[first], holders[second]).catch((error) => {
        throw new Error(`${first}, then ${second}: ${error.message}`, { cause: error });
      });
    }
  }
};

export const what_ended_processes_left_keeps_nobody_out = async () => {
  const { pid } = process;
  const notes = [
    // This process has the id of one that ended, which had no lock, or had it.
    `${pid} 1 x\n`,
    `${pid} 1 x LOCK\n`,
    // So it is after the machine has started anew.
    `${pid} 1 x 00000000-0000-0000-0000-000000000000/pid:[4026531836]\n`,
    // It was killed while it wrote.
    `${pid}`,
    '',
  ];
  for (const [name, holder] of Object.entries(holders)) {
    for (const note of notes) {
      await inFolder(async (folder) => {
        const file = path.join(folder, 'LOCK.node');
        await writeFile(file, note);
        await utimes(file, 1, 1);
        const started = holder(folder);
        assert.equal(await started.outcome, 'in', `${name}, ${JSON.stringify(note)}`);
        await started.kill();
      });
    }
  }
};

export const a_holder_without_the_lock_that_slept_writes_nothing_to_anothers_store = () =>
  inFolder(async (folder) => {
    const { PATH } = process.env;
    const { now } = Date;
    const held = new NodeFiles(folder);
    try {
      process.env.PATH = '';
      held.load();
      held.commit(new Uint8Array(1));
      await writeFile(path.join(folder, 'LOCK.node'), '1 1 x elsewhere/pid:[1]\n');
      Date.now = () => now() + 60_000;
      assert.throws(() => held.commit(new Uint8Array(2)), { code: 'ELOCKED' });
    } finally {
      process.env.PATH = PATH;
      Date.now = now;
      held.release();
    }
  });

export const of_several_that_start_at_once_one_gets_in = async () => {
  for (let round = 0; round < 10; round++) {
    await inFolder(async (folder) => {
      const started = [holders.native, holders.node, holders.node, holders.native].map((holder) => holder(folder));
      const outcomes = await Promise.all(started.map(({ outcome }) => outcome));
      await Promise.all(started.map(({ kill }) => kill()));
      assert.equal(outcomes.filter((outcome) => outcome === 'in').length, 1, outcomes.join());
      assert.equal(outcomes.filter(isLocked).length, 3, outcomes.join());
    });
  }
};

export const containers_keep_each_other_out = async () => {
  if (spawnSync(CONTAINER[0], [...CONTAINER.slice(1), 'true']).status !== 0) return skip('unshare cannot create namespaces here');
  const contained = (folder) => start([...CONTAINER, process.execPath, script, folder, files]);
  const withoutLock = (folder) => start([...CONTAINER, 'env', 'PATH=', process.execPath, script, folder, files]);
  await keepsOut(contained, holders.native);
  await keepsOut(holders.native, contained);
  await keepsOut(contained, contained);
  // Its process cannot be seen from here: it is gone when it gives no more signs of life.
  await keepsOut(withoutLock, holders.native, 15_000);
  await keepsOut(withoutLock, withoutLock, 15_000);
  return undefined;
};
