// The command line: what redis-cli is to a server, for the ring in this page.
import { commandOf, completionsOf } from '../asking/commands.js';
import { Terminal } from '../asking/terminal.js';
import { KeptKeys } from '../kept/kept-keys.js';
import { Elements, textOfSummary } from '../parts/contents.js';
import type { Model } from '../state/model.js';

export const Ask = ({ model }: { model: Model }) => {
  const node = model.chosen.value ?? 1;
  const shown = model.session.shown.value;
  return (
    <>
      <h2>Command line</h2>
      <p class="soft">Send Redis commands to node {node}. String keys that you write in database 0 are saved in this browser and restored after a reload.</p>
      <Terminal
        exchanges={model.session.exchanges.all.value}
        placeholder="SET my:name Alex"
        commandOf={commandOf}
        completionsOf={completionsOf}
        // What went wrong stands below the command.
        send={(words) => { model.session.ask(words, node).catch(() => {}); }}
      />
      {shown && (
        <section class="decoded small" aria-label="Value">
          <h3 class="mono">{shown.key}</h3>
          <p class="soft">{textOfSummary(shown)}</p>
          <Elements contents={shown} />
        </section>
      )}
      <KeptKeys model={model} />
      <p class="small soft">
        You can also use the cluster and your saved keys from the browser’s developer console: <code>await trilith.ask('GET', 'my:name')</code>.
      </p>
    </>
  );
};
