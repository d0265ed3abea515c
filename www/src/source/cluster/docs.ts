// The commands that a node knows, from COMMAND DOCS.
import type { Offer } from '../../asking/help.js';
import type { Reply } from '../source.js';
import { listIn, pairsIn, textIn } from './resp.js';

/** An argument as people write it: `[EX seconds]`, `key [key ...]`. */
const usageOf = (argument: Reply): string => {
  const facts = pairsIn(argument);
  const [name, kind, token] = [textIn(facts.get('name')), textIn(facts.get('type')), textIn(facts.get('token'))];
  const flags = listIn(facts.get('flags')).map(textIn);
  const parts = listIn(facts.get('arguments')).map(usageOf);
  const itself = parts.length > 0 ? parts.join(kind === 'oneof' ? ' | ' : ' ') : kind === 'pure-token' ? '' : name;
  const one = [token, itself].filter((word) => word !== '').join(' ');
  if (flags.includes('multiple')) return flags.includes('optional') ? `[${one} ...]` : `${one} [${one} ...]`;
  return flags.includes('optional') ? `[${one}]` : one;
};

const offerOf = (fullName: string, facts: Map<string, Reply>): Offer => {
  const name = fullName.replace('|', ' ').toUpperCase();
  const words = listIn(facts.get('arguments')).map(usageOf);
  return { name, usage: [name, ...words].join(' '), summary: textIn(facts.get('summary')), group: textIn(facts.get('group')) };
};

/** Each command, and behind it those that it is the first word of. */
export const offersIn = (docs: Reply): Offer[] =>
  [...pairsIn(docs)].sort(([one], [other]) => one.localeCompare(other)).flatMap(([name, described]) => {
    const facts = pairsIn(described);
    const more = [...pairsIn(facts.get('subcommands'))].map(([name, described]) => offerOf(name, pairsIn(described)));
    return [offerOf(name, facts), ...more];
  });
