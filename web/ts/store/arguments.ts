// Checks of what callers pass. Types do not stop JavaScript, and an option that is ignored can delete the wrong keys.
import { TrilithError } from './errors.js';

/** "Object" for plain objects and instances of classes; "Array", "Promise", "Null" and so on for the rest. */
const kindOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1);

/**
 * Checks that `given` is an object with no other properties than those that are `known`.
 *
 * @throws {TrilithError} `invalid`
 */
export const checkProperties = (given: unknown, known: readonly string[], what: string): void => {
  if (kindOf(given) !== 'Object') {
    throw new TrilithError('invalid', `${what}: expected an object with ${known.join(', ')}, but got ${kindOf(given)}`);
  }
  for (const name in given as object) {
    if (!known.includes(name)) {
      throw new TrilithError('invalid', `${what}: unknown property ${JSON.stringify(name)} (expected ${known.join(', ')})`);
    }
  }
};

/** The same for options, which may be left out. */
export const checkOptions = (given: unknown, known: readonly string[] = ['signal']): void => {
  if (given !== undefined && given !== null) checkProperties(given, known, 'options');
};

/** @throws {TrilithError} `invalid` unless `value` is left out or is one of `allowed` */
export const checkChoice = (name: string, value: unknown, allowed: readonly unknown[]): void => {
  if (value === undefined || allowed.includes(value)) return;
  const shown = typeof value === 'string' ? JSON.stringify(value) : typeof value;
  const choices = allowed.map((one) => JSON.stringify(one)).join(', ');
  throw new TrilithError('invalid', `${name} must be one of ${choices}, got ${shown}`);
};

/** `Array.from` alone would split a string into characters, and make an empty list of an object. */
export const listOf = <T, U>(given: Iterable<T>, what: string, convert: (one: T) => U): U[] => {
  if (typeof given !== 'object' || given === null || !(Symbol.iterator in given)) {
    throw new TrilithError('invalid', `${what}: expected an array or another iterable, but got ${kindOf(given)}`);
  }
  return Array.from(given, convert);
};
