// What has happened, the newest first. Screen readers hear each new line.
import type { Model } from '../state/model.js';

export const LogLines = ({ model, most }: { model: Model; most: number }) => {
  const lines = model.log.lines.value.slice(-most).reverse();
  return (
    <ol class="log small" aria-live="polite" aria-label="Events">
      {lines.map(({ id, atMs, text, tone }) => (
        <li key={id} class={tone}>
          <span class="at soft">{(atMs / 1000).toFixed(1)} s</span>
          <span>{text}</span>
        </li>
      ))}
    </ol>
  );
};
