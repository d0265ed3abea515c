// Sends the page's commands to the simulated cluster.
import type { Ring } from 'trilith/ring';
import { readable } from '../asking/words.js';
import { SERVER_COMMANDS } from './server-commands.js';
import type { Asked, AskOptions, Word } from './source.js';

const request = (ring: Ring, words: readonly Word[], { database = 0, ...options }: AskOptions): ReturnType<Ring['request']> => {
  const [verb = '', ...args] = words;
  const name = readable(verb).toUpperCase();
  const node = options.node ?? 1;
  const command = SERVER_COMMANDS.get(name);
  if (command) {
    const [min, max] = command.arity;
    if (args.length < min || args.length > max) throw new Error(`ERR wrong number of arguments for '${name.toLowerCase()}' command`);
    // A request that the node answers by itself: it fails if the node is dead, and waits while it is paused.
    const { id, answer } = ring.request(['EXPLAIN', 'GET', ''], options);
    return { id, answer: answer.then(() => command.reply(args, ring, ring.inspect(node))) };
  }
  // All clients of a ring share one SELECT, so it is back at 0 after every request.
  if (database !== 0) ring.act(`ask ${node} 0/0 SELECT ${database}`);
  try {
    return ring.request(words, options);
  } finally {
    if (database !== 0 || name === 'SELECT') ring.act(`ask ${node} 0/0 SELECT 0`);
  }
};

/** The error as a server words it, without the package's context. */
const errorReply = ({ message }: Error): string => {
  const reply = message.replace(/^sending a command: invalid: (.*); nothing was changed$/s, '$1');
  return /^(this command needs|scripts and functions need) a server/.test(reply) ? `ERR ${reply}. To run a server, see “Get Trilith”.` : reply;
};

export const ask = async (ring: Ring, words: readonly Word[], options: AskOptions): Promise<Asked> => {
  const askedMs = ring.nowMs;
  let id = 0;
  try {
    const sent = request(ring, words, options);
    id = sent.id;
    const reply = await sent.answer;
    return { id, askedMs, answeredMs: ring.nowMs, reply };
  } catch (error) {
    return { id, askedMs, answeredMs: ring.nowMs, error: errorReply(error as Error) };
  }
};
