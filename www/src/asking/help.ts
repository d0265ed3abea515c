// Help and completion for the command line, from a list of documented commands.

export interface Offer {
  /** In upper case. A subcommand has two words. */
  name: string;
  usage: string;
  summary: string;
  group?: string;
}

const COMMON = ['SET', 'GET', 'DEL', 'HSET', 'RPUSH', 'EXPLAIN'];

const INTRODUCTION = `help COMMAND  syntax and description
help @GROUP   the commands of a group
clear         clear the screen
Tab           complete a word
Up, Down      earlier commands`;

/** The subcommand or command that a line begins with. */
export const findCommand = <T extends Offer>(all: readonly T[], line: string): T | undefined => {
  const [first, second] = line.trim().toUpperCase().split(/\s+/, 2);
  return all.find(({ name }) => name === `${first} ${second}`) ?? all.find(({ name }) => name === first);
};

/** The commands whose name begins with `prefix`: an exact match first, then common ones. */
export const matchCommands = <T extends Offer>(all: readonly T[], prefix: string): T[] => {
  const upper = prefix.toUpperCase();
  const rank = ({ name }: T): number => [upper, ...COMMON, name].indexOf(name);
  return all.filter(({ name }) => name.startsWith(upper)).sort((one, other) => rank(one) - rank(other));
};

const groupsOf = (all: readonly Offer[]): string[] => [...new Set(all.flatMap(({ group }) => (group ? `@${group}` : [])))].sort();

/** The reply to `help TOPIC`; undefined for an unknown topic. */
export const helpOn = (all: readonly Offer[], topic: string): string | undefined => {
  if (topic === '') return `${INTRODUCTION}\n\n${groupsOf(all).join(' ')}`.trim();
  const command = findCommand(all, topic);
  const found = all.filter(({ name, group }) => (command ? `${name} `.startsWith(`${command.name} `) : `@${group}` === topic.toLowerCase()));
  return found.map(({ usage, summary }) => `${usage}\n  ${summary}`).join('\n\n') || undefined;
};

/** The word that is being typed at the end of a line. */
export const lastWord = (line: string): string => line.slice(line.lastIndexOf(' ') + 1);

/** Replacements for the last word of a line: commands, subcommands, options or help topics. */
export const completeWord = (all: readonly Offer[], line: string): string[] => {
  const typed = line.trimStart().toUpperCase().split(/ +/);
  const isHelp = typed.length > 1 && typed[0] === 'HELP';
  const words = isHelp ? typed.slice(1) : typed;
  const partial = words.at(-1)!;
  const candidates = matchCommands(all, words.join(' ')).map(({ name }) => name.split(' ')[words.length - 1]!);
  const command = findCommand(all, line);
  if (words.length === 1) {
    if (isHelp) candidates.push(...groupsOf(all));
    else if (partial === '' || partial.startsWith('HEL')) candidates.unshift('help');
    else candidates.push('help', 'clear');
  } else if (command && partial !== '') {
    const syntax = command.usage.split(' ');
    // Options follow the required arguments, so a key is never completed to one.
    const first = syntax.findIndex((word, index) => index >= command.name.split(' ').length && /[A-Z]/.test(word));
    const required = syntax.slice(0, first).join(' ').split(' [')[0]!.split(' ').length;
    if (first > 0 && words.length > required) candidates.push(...(syntax.slice(first).join(' ').match(/\b[A-Z][A-Z\d_-]+\b/g) ?? []));
  }
  return [...new Set(candidates)].filter((word) => word.toUpperCase().startsWith(partial));
};
