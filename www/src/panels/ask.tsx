// The command line: what redis-cli is to a server, for the ring in this page.
import { commandOf, completionsOf } from '../asking/commands.js';
import { Terminal } from '../asking/terminal.js';
import { KeptKeys } from '../kept/kept-keys.js';
import { Elements, textOfSummary } from '../parts/contents.js';
import type { Word } from '../source/source.js';
import type { Model } from '../state/model.js';

export const Ask = ({ model }: { model: Model }) => {
  const node = model.chosen.value ?? 1;
  const shown = model.session.shown.value;
  const send = (words: Word[]): void => {
    // No reply arrives while time is paused.
    model.pause(false);
    // The terminal shows the error.
    model.session.ask(words, node).catch(() => {});
  };
  return (
    <>
      <h1>Command line</h1>
      <p class="soft">Send Redis commands to node {node}. String keys that you write in database 0 are saved in this browser, with their TTLs, and restored after a reload.</p>
      <Terminal
        exchanges={model.session.exchanges.all.value}
        placeholder="SET my:name Alex"
        commandOf={commandOf}
        completionsOf={completionsOf}
        send={send}
      />
      {shown && (
        <section class="decoded small" aria-label="Value">
          <h2 class="mono">{shown.key}</h2>
          <p class="soft">{textOfSummary(shown)}</p>
          <Elements contents={shown} />
        </section>
      )}
      <KeptKeys model={model} />
      <p class="small soft">
        As in Redis Cluster, KEYS, SCAN, DBSIZE and FLUSHALL cover only the ranges that this node leads.
        You can also use the cluster and your saved keys from the browser’s developer console: <code>await trilith.ask('GET', 'my:name')</code>.
      </p>
    </>
  );
};
