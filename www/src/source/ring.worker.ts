// The ring, in a worker: real nodes over a simulated network. Time passes by as much as the page says, in steps of its own,
// so that a slow page shows fewer pictures of the same run.
import { openRing, replayRing, type Ring } from 'trilith/ring';
import { JobQueue } from '../scenarios/job-queue.js';
import type { Call, Calls, FromWorker, Snapshot, ToWorker } from './protocol.js';
import { ask } from './ring-client.js';
import { parseScript, type Script } from './script.js';

const scope = self as unknown as {
  postMessage(message: FromWorker, transfer?: Transferable[]): void;
  onmessage: ((event: MessageEvent<ToWorker>) => void) | null;
};

/** Virtual time passes in steps of so much. */
const STEP_MS = 4;
/** The time on the wall that a picture may take. Half of that in steps is left to everything else that is asked. */
const BUDGET_MS = 24;

let ring: Ring | undefined;
/** What a script has left to do. */
let script: Script | undefined;
let jobQueue: JobQueue | undefined;

const usOf = (ring: Ring): number => Math.round(ring.nowMs * 1000);

const running = (): Ring => {
  if (!ring) throw new Error('the cluster has not started yet');
  return ring;
};

/** Lets time pass, and does what a script says on the way. */
const pass = (ring: Ring, untilUs: number): void => {
  const end = script && usOf(ring) < script.endUs ? Math.min(untilUs, script.endUs) : untilUs;
  while (script?.steps[0] && script.steps[0].atUs <= end) {
    const { atUs, action } = script.steps.shift()!;
    ring.advance(Math.max(0, atUs - usOf(ring)) / 1000);
    ring.act(action);
  }
  ring.advance(Math.max(0, end - usOf(ring)) / 1000);
};

/** A ring that has just been opened elects all of its masters, and hands them to where they belong: nobody has to watch that. */
const WARM_MS_MAX = 4000;
const WARM_STEP_MS = 100;

const open = async (opening: () => Promise<Ring>, todo?: Script): Promise<void> => {
  const opened = await opening();
  ring?.close();
  ring = opened;
  script = todo;
  scope.postMessage({ messageKinds: ring.messageKinds });
  // A script has its own times.
  while (!todo && !ring.setting().isWhole && ring.nowMs < WARM_MS_MAX) ring.advance(WARM_STEP_MS);
  if (todo?.steps[0]) pass(ring, todo.steps[0].atUs);
  jobQueue = todo?.hasJobQueue ? new JobQueue(ring) : undefined;
};

const isReplayed = (ring: Ring): boolean => script !== undefined && script.steps.length === 0 && usOf(ring) >= script.endUs;

const picture = async (wishedMs: number): Promise<void> => {
  if (!ring) return;
  const [begun, from] = [performance.now(), usOf(ring)];
  const untilUs = from + Math.round(wishedMs * 1000);
  const wasReplayed = isReplayed(ring);
  while (usOf(ring) < untilUs && performance.now() - begun < BUDGET_MS) {
    if (jobQueue && usOf(ring) >= jobQueue.dueUs) await jobQueue.tick();
    pass(ring, Math.min(untilUs, usOf(ring) + STEP_MS * 1000, jobQueue?.dueUs ?? Infinity));
    // The moment at which a script ends is shown, and stays until somebody goes on.
    if (!wasReplayed && isReplayed(ring)) break;
  }
  const snapshot: Snapshot = {
    frame: ring.frame(),
    rows: ring.events(),
    passedMs: (usOf(ring) - from) / 1000,
    replay: script && { endMs: script.endUs / 1000, isDone: isReplayed(ring), jobs: jobQueue?.counts },
  };
  scope.postMessage({ snapshot }, [snapshot.frame.buffer]);
};

const calls: { [Name in keyof Calls]: (...given: Parameters<Calls[Name]>) => ReturnType<Calls[Name]> | Promise<ReturnType<Calls[Name]>> } = {
  open: (options) => open(() => openRing({ ...options, time: 'told' })),
  replay: (text) => {
    const parsed = parseScript(text);
    return open(() => replayRing(parsed.opening, { time: 'told' }), parsed);
  },
  ask: (words, options) => ask(running(), words, options),
  inspect: (node) => running().inspect(node),
  packet: (id) => running().packet(id),
  setting: () => running().setting(),
  act: (action) => { running().act(action); },
  price: (action) => running().price(action),
  check: () => running().check(),
  record: () => ({ script: running().script(), traceHash: running().traceHash() }),
  step: () => { running().advanceToEvent(); },
};

const answer = async ({ name, given }: Call, id: number): Promise<void> => {
  try {
    const value = await (calls[name] as (...given: unknown[]) => unknown)(...given);
    scope.postMessage({ id, value });
  } catch (error) {
    scope.postMessage({ id, error: (error as Error).message });
  }
};

scope.onmessage = ({ data }) => {
  if ('call' in data) {
    void answer(data.call, data.id);
    return;
  }
  picture(data.passMs).catch((error: Error) => { scope.postMessage({ failed: error.message }); });
};
