// The first view: what Trilith is, and a node to kill. index.html repeats the heading and the first sentence.
import { electors, promiseOf } from '../breaking/promise.js';
import type { Model } from '../state/model.js';
import { killOrRevive } from '../state/keys.js';
import { counted, list } from '../parts/units.js';
import { JOB_QUEUE } from '../scenarios/scenarios.js';
import { playScenario } from '../state/start.js';
import { LogLines } from './log-lines.js';

/** What the visitor sees at this moment, in words. */
const story = (model: Model): string => {
  const down = model.alive.value.filter(({ state }) => state !== 'running' && state !== 'draining');
  const [n, w, r] = model.quorum.value;
  if ((model.setting.value?.partition.length ?? 0) > 0) {
    return 'The network is partitioned. A range stays writable only on a side that has a quorum of its replicas. Elsewhere, its writes fail.';
  }
  if (down.length === 0) {
    return `Each ring segment is a range of keys with ${counted(n, 'replica')}. A write is acknowledged once a quorum of ${w} has stored it. Try killing a node.`;
  }
  const [who, is] = [`Node${down.length > 1 ? 's' : ''} ${list(down.map(({ number }) => number))}`, down.length > 1 ? 'are' : 'is'];
  if (model.leaderless.value > 0 && down.length === 1) {
    const next = electors(n, w, r) < n ? 'The other replicas are holding elections.' : 'With these quorums, they must wait for it to return.';
    return `${who} ${is} down. Grey ranges have lost their leader, the replica that orders their writes. ${next}`;
  }
  if (down.length === 1) {
    const safety = promiseOf(n, w, r).isKept ? 'No acknowledged write is lost.' : 'These quorums allow lost writes or stale reads.';
    return `${who} ${is} down. Other replicas were elected to lead its ranges. ${safety}`;
  }
  return `${who} ${is} down. Ranges that have lost their quorum reject writes until enough replicas are back.`;
};

export const Counters = ({ model }: { model: Model }) => {
  const { acknowledged, lost } = model.counts.value;
  return (
    <dl class="counters">
      <div>
        <dt>acknowledged</dt>
        <dd data-count="acknowledged">{acknowledged.toLocaleString('en')}</dd>
      </div>
      <div class={lost > 0 ? 'bad' : ''}>
        <dt>lost</dt>
        <dd data-count="lost">{lost.toLocaleString('en')}</dd>
      </div>
    </dl>
  );
};

export const Watch = ({ model }: { model: Model }) => {
  const nodes = model.alive.value;
  const dead = nodes.find(({ state }) => state === 'dead');
  const running = nodes.filter(({ state }) => state === 'running');
  const kill = (): void => {
    const chosen = running.find(({ number }) => number === model.chosen.peek());
    const victim = chosen ?? running[Math.floor(Math.random() * running.length)];
    if (victim) killOrRevive(model, victim.number);
  };
  const runJobQueue = (): void => {
    model.view.value = 'break';
    void playScenario(model, JOB_QUEUE.script);
  };
  return (
    <>
      <div class="lead">
        <h1>A real <span class="whole">five-node</span> database is running in this tab.</h1>
        <p class="pitch">
          Trilith is a Redis-compatible key-value store that keeps data on disk and loses no acknowledged write in a failover.{' '}
          <button type="button" class="link" onClick={() => { model.view.value = 'get'; }}>How to get it</button>
        </p>
        <p class="story" role="status">{story(model)}</p>
      </div>
      <div class="do">
        {dead ? (
          <button type="button" class="button primary" onClick={() => { killOrRevive(model, dead.number); }}>Restart node {dead.number}</button>
        ) : (
          <button type="button" class="button primary" disabled={running.length === 0} onClick={kill}>Kill a node</button>
        )}
        {dead && running.length > 0 && <button type="button" class="button plain" onClick={kill}>Kill another</button>}
      </div>
      <Counters model={model} />
      <p class="next">
        <button type="button" class="link" disabled={!model.isOpen.value} onClick={runJobQueue}>Run a job queue through a failover</button>
      </p>
      <LogLines model={model} most={4} />
    </>
  );
};
