// A script of a ring comes to the same trace wherever it is done.
import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import { replayRing } from '../../../../web/dist/ring-node.js';
import { run } from '../apps/app.mjs';

const NATIVE = fileURLToPath(new URL('../../../../target/debug/examples/trace_hash', import.meta.url));

export const ten_scripts_come_to_the_same_traces_natively_in_node_and_in_a_page = async (browser) => {
  const said = await run('.', NATIVE);
  const [hashes, scripts] = [1, 2].map((part) => [...said.matchAll(/trace (\S+)\n(trilith-ring .*)/g)].map((found) => found[part]));
  assert.equal(scripts.length, 10);
  const inNode = [];
  for (const script of scripts) {
    const ring = await replayRing(script);
    inNode.push(ring.traceHash());
    ring.close();
  }
  assert.deepEqual(inNode, hashes);
  const page = await browser.tab();
  const inPage = await page.evaluate(async (scripts) => {
    const { replayRing } = await import('/web/dist/ring.js');
    const hashes = [];
    for (const script of scripts) {
      const ring = await replayRing(script);
      hashes.push(ring.traceHash());
      ring.close();
    }
    return hashes;
  }, scripts);
  assert.deepEqual(inPage, hashes);
  await page.close();
};
