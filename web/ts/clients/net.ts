// Gives node-redis in-process sockets. It has no option for that, but passes its `socket` options to `net.createConnection`.
import net from 'node:net';
import { InProcessServer, type ClientAddress } from './server.js';
import { InProcessSocket } from './socket.js';

const CREATE_SOCKET = Symbol.for('trilith.createSocket');

interface Marked extends ClientAddress {
  [CREATE_SOCKET]?: (address: ClientAddress) => InProcessSocket;
}

/** Wraps `net.createConnection` once per process. Calls with unmarked options are not affected. */
const intercept = (): void => {
  const original = net.createConnection as (...args: unknown[]) => unknown;
  if (CREATE_SOCKET in original) return;
  const createConnection = (...args: [Marked | undefined]): unknown => args[0]?.[CREATE_SOCKET]?.(args[0]) ?? original(...args);
  Object.assign(net, { createConnection: Object.assign(createConnection, { [CREATE_SOCKET]: true }) });
};

/** Returns options that make `net.createConnection` connect to the in-process server of their address. */
export const inProcessSocketOptions = (username: string | undefined): object => {
  intercept();
  const createSocket = (address: ClientAddress): InProcessSocket => {
    const server = InProcessServer.at(address);
    server.admit(username);
    return new InProcessSocket(server);
  };
  return { tls: false, [CREATE_SOCKET]: createSocket };
};
