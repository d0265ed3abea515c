// What Trilith is and how to install it. Keep this in step with README.md.
import { Copied } from '../parts/copied.js';

const EXAMPLE = `import { createServer } from 'trilith/redis';

const server = await createServer('data');
await server.call('SET', 'my:name', 'Alex');
await server.close();`;

export const Get = () => (
  <>
    <h1>Get Trilith</h1>
    <p class="soft">
      Trilith is a key-value store that speaks the Redis protocol. It keeps data on disk, so a dataset can be larger than
      memory, and it replicates writes before acknowledging them, so a failover loses none.
    </p>
    <p class="small">There are no published packages yet. You build from a clone of the repository, under the MIT or Apache-2.0 licence.</p>
    <section class="install">
      <h2>As a server</h2>
      <p class="small soft">Needs Rust and a C compiler. In the clone, install it and start three nodes. Any Redis client can connect on port 7001.</p>
      <Copied name="Install the server" text="cargo install --locked --path native" isWrapped />
      <Copied name="Start three nodes" text="trilith cluster start --nodes 3 --mode standalone" isWrapped />
    </section>
    <section class="install">
      <h2>In JavaScript</h2>
      <p class="small soft">Needs Rust to build. Install it from any git URL of the repository, and start a server on port 6379.</p>
      <Copied name="Install the npm package" text="npm install git+file:///path/to/clone" isWrapped />
      <Copied name="Start a server from npm" text="npx trilith" isWrapped />
      <p class="small soft">Or run it inside your program, in Node or a browser:</p>
      <pre class="snippet mono">{EXAMPLE}</pre>
    </section>
  </>
);
