// Commands that change a connection for as long as it lasts, and can be repeated on another one.
import type { Word } from '../source.js';

export interface Setting {
  /** A later setting of the same name replaces this one. */
  name: string;
  words: readonly Word[];
}

const NAMES = new Set(['SELECT', 'AUTH', 'CONSISTENCY', 'CLIENT SETNAME', 'CLIENT NO-EVICT', 'CLIENT NO-TOUCH', 'CLIENT TRACKING']);

export const keywordOf = (word: Word | undefined): string => (typeof word === 'string' ? word.toUpperCase() : '');

/** HELLO can set the protocol, the user and the client's name at once. */
const settingsOfHello = ([, protocol, ...options]: readonly Word[]): Setting[] => {
  const found: Setting[] = [];
  while (options.length > 0) {
    const isAuth = keywordOf(options.shift()) === 'AUTH';
    found.push(...settingsOf(isAuth ? ['AUTH', ...options.splice(0, 2)] : ['CLIENT', 'SETNAME', ...options.splice(0, 1)]));
  }
  return protocol === undefined ? found : [...found, { name: 'HELLO', words: ['HELLO', protocol] }];
};

/** What a command sets if it succeeds. */
export const settingsOf = (words: readonly Word[]): Setting[] => {
  const [verb = '', second, third] = words.slice(0, 3).map(keywordOf);
  if (verb === 'HELLO') return settingsOfHello(words);
  if (verb === 'READONLY' || verb === 'READWRITE') return [{ name: 'READONLY', words }];
  const name = verb === 'CLIENT' ? `CLIENT ${second}` : verb;
  if (name === 'CLIENT SETINFO') return [{ name: `${name} ${third}`, words }];
  // Without arguments, CONSISTENCY only reports.
  return NAMES.has(name) && words.length > 1 ? [{ name, words }] : [];
};
