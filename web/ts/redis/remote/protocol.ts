// How connections reach a server in a worker or in another tab.
//
//     owner's page:  Connection -> Multiplexer -- worker or message port --> Dispatcher -> Engine
//     guest's page:  Connection -> Multiplexer -- broadcast channel -------> Dispatcher ----^
//
// Pages elect the owner (tabs/election.ts). Only the owner starts a host, which has the engine and the dispatchers.
//
// No request is sent twice. A crash can lose the owner's last messages, so a missing receipt would not prove that a
// command has not run. Instead, requests stay with their page until the host has shown that it is alive.
import type { PlainError } from '../../store/errors.js';
import type { Durability } from '../../store/options.js';
import type { Member } from '../../tabs/election.js';

/** In each direction, a connection stops sending while this much is unacknowledged. */
export const WINDOW_BYTES = 1 << 20;
/** Smaller amounts are not worth an acknowledgement. */
export const ACK_BYTES = WINDOW_BYTES / 4;

/** Of a connection or of a clock change. A page never reuses one. */
export type Id = number;

type StreamFrame = [type: 'data', id: Id, bytes: Uint8Array] | [type: 'ack', id: Id, count: number];

export type ClientFrame =
  | StreamFrame
  | [type: 'open' | 'end' | 'destroy', id: Id]
  | [type: 'advance', id: Id, ms: number]
  | [type: 'ping']
  /** The answer to `leaving`: no more requests follow. */
  | [type: 'done'];

export type HostFrame =
  | StreamFrame
  | [type: 'close' | 'advanced', id: Id]
  | [type: 'pong']
  /** The owner is closing. It answers what has been sent, and the rest is for the next owner. */
  | [type: 'leaving'];

/** Between the owner's page and its host. */
export type ToHost = { frames: ClientFrame[] } | { admit: Member; owner: Member } | { dismiss: Member } | { probe: true } | { stop: true };
export type FromHost = { frames: HostFrame[] } | { opened: true; identity: string | undefined } | { alive: boolean } | { closed: true; error?: PlainError };

/** From the host to a guest. */
export type ToGuest = { frames: HostFrame[] } | { welcome: true; durability: Durability } | { shutdown: true; error?: PlainError };

/** What a worker, its global scope and a `MessagePort` have in common. */
export interface Port {
  postMessage(message: unknown, transfer: ArrayBuffer[]): void;
  onmessage: ((event: MessageEvent) => void) | null;
}

/** Each pair has its own channel, so that late messages of a previous owner reach nobody. */
export const channelOf = (owner: Member, guest: Member): BroadcastChannel => new BroadcastChannel(`trilith-redis ${owner} ${guest}`);
