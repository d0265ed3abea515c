// Numbers as people read them.
const UNITS = ['B', 'KiB', 'MiB', 'GiB'];

export const bytes = (count: number): string => {
  const power = Math.min(UNITS.length - 1, count < 1 ? 0 : Math.floor(Math.log2(count) / 10));
  const value = count / 1024 ** power;
  return `${value >= 100 || power === 0 ? Math.round(value) : value.toFixed(1)} ${UNITS[power]}`;
};

export const count = (value: number): string => Math.round(value).toLocaleString('en');

/** `1, 2 and 5` */
export const list = (numbers: readonly number[]): string => numbers.join(', ').replace(/, (\d+)$/, ' and $1');

/** `1 range`, `1,024 ranges` */
export const counted = (value: number, noun: string): string => `${count(value)} ${noun}${value === 1 ? '' : 's'}`;

/** `node 2`, `nodes 1, 2 and 5` */
export const nodeList = (numbers: readonly number[]): string => `node${numbers.length === 1 ? '' : 's'} ${list(numbers)}`;

export const quorumText = (n: number, w: number, r: number): string => `N=${n}, W=${w}, R=${r}`;
