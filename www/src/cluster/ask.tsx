// The command line, to any node of the cluster.
import { findCommand, matchCommands } from '../asking/help.js';
import { Terminal } from '../asking/terminal.js';
import type { Console } from './model.js';
import { NodeSelect } from './node-select.js';
import { Failure, useQuery } from './query.js';

export const Ask = ({ model }: { model: Console }) => {
  const { line, watch: { own } } = model;
  const isOpen = own.state.value.is === 'open';
  const { error } = useQuery(async () => { if (isOpen) await line.learn(own); }, [isOpen]);
  return (
    <>
      <header class="toolbar">
        <h1>Command line</h1>
        <p class="small mono" role="status" aria-label="Session">{line.state().join(', ')}</p>
        <NodeSelect model={model} />
      </header>
      <Failure action="load help and completion" error={error} />
      <Terminal
        exchanges={line.exchanges.all.value}
        prompt={line.prompt()}
        placeholder="help"
        commandOf={(text) => findCommand(line.offers.value, text)}
        completionsOf={(text) => matchCommands(line.offers.value, text)}
        // An error is shown below its command.
        send={(words) => { line.ask(words, model.path()).catch(() => {}); }}
        cancel={() => { line.cancel(); }}
      />
    </>
  );
};
