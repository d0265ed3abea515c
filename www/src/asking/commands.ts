// What can be asked, for completion.
import all from 'virtual:commands';

export type Command = (typeof all)[number];

export const commandOf = (line: string): Command | undefined => {
  const name = line.trim().split(/\s/, 1)[0]!.toUpperCase();
  return all.find((command) => command.name === name);
};

/** Commands that a line may become; before anything is typed, those that one begins with. */
export const completionsOf = (line: string): readonly Command[] => {
  if (line === '') return ['SET', 'GET', 'DEL', 'INCR', 'EXPIRE', 'HSET', 'RPUSH', 'ZADD', 'EXPLAIN', 'DBSIZE'].flatMap((name) => commandOf(name) ?? []);
  return /\s/.test(line) ? [] : all.filter(({ name }) => name.startsWith(line.toUpperCase()));
};
