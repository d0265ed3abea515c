// A byte string while it is edited, as plain text or with escapes.
import { bytesOf, head } from '../../asking/words.js';
import { escapeBytes, plainText, unescapeBytes } from './text.js';

export interface Draft {
  /** Edited one at a time. A page stays bytes until it is changed. */
  pages: readonly (string | Uint8Array)[];
  isEscaped: boolean;
}

/** A browser can freeze for half a minute while it lays out a megabyte in a text field. */
const TEXT_PAGE_BYTES = 64 * 1024;
/** An escape has up to four characters. */
const ESCAPED_PAGE_BYTES = TEXT_PAGE_BYTES / 4;

export const pagedDraft = (bytes: Uint8Array, isEscaped: boolean): Draft => {
  const pages: Uint8Array[] = [];
  do {
    pages.push(head(bytes, isEscaped ? ESCAPED_PAGE_BYTES : TEXT_PAGE_BYTES));
    bytes = bytes.subarray(pages.at(-1)!.length);
  } while (bytes.length > 0);
  return { pages, isEscaped };
};

/** Plain text only if the control preserves it: browsers normalise carriage returns, and strip line breaks from a single line. */
export const draftOf = (bytes: Uint8Array, isMultiline: boolean): Draft => {
  const text = plainText(bytes);
  return pagedDraft(bytes, text === undefined || (isMultiline ? /\r/ : /[\r\n]/).test(text));
};

export const textOfPage = ({ pages, isEscaped }: Draft, index: number): string => {
  const page = pages[index]!;
  if (typeof page === 'string') return page;
  return isEscaped ? escapeBytes(page) : plainText(page)!;
};

export const bytesOfDraft = ({ pages, isEscaped }: Draft): Uint8Array => {
  const parts = pages.map((page) => (isEscaped && typeof page === 'string' ? unescapeBytes(page) : bytesOf(page)));
  const bytes = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const part of parts) {
    bytes.set(part, offset);
    offset += part.length;
  }
  return bytes;
};
