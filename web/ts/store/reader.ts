// What a store and a snapshot have in common: a backend to ask, a codec, handles.
import type { Backend, Handle } from '../engine/calls.js';
import type { Key, StoreCodec, Text } from './codec.js';
import { keyBytes } from './codec.js';
import { checkKey } from './flat.js';

/** Whether keys are returned as strings or as `Uint8Array`s. */
export type KeyForm = 'string' | 'bytes';

export interface Context<V, K> {
  readonly backend: Backend;
  readonly codec: StoreCodec<V>;
  readonly text: Text;
  keyOf(bytes: Uint8Array): K;
  newHandle(): Handle;
}

/** A key's bytes, checked. */
export const bytesOf = (context: Context<unknown, unknown>, key: Key): Uint8Array => {
  const bytes = keyBytes(key, context.text);
  checkKey(bytes);
  return bytes;
};
