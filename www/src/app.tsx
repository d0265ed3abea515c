// The page: which view stands beside the ring.
import type { FunctionComponent } from 'preact';
import { HelpDialog } from './parts/help-dialog.js';
import { Icon } from './parts/icon.js';
import { Mark } from './parts/mark.js';
import { ShareDialog } from './parts/share-dialog.js';
import { Views } from './parts/views.js';
import { Ask } from './panels/ask.js';
import { Break } from './panels/break.js';
import { Follow } from './panels/follow.js';
import { Get } from './panels/get.js';
import { Inside } from './panels/inside.js';
import { Watch } from './panels/watch.js';
import { NodeBar } from './picture/node-bar.js';
import { Ring } from './picture/ring.js';
import { TimeBar } from './picture/time-bar.js';
import type { Model, View } from './state/model.js';
import { toggleTheme } from './state/theme.js';

const VIEWS: readonly [View, string, FunctionComponent<{ model: Model }>][] = [
  ['watch', 'Watch', Watch],
  ['follow', 'Follow a request', Follow],
  ['inside', 'Inside a node', Inside],
  ['break', 'Break it', Break],
  ['ask', 'Command line', Ask],
  ['get', 'Get Trilith', Get],
];

const Header = ({ model }: { model: Model }) => (
  <header class="top">
    <a class="mark" href="./" aria-label="Trilith: restart the demo">
      <Mark />
    </a>
    <Views views={VIEWS} shown={model.view} />
    <button type="button" class="button small plain" onClick={() => { model.isShareOpen.value = true; }}>
      <Icon name="share" />
      Share
    </button>
    <button type="button" class="button small plain" aria-label="Toggle dark mode" onClick={toggleTheme}>
      <Icon name="moon" />
    </button>
    <button type="button" class="button small plain" aria-label="Help" aria-keyshortcuts="?" onClick={() => { model.isHelpOpen.value = true; }}>?</button>
  </header>
);

/** The picture from index.html, shown until the cluster runs. */
const Placeholder = ({ model, still }: { model: Model; still: string }) => (
  <>
    <div dangerouslySetInnerHTML={{ __html: still }} />
    <p class="loading small soft" role="status">{model.hasFailed.value ? 'The cluster could not start. Reload to try again.' : 'Loading the engine…'}</p>
  </>
);

export const App = ({ model, still }: { model: Model; still: string }) => {
  const view = model.view.value;
  const Panel = VIEWS.find(([name]) => name === view)![2];
  return (
    <>
      <Header model={model} />
      <main class={`words ${view === 'watch' ? '' : 'long'}`} data-view={view} key={view}>
        <Panel model={model} />
      </main>
      <section class="stage" aria-label="Hash ring">
        <Ring model={model} placeholder={<Placeholder model={model} still={still} />} />
        <NodeBar model={model} />
        {model.source.can.pace && <TimeBar model={model} />}
        {model.notice.value && (
          <p class="notice small" role="alert">
            {model.notice.value}
            <button type="button" aria-label="Close" onClick={() => { model.notice.value = undefined; }}><Icon name="cross" /></button>
          </p>
        )}
      </section>
      <HelpDialog model={model} />
      <ShareDialog model={model} />
    </>
  );
};
