// The command line, to any node of the cluster.
import { useEffect } from 'preact/hooks';
import { Terminal } from '../asking/terminal.js';
import type { Console } from './model.js';

export const Ask = ({ model }: { model: Console }) => {
  const { line } = model;
  const path = model.path();
  const node = model.chosen.value;
  const state = line.state();
  const { own } = model.watch;
  const isOpen = own.state.value.is === 'open';
  useEffect(() => { if (isOpen) line.learn(own).catch(() => {}); }, [line, own, isOpen]);
  return (
    <>
      <h2>Command line</h2>
      <p class="soft">
        {node === undefined ? 'Commands go to the node that served this page. Select a node in the ring to use another.' : `Commands go to node ${node}.`}{' '}
        Press Tab to complete a command name.
      </p>
      <p class="small mono" role="status" aria-label="Session">{state.join(', ')}</p>
      <Terminal
        exchanges={line.exchanges.all.value}
        placeholder="GET user:001"
        commandOf={(text) => line.commandOf(text)}
        completionsOf={(text) => line.completionsOf(text)}
        // What went wrong stands below the command.
        send={(words) => { line.ask(words, path).catch(() => {}); }}
      />
    </>
  );
};
