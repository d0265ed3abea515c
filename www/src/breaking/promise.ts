// What a choice of N, W and R promises, and what it costs. The rules are those of docs/internals/ring.md.

export interface Promised {
  /** Nothing that was acknowledged is lost with any one node, and no read is old. */
  isKept: boolean;
  promise: string;
  price: string;
}

/** Copies that have to take part in an election. */
const electors = (n: number, w: number, r: number): number => {
  const majority = Math.floor(n / 2) + 1;
  return w + r > n ? Math.max(n - w + 1, majority) : majority;
};

const few = (count: number): string => ['no', 'one', 'two', 'three', 'four', 'five'][count] ?? String(count);

export const promiseOf = (n: number, w: number, r: number): Promised => {
  const e = electors(n, w, r);
  const isFresh = w + r > n;
  const survives = w + e > n;
  if (!survives || !isFresh) {
    const risks = [survives ? '' : 'acknowledged writes can be lost with their leader', isFresh ? '' : 'reads can be old'];
    return { isKept: false, promise: `None: ${risks.filter((risk) => risk !== '').join(', and ')}.`, price: 'Nothing waits for a second copy: it is as fast as it gets.' };
  }
  if (n === 1) return { isKept: true, promise: 'What is acknowledged is on one disk, and reads are never old.', price: 'While that node is down, its keys are out of reach.' };
  const spare = n - w;
  const electable = n - e;
  const price = [
    spare === 0 ? 'No writes while any copy is away, until another node has taken its place.' : `A write waits for ${few(w - 1)} other ${w === 2 ? 'copy' : 'copies'}.`,
    electable === 0 ? 'A new leader needs every copy.' : '',
    w === 1 ? 'What only the leader has is lost with its disk.' : '',
  ];
  return {
    isKept: true,
    promise: w === 1
      ? 'No read is old, and nothing acknowledged is lost while disks last.'
      : `Nothing acknowledged is lost, no read is old, with any ${w === 2 ? 'one disk' : `${few(w - 1)} disks`} gone.`,
    price: price.filter((part) => part !== '').join(' '),
  };
};
