// A value of every kind that a store takes, and how to compare them.

/** A value in words, which tell every kind from the others. */
export const shape = async (value, above = []) => {
  if (typeof value !== 'object' || value === null) return Object.is(value, -0) ? '-0' : `${typeof value} ${String(value)}`;
  if (above.includes(value)) return `up ${above.length - above.indexOf(value)}`;
  const tag = Object.prototype.toString.call(value).slice(8, -1);
  const within = async (parts) => `${tag} (${(await Promise.all(parts.map((part) => shape(part, [...above, value])))).join(', ')})`;
  if (value instanceof Blob) return `${tag} ${value.name} ${value.type} ${value.lastModified} ${await value.text()}`;
  if (ArrayBuffer.isView(value)) return `${tag} ${[...new Uint8Array(value.buffer, value.byteOffset, value.byteLength)]}`;
  if (value instanceof ArrayBuffer) return `${tag} ${[...new Uint8Array(value)]}`;
  if (value instanceof Date) return `${tag} ${value.getTime()}`;
  if (value instanceof RegExp) return `${tag} ${value}`;
  if (value instanceof Error) return `${tag} ${value.name} ${value.message} ${await shape(value.cause, above)}`;
  if (value instanceof Map || value instanceof Set) return within([...value].flat());
  return within([...Object.entries(value).flat(), value.length]);
};

const circle = { name: 'circle', list: [] };
circle.list.push(circle, circle.list);

export const CARRIED = {
  nothing: [undefined, NaN, Infinity, -Infinity, -0],
  bigint: 12_345_678_901_234_567_890n,
  date: new Date(86_400_000),
  'a date that is none': new Date(NaN),
  regexp: /a+\/b/giu,
  map: new Map([[{ key: 1 }, new Set(['a', 2])], ['b', new Map()]]),
  set: new Set([1, '1', new Date(1)]),
  bytes: Uint8Array.of(0, 255),
  'a part of a buffer': new Uint8Array(Uint8Array.of(1, 2, 3, 4).buffer, 1, 2),
  doubles: Float64Array.of(1.5, NaN),
  buffer: Uint16Array.of(1, 2).buffer,
  view: new DataView(Uint8Array.of(7, 8).buffer),
  holes: [1, , 3, ,],
  // A fixed stack, as the real one would put the writer's paths into the fixtures.
  error: Object.defineProperty(new TypeError('no', { cause: new Date(3) }), 'stack', { value: 'TypeError: no' }),
  blob: new Blob(['hello'], { type: 'text/plain' }),
  file: new File(['in a file'], 'a.txt', { type: 'text/plain', lastModified: 5 }),
  circle,
};

/** Writes each of them under its name. */
export const putAll = (store) => store.batch(Object.entries(CARRIED).map(([key, value]) => ({ type: 'put', key, value })));

/** The keys of a store, each with the shape of its value. */
export const shapesIn = async (store) => {
  const pairs = [];
  for await (const [key, value] of store.scan()) pairs.push([key, await shape(value)]);
  return pairs;
};
