// The console's page: the demo's, with a cluster of real machines behind it.
import type { FunctionComponent } from 'preact';
import { Icon } from '../parts/icon.js';
import { Mark } from '../parts/mark.js';
import { bytes } from '../parts/units.js';
import { Views } from '../parts/views.js';
import { colourOf } from '../picture/palette.js';
import { Ring } from '../picture/ring.js';
import { isStandalone } from '../source/cluster/survey.js';
import { toggleTheme } from '../state/theme.js';
import { Ask } from './ask.js';
import { Explain } from './explain.js';
import { Keys } from './keys.js';
import { Load } from './load.js';
import type { Console, View } from './model.js';
import { Nodes } from './nodes.js';
import { SignIn } from './sign-in.js';
import { Slow } from './slow.js';
import { Trace } from './trace.js';

const VIEWS: readonly [View, string, FunctionComponent<{ model: Console }>][] = [
  ['nodes', 'Nodes', Nodes],
  ['load', 'Load', Load],
  ['trace', 'Trace', Trace],
  ['slow', 'Slow log', Slow],
  ['keys', 'Keys', Keys],
  ['ask', 'Command line', Ask],
  ['explain', 'Explain', Explain],
];

const Header = ({ model }: { model: Console }) => (
  <header class="top">
    <span class="mark"><Mark /></span>
    <Views views={VIEWS} shown={model.view} />
    <button type="button" class="button small plain" aria-label="Toggle dark mode" onClick={toggleTheme}>
      <Icon name="moon" />
    </button>
  </header>
);

/** The node that is chosen, in a line below the picture. */
const Chosen = ({ model }: { model: Console }) => {
  const node = model.node();
  if (!node && isStandalone(model.survey.value)) return <p class="small soft">All keys form one range, coloured by its leader. Every node has a replica.</p>;
  if (!node) return <p class="small soft">Each segment is a range, coloured by its leader. Select a node to highlight its replicas.</p>;
  const { number, member, heard, why } = node;
  const info = heard?.info;
  return (
    <p class="small node-bar">
      <b style={{ '--colour': colourOf(number) }}>Node {number}</b>
      <span class="mono">{member.address}</span>
      {info ? (
        <span class="soft">
          version {info.get('trilith_version')}, zone {member.zone}, {bytes(Number(info.get('disk_bytes')))} on disk, clients: {info.get('connected_clients')}
        </span>
      ) : <span class="soft">{why}</span>}
    </p>
  );
};

/** What keeps the page from showing what is so now. */
const Trouble = ({ model }: { model: Console }) => {
  const { is, why } = model.watch.own.state.value;
  const text = is === 'lost' ? `Cannot reach the node that served this page: ${why}. Reconnecting automatically.` : model.trouble.value;
  return text ? <p class="notice small" role="alert">{text}</p> : null;
};

export const App = ({ model }: { model: Console }) => {
  const view = model.view.value;
  const Panel = VIEWS.find(([name]) => name === view)![2];
  const isLocked = model.watch.own.state.value.is === 'locked';
  return (
    <>
      <Header model={model} />
      {isLocked ? <SignIn model={model} /> : (
        // It may be longer than the window, without anything in it that takes the focus.
        <main class="words long" key={view} tabIndex={0}><Panel model={model} /></main>
      )}
      <section class="stage" aria-label="Hash ring">
        <Ring model={model} />
        <div class="under-ring"><Chosen model={model} /></div>
        <Trouble model={model} />
      </section>
    </>
  );
};
