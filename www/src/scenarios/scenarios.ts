// Scenarios that play by themselves: each is a script as `trilith sim --script` takes it, whose remarks tell the story.
import { parseScript } from '../source/script.js';
import diskLost from './disk-lost.run?raw';
import hotKey from './hot-key.run?raw';
import jobQueue from './job-queue.run?raw';
import leaderDies from './leader-dies.run?raw';
import lostWrite from './lost-write.run?raw';
import rollingRestart from './rolling-restart.run?raw';
import splitBrain from './split-brain.run?raw';

export interface Scenario {
  title: string;
  says: string;
  script: string;
}

export const JOB_QUEUE: Scenario = { title: 'Job queue', says: 'Workers process jobs while the queue’s leader fails', script: jobQueue };

export const SCENARIOS: readonly Scenario[] = [
  JOB_QUEUE,
  { title: 'Leader failover', says: 'A leader crashes mid-write and a follower takes over', script: leaderDies },
  { title: 'Network partition', says: 'The cluster splits in two, and quorums prevent split brain', script: splitBrain },
  { title: 'Rolling restart', says: 'Each node restarts in turn, under load', script: rollingRestart },
  { title: 'Hot key', says: 'Half of all requests are for one key', script: hotKey },
  { title: 'Disk failure', says: 'A replacement node is rebuilt from the surviving replicas', script: diskLost },
  { title: 'Weak quorums', says: 'With N=3, W=1, R=1, acknowledged writes are lost', script: lostWrite },
];

/** What a script says at a moment. */
export const remarkAt = (script: string, nowMs: number): string | undefined =>
  parseScript(script).remarks.findLast(({ atMs }) => atMs <= nowMs)?.text;
