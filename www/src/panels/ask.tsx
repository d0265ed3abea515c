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
      <p class="soft">Redis’s commands, asked of node {node}. Strings that you write are kept in this browser, and are here again after a reload.</p>
      <Terminal
        exchanges={model.session.exchanges.all.value}
        placeholder="SET my:name Alex"
        commandOf={commandOf}
        completionsOf={completionsOf}
        // What went wrong stands below the command.
        send={(words) => { model.session.ask(words, node).catch(() => {}); }}
      />
      {shown && (
        <section class="decoded small" aria-label="The value">
          <h3 class="mono">{shown.key}</h3>
          <p class="soft">{textOfSummary(shown)}</p>
          <Elements contents={shown} />
        </section>
      )}
      <KeptKeys model={model} />
      <p class="small soft">
        The browser’s console has the same ring and store: <code>await trilith.ask('GET', 'my:name')</code>.
      </p>
    </>
  );
};
