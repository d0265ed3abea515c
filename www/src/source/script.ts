// A run, written down (engine/sim/src/live/script.rs): taken apart here so that it can be watched while it is done again.

export interface Step {
  atUs: number;
  action: string;
}

/** What a remark says from a moment on: `# 2.5 s: Node 2 dies.` Others are for who reads the script. */
export interface Remark {
  atMs: number;
  text: string;
}

export interface Script {
  /** The text that opens the same ring and does nothing. */
  opening: string;
  steps: Step[];
  remarks: Remark[];
  endUs: number;
  /** The comment `# clients: job-queue` runs scenarios/job-queue.ts alongside the steps. */
  hasJobQueue: boolean;
}

export const parseScript = (text: string): Script => {
  const script: Script = { opening: '', steps: [], remarks: [], endUs: 0, hasJobQueue: false };
  const opening: string[] = [];
  for (const line of text.split('\n').map((line) => line.trim())) {
    if (line.startsWith('#')) {
      script.hasJobQueue ||= line === '# clients: job-queue';
      const [, seconds, text] = /^# *([\d.]+) s: (.*)$/.exec(line) ?? [];
      if (text !== undefined) script.remarks.push({ atMs: Number(seconds) * 1000, text });
      continue;
    }
    for (const part of line.split(';').map((part) => part.trim()).filter((part) => part !== '')) {
      const [, at, action] = /^(\d+) +(.*)$/.exec(part) ?? [];
      if (at === undefined || action === undefined) {
        opening.push(part);
        continue;
      }
      script.endUs = Number(at);
      if (action !== 'end') script.steps.push({ atUs: script.endUs, action });
    }
  }
  script.opening = opening.join('; ');
  return script;
};

/** What a link may hold as it is, though encodeURIComponent would not have it so. */
const PLAIN = [';', ',', '=', ':', '/'];

/** A script as a link has it: short, and to be read by people. */
export const toHash = (script: string): string =>
  PLAIN.reduce((text, sign) => text.replaceAll(encodeURIComponent(sign), sign), encodeURIComponent(script).replaceAll('%20', '+'));

export const fromHash = (hash: string): string => decodeURIComponent(hash.replaceAll('+', ' '));
