// Finds out whether a user is read-only, without attempting a write.
import { textIn } from '../resp.js';
import type { Keyspace } from './keyspace.js';

/** Every write command of the key browser, with as many arguments as it needs. */
const WRITES = [
  'SET k v', 'UNLINK k', 'RENAMENX k k', 'EXPIRE k 1', 'PERSIST k',
  'HSETNX k f v', 'HSETEX k FIELDS 1 f v', 'HDEL k f', 'HEXPIRE k 1 FIELDS 1 f', 'HPERSIST k FIELDS 1 f',
  'RPUSH k v', 'LSET k 0 v', 'LREM k 1 v', 'SADD k v', 'SREM k v', 'ZADD k 1 v', 'ZREM k v', 'XADD k * f v', 'XDEL k 1',
];

/** False if in doubt, as without permission for ACL DRYRUN: the server still checks each write. */
export const isReadOnly = async (keyspace: Keyspace, user: string): Promise<boolean> => {
  // A user who is denied only this key may write others.
  const isDenied = (write: string): Promise<boolean> =>
    keyspace.ask('ACL', 'DRYRUN', user, ...write.split(' ')).then((reply) => textIn(reply).endsWith(' command'), () => false);
  return await isDenied(WRITES[0]!) && (await Promise.all(WRITES.slice(1).map(isDenied))).every(Boolean);
};
