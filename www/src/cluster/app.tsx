// The console's page: navigation, alerts and the current view.
import type { FunctionComponent } from 'preact';
import { useLayoutEffect } from 'preact/hooks';
import { Icon } from '../parts/icon.js';
import { Mark } from '../parts/mark.js';
import { Views } from '../parts/views.js';
import { toggleTheme } from '../state/theme.js';
import { Alerts } from './alerts.js';
import { Ask } from './ask.js';
import { Explain } from './explain.js';
import { Keys } from './keys/keys.js';
import { Load } from './load.js';
import type { Console, View } from './model.js';
import { Nodes } from './nodes.js';
import { SignIn } from './sign-in.js';
import { Slow } from './slow.js';
import { Trace } from './trace.js';

const VIEWS: readonly [View, string, FunctionComponent<{ model: Console }>][] = [
  ['nodes', 'Nodes', Nodes],
  ['keys', 'Keys', Keys],
  ['ask', 'Command line', Ask],
  ['load', 'Load', Load],
  ['trace', 'Trace', Trace],
  ['slow', 'Slow log', Slow],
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

/** Keeps the view in the URL's fragment, for reloads, bookmarks and the Back button. */
const syncWithLocation = ({ view }: Console): void => {
  const inLocation = (): View => VIEWS.find(([name]) => `#${name}` === location.hash)?.[0] ?? 'nodes';
  view.value = inLocation();
  addEventListener('hashchange', () => { view.value = inLocation(); });
  view.subscribe((name) => { if (name !== inLocation()) location.hash = name; });
};

export const App = ({ model }: { model: Console }) => {
  useLayoutEffect(() => { syncWithLocation(model); }, [model]);
  const view = model.view.value;
  const isLocked = model.watch.own.state.value.is === 'locked';
  const Panel = isLocked ? SignIn : VIEWS.find(([name]) => name === view)![2];
  return (
    <>
      <Header model={model} />
      <main data-view={isLocked ? 'sign-in' : view}>
        <Alerts model={model} />
        <Panel model={model} />
      </main>
    </>
  );
};
