// The package gives a Node project no globals of a browser. Compiled by ../types.mjs, never run.
import { open } from 'trilith';

const store = await open('name', { values: 'bytes' });
await store.put('key', Buffer.from('value'));
// @ts-expect-error: Node has no document
console.log(document.title);
