// Connects TCP clients to a server, in Node.
import { once } from 'node:events';
import { createServer, type AddressInfo, type Server as Listener, type Socket } from 'node:net';
import { clearTimeout, setTimeout } from '../platform/timers.js';
import { TrilithError } from '../store/errors.js';
import type { Backend } from './backend.js';
import type { Listen } from './server.js';

const HOST = '127.0.0.1';
/** A socket is paused while the server has not read this much. */
const MAX_UNREAD_BYTES = 256 << 10;
/** How long a client that was disconnected has to read its last replies. */
const LINGER_MS = 5_000;

const endpoint = (ip: string, port: number | undefined): string => (ip.includes(':') ? `[${ip}]:${port}` : `${ip}:${port}`);

const serve = (backend: Backend, socket: Socket): void => {
  // 'close' follows.
  socket.on('error', () => {});
  if (!socket.remoteAddress || !socket.localAddress) {
    socket.destroy();
    return;
  }
  let unreadBytes = 0;
  const drain = (): void => {
    unreadBytes = 0;
    socket.resume();
  };
  const close = (): void => {
    const timer = setTimeout(() => socket.destroy(), LINGER_MS).unref();
    socket.once('close', () => { clearTimeout(timer); }).destroySoon();
  };
  const peer = { from: endpoint(socket.remoteAddress, socket.remotePort), to: endpoint(socket.localAddress, socket.localPort) };
  const link = backend.connect({ data: (bytes) => socket.write(bytes), drain, close }, peer);
  socket.on('data', (bytes) => {
    unreadBytes += bytes.length;
    if (unreadBytes >= MAX_UNREAD_BYTES) socket.pause();
    link.write(bytes);
  });
  socket.on('drain', () => { link.resume(); });
  socket.on('end', () => { link.end(); });
  socket.on('close', () => { link.destroy(); });
};

const bind = async (backend: Backend, port: number): Promise<Listener> => {
  const listener = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => { serve(backend, socket); });
  try {
    await once(listener.listen(port, HOST), 'listening');
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const why = code === 'EADDRINUSE' ? 'the port is in use; stop the other server or choose another port' : message;
    throw new TrilithError('failed', `cannot listen on ${HOST}:${port}: ${why}`, { cause });
  }
  // A failed accept, as when descriptors run out, concerns only that client.
  return listener.on('error', () => {});
};

export const listen: Listen = async (backend, wanted) => {
  const listener = await bind(backend, wanted);
  const close = (): void => { listener.close(); };
  backend.closed.then(close, close);
  const { port } = listener.address() as AddressInfo;
  backend.setPort?.(port);
  return { host: HOST, port, url: `redis://${HOST}:${port}` };
};
