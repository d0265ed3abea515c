// A link that does this run again, here and in a terminal.
import { useEffect, useState } from 'preact/hooks';
import { toHash } from '../source/script.js';
import type { Model } from '../state/model.js';
import { Copied } from './copied.js';
import { Dialog } from './dialog.js';

const Run = ({ model }: { model: Model }) => {
  const [run, setRun] = useState<{ script: string; traceHash: string }>();
  useEffect(() => {
    model.pause(true);
    void model.source.record().then(setRun);
  }, [model]);
  if (!run) return null;
  return (
    <>
      <p>This link replays the run exactly, packet for packet. It contains the random seed and every action.</p>
      <Copied name="Link" text={new URL(`#run=${toHash(run.script)}`, location.href).href} />
      <p>To replay the run in a terminal and check its consistency:</p>
      <Copied name="Command" text={`trilith sim --script '${run.script}'`} />
      <p class="small soft">
        The simulation is deterministic, so every replay has the same trace hash: <code data-trace-hash>{run.traceHash}</code>.
      </p>
    </>
  );
};

export const ShareDialog = ({ model }: { model: Model }) => (
  <Dialog isOpen={model.isShareOpen} title="Share this run">
    <Run model={model} />
  </Dialog>
);
