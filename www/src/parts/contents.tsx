// What a key holds: the beginning of a string, or a table of a collection's first elements.
import { head, quoted } from '../asking/words.js';
import { PREVIEW_BYTES, TYPES, type Contents, type Summary } from '../source/contents.js';
import type { Reply } from '../source/source.js';
import { bytes, count } from './units.js';

/** Such as "hash, 3 fields". */
export const textOfSummary = ({ type, length }: Summary): string => {
  if (type === 'string') return `string, ${bytes(length)}`;
  const unit = TYPES[type]?.units[length === 1 ? 0 : 1];
  return unit ? `${type}, ${count(length)} ${unit}` : type;
};

const textOfCell = (cell: Reply): string => {
  if (Array.isArray(cell)) return cell.map(textOfCell).join(' ');
  if (!(cell instanceof Uint8Array)) return String(cell);
  return quoted(head(cell, PREVIEW_BYTES)) + (cell.length > PREVIEW_BYTES ? ' …' : '');
};

export const Elements = ({ contents: { type, length, rows } }: { contents: Contents }) => {
  if (type === 'string') return <pre>{textOfCell(rows[0]?.[0] ?? null)}</pre>;
  if (length === 0) return null;
  return (
    // It scrolls, so the keyboard has to reach it.
    <div class="elements" role="group" aria-label="Elements" tabIndex={0}>
      <table>
        <thead class="soft"><tr>{TYPES[type]?.columns.map((name) => <th key={name} scope="col">{name}</th>)}</tr></thead>
        <tbody class="mono">
          {rows.map((cells, row) => <tr key={row}>{cells.map((cell, column) => <td key={column}>{textOfCell(cell)}</td>)}</tr>)}
        </tbody>
      </table>
      {length > rows.length && <p class="soft">and {count(length - rows.length)} more</p>}
    </div>
  );
};
