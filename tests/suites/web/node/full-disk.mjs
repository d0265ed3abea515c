// A store in Node whose file system is full: a small one in memory, in a mount namespace of its own.
import { spawn, spawnSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { skip } from '../skip.mjs';

const MOUNTED = 'mount -t tmpfs -o size=8m tmpfs "$0" && exec "$@"';
const CHILD = fileURLToPath(new URL('full-disk-child.mjs', import.meta.url));

/** `unshare` with what works: as root, or as anybody who may play root. */
const unshare = (folder) =>
  [['--mount'], ['--user', '--map-root-user', '--mount']].find(
    (flags) => spawnSync('unshare', [...flags, 'sh', '-c', MOUNTED, folder, 'true']).status === 0,
  );

export const a_store_on_a_full_disk_is_read_deleted_from_closed_and_opened = async () => {
  const folder = await mkdtemp(path.join(tmpdir(), 'trilith-full-'));
  try {
    const flags = unshare(folder);
    if (!flags) return skip('no file system can be mounted here');
    const given = [...flags, 'sh', '-c', MOUNTED, folder, process.execPath, CHILD, folder];
    const running = spawn('unshare', given, { stdio: ['ignore', 'pipe', 'pipe'] });
    let said = '';
    for (const stream of [running.stdout, running.stderr]) stream.on('data', (chunk) => (said += chunk));
    const code = await new Promise((resolve) => running.once('close', resolve));
    if (code !== 0) throw new Error(said);
    return said.trim();
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
};
