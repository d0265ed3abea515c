// Two Socket.IO servers that exchange their packets through a stream.

import { once } from 'node:events';
import { createServer } from 'node:http';

import { createAdapter } from '@socket.io/redis-streams-adapter';
import { Redis } from 'ioredis';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';

import { addresses, expect, serve } from '../protocol.mjs';

const MESSAGES = 50;

async function startServer() {
  const http = createServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  const server = new Server(http, { adapter: createAdapter(new Redis(addresses[0])), connectionStateRecovery: {} });
  server.on('connection', (socket) => socket.join('room'));
  return server;
}

const next = (emitter, event) => new Promise((resolve) => emitter.once(event, resolve));

const [near, far] = [await startServer(), await startServer()];
const address = `http://127.0.0.1:${near.httpServer.address().port}`;
const client = io(address, { transports: ['websocket'], reconnection: false });
// An adapter begins at the end of the stream, so it misses what is sent before its first read.
const probes = setInterval(() => far.emit('probe'), 20);
await next(client, 'probe');
clearInterval(probes);

await serve('socket.io', client, {
  async 'broadcasts reach the other server in order'() {
    const [sent, received] = [[...Array(MESSAGES).keys()], []];
    client.on('number', (number) => received.push(number));
    for (const number of sent) far.to('room').emit('number', number);
    far.emit('last', Buffer.from([0, 255]));
    expect([...(await next(client, 'last'))], [0, 255]);
    expect(received, sent);
    return MESSAGES + 1;
  },

  async 'a server sees the sockets of the other'() {
    const ids = (await far.in('room').fetchSockets()).map((socket) => socket.id);
    expect(ids, [client.id]);
    return 1;
  },

  async 'a client that reconnects gets what it has missed'() {
    const gone = [next(near.sockets.sockets.get(client.id), 'disconnect'), next(client, 'disconnect')];
    client.io.engine.close();
    await Promise.all(gone);
    near.to('room').emit('missed', 'news');
    expect(await next(client.connect(), 'missed'), 'news');
    expect(client.recovered, true);
    return 2;
  },
});
