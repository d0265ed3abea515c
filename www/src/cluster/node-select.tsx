// Selects the node that receives the user's commands.
import type { Console } from './model.js';

export const NodeSelect = ({ model }: { model: Console }) => {
  const nodes = model.survey.value?.nodes ?? [];
  if (nodes.length < 2) return null;
  return (
    <select class="field" aria-label="Node" value={model.target()?.number} onChange={(event) => { model.chosen.value = Number(event.currentTarget.value); }}>
      {nodes.map(({ number, member, isDown }) => <option key={number} value={number}>Node {number} ({isDown ? 'down' : member.address})</option>)}
    </select>
  );
};
