// How tabs and workers of one origin share a store. One of them owns it (see election.ts). The others are guests, and each
// sends its calls to the owner on a channel of its own.
//
// What is said on a guest's channel bears the owner's name: what comes late from one that has ended is told apart.
//
// The owner says which writes it begins before it begins them. When it ends, its guests reject those as `unknown`, and ask
// the next owner for all others. Messages that were on their way when it ended are waited for first.
import type { Replies, Requests } from '../remote/wire.js';
import type { EngineSettings } from '../store/options.js';
import type { Member, Names } from './election.js';

/** What a guest states when it joins. */
export interface Terms {
  /** Its writes are to be synced before they are answered. */
  syncs: boolean;
}

/** On a guest's channel. */
export type ToOwner = Requests & { owner: Member };
export type ToGuest = (Replies | { welcome: true }) & { owner: Member };

const namesUnder = (base: string): Names => ({ common: base, owner: `${base} owner`, guest: (member) => `${base} guest ${member}` });

/** The names of locks and channels of a store. */
export const namesOf = ({ storage, name }: EngineSettings): Names => namesUnder(`trilith ${storage} ${name}`);

/** The same for a Redis server, whose tabs speak another protocol. */
export const serverNamesOf = ({ storage, name }: EngineSettings): Names => namesUnder(`trilith-redis ${storage} ${name}`);
