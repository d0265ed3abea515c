// What the in-process client has to know about commands.
import { TrilithError } from '../store/errors.js';
import { textOf } from './reply.js';
import type { Argument } from './request.js';

/** Commands after which replies no longer match requests one to one, or are not RESP3. */
const NEEDS_SOCKET = /^(monitor|psync|replconf|reset|sync|hello 2|client reply|client tracking)$/;
/** Commands that set state of the connection, other than its user. */
const STATEFUL = /^(multi|watch|select|[ps]?subscribe|client (setname|setinfo|no-evict|no-touch))$/;

/** The name of a command, in lower case. */
export const nameOf = (command: unknown): string => {
  if (typeof command === 'string') return command.toLowerCase();
  throw new TrilithError('invalid', "the first argument must be the name of a command, as in call('GET', 'key')");
};

/** The name with its subcommand, where that matters here. */
export const fullNameOf = (name: string, first: Argument = ''): string => {
  if (name !== 'hello' && name !== 'client') return name;
  return `${name} ${ArrayBuffer.isView(first) ? textOf(first) : first}`.toLowerCase();
};

export const checkSupported = (fullName: string): void => {
  if (!NEEDS_SOCKET.test(fullName)) return;
  throw new TrilithError('invalid', `${fullName.toUpperCase()} is not available in process; use listen() and a Redis client`);
};

export const isStateful = (fullName: string): boolean => STATEFUL.test(fullName);

/** Whether the command says who the client is. */
export const isLogin = (name: string, args: Argument[]): boolean => name === 'auth' || (name === 'hello' && args.length > 1);
