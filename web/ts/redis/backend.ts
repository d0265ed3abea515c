// A running server as its clients see it, wherever its engine is: byte streams and a few controls.
import type { TrilithError } from '../store/errors.js';

/** The client's end of a connection. Calls after its end are ignored. */
export interface Link {
  /** Sends requests. The caller must not use the bytes afterwards. */
  write(bytes: Uint8Array): void;
  /** Ends the input. Commands that were sent are still answered, unless they block. */
  end(): void;
  /** Asks for more replies, after `data` has returned false. */
  resume(): void;
  /** Disconnects at once. */
  destroy(): void;
}

/** Callbacks of a link. They are called asynchronously, and must not throw. */
export interface LinkEvents {
  /** Receives replies. Returns whether it is ready for more. */
  data(bytes: Uint8Array): boolean;
  /** The server has read all that was written. */
  drain?(): void;
  /** Called once, at the end of the connection. `cause` is set if the server has failed or moved. */
  close(cause?: TrilithError): void;
  /**
   * The server is out of reach. It may have run any write but the last `unsent`. Returns whether those can be sent on a
   * new connection, which then takes the place of this one.
   */
  interrupt?(why: string, unsent: number): boolean;
  /** The remaining writes will never be sent, or their data was deleted. `close` follows. */
  discard?(error: TrilithError): void;
  /** Whether a reply is outstanding. */
  isWaiting?(): boolean;
}

/** The two ends of a TCP connection, as `ip:port`. */
export interface Peer {
  from: string;
  to: string;
}

export interface Backend {
  /** Opens a connection. Without a peer it is in-process, and uses RESP3. */
  connect(events: LinkEvents, peer?: Peer): Link;
  advanceClock(ms: number): Promise<void>;
  /** Sets the port that INFO reports. */
  setPort?(port: number): void;
  countBlockedClients?(): number;
  /** Resolves to false if it has lost its storage, or has begun to close. */
  isServing?(): Promise<boolean>;
  /** Begins to close it. */
  stop(): void;
  /** Settles once it has closed, also by SHUTDOWN. Rejects if it has failed. */
  readonly closed: Promise<void>;
}
