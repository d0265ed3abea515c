// A value of any length as JSON, text or hex, one page at a time.
import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { bytesOf, charStart, head, wordOf } from '../../asking/words.js';
import { Choice } from '../../parts/choice.js';
import { Failure, useQuery } from '../query.js';
import { NumberedPager } from './controls.js';
import { escapeBytes, formatJson, hexDump, plainText } from './text.js';

type Format = 'JSON' | 'Text' | 'Hex';

export interface Value {
  /** The value, or its beginning if there is a `remote`. */
  bytes: Uint8Array;
  remote?: { length: number; read(offset: number, length: number): Promise<Uint8Array> };
}

export const MAX_JSON_BYTES = 4 * 2 ** 20;
const TEXT_PAGE_BYTES = 64 * 1024;
const HEX_PAGE_BYTES = 16 * 1024;

const readPage = async ({ bytes, remote }: Value, offset: number, size: number, format: Format): Promise<string> => {
  // With a margin on both sides, to find the boundaries of characters.
  const margin = Math.min(3, offset);
  const part = remote ? await remote.read(offset - margin, margin + size + 1) : bytes.subarray(offset - margin, offset + size + 1);
  if (format === 'Hex') return hexDump(part.subarray(margin, margin + size), offset);
  const page = part.subarray(charStart(part, margin), charStart(part, margin + size));
  return plainText(page) ?? escapeBytes(page);
};

/** Marks the names and strings of formatted JSON. */
const highlight = (json: string): ComponentChildren =>
  json.split(/("(?:[^"\\\n]|\\.)*"?:?)/).map((token, index) => (index % 2 === 0 ? token : <span class={token.endsWith('":') ? 'json-name' : 'json-string'}>{token}</span>));

const Pages = ({ value, format }: { value: Value; format: Format }) => {
  const size = format === 'Hex' ? HEX_PAGE_BYTES : TEXT_PAGE_BYTES;
  const pages = Math.ceil((value.remote ?? value.bytes).length / size);
  const [requested, setRequested] = useState(1);
  const page = Math.max(1, Math.min(pages, requested));
  const { data, error } = useQuery(async () => ({ page, text: await readPage(value, (page - 1) * size, size, format) }), [value, page]);
  return (
    <>
      <Failure action="read the value" error={error} />
      {data && (
        <pre key={data.page} class="value mono" data-format={format} role="group" aria-label={`Page ${data.page} of the value`} tabIndex={0}>
          {format === 'JSON' ? highlight(data.text) : data.text}
        </pre>
      )}
      <NumberedPager page={page} pages={pages} onChange={setRequested} />
    </>
  );
};

export const Viewer = ({ value, children }: { value: Value; children?: ComponentChildren }) => {
  const [chosen, setChosen] = useState<Format>();
  const json = useMemo(() => {
    const word = value.remote || value.bytes.length > MAX_JSON_BYTES ? undefined : wordOf(value.bytes);
    const formatted = typeof word === 'string' ? formatJson(word) : undefined;
    return formatted === undefined ? undefined : { bytes: bytesOf(formatted) };
  }, [value]);
  const formats: Format[] = json ? ['JSON', 'Text', 'Hex'] : ['Text', 'Hex'];
  const isBinary = plainText(head(value.bytes, TEXT_PAGE_BYTES)) === undefined;
  const format = formats.find((name) => name === chosen) ?? (isBinary ? 'Hex' : formats[0]!);
  return (
    <>
      <div class="toolbar spread">
        <Choice<Format> name="Format" options={formats.map((name) => [name, name] as const)} value={format} onChange={setChosen} />
        {children}
      </div>
      <Pages key={format} value={format === 'JSON' ? json! : value} format={format} />
    </>
  );
};
