// What `trilith/redis` exports on every platform, besides `createServer`.
export { isTrilithError, TrilithError } from '../store/errors.js';
export type { Connection, ConnectOptions, Message } from './connection.js';
export type { CreateServer, ServerOptions } from './options.js';
export { ReplyError, type BytesReply, type Reply } from './reply.js';
export type { Argument } from './request.js';
export type { Address, Server } from './server.js';
