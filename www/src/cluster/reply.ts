// A reply as the command line prints it, shortened to what a page can render.
import { head, quoted, textOf } from '../asking/words.js';
import { count, counted } from '../parts/units.js';
import { fullLength, isTruncated } from '../source/cluster/parser.js';
import type { Reply } from '../source/source.js';

const MAX_OUTPUT_BYTES = 256 * 1024;
const ELEMENT_BYTES = 16;

export const formatReply = (reply: Reply): string => {
  let budget = MAX_OUTPUT_BYTES;
  const shorten = (part: Reply): Reply => {
    budget -= ELEMENT_BYTES + (part instanceof Uint8Array || typeof part === 'string' ? part.length : 0);
    if (part instanceof Uint8Array && isTruncated(part)) return `${quoted(head(part, part.length - 1))}… (truncated; ${counted(fullLength(part), 'byte')} in all)`;
    if (!Array.isArray(part)) return part;
    const shown: Reply[] = [];
    while (shown.length < part.length && budget > 0) shown.push(shorten(part[shown.length]!));
    return shown.length < part.length ? [...shown, `… (${count(part.length - shown.length)} more not shown)`] : shown;
  };
  return textOf(shorten(reply));
};
