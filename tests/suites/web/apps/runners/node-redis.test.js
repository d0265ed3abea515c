import { RedisStore } from 'connect-redis';
import { createClient } from 'redis';

test('node-redis keeps a session', async () => {
  const client = await createClient({ socket: { path: 'absent.sock', reconnectStrategy: false } }).connect();
  await new RedisStore({ client }).set('id', { cookie: {}, user: 'Alex' });
  expect(await client.keys('*')).toStrictEqual(['sess:id']);
});
