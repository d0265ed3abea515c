// The format of the two files in OPFS that hold the manifest in turn: a header with a count and a checksum, and the manifest.

const HEADER_BYTES = 16;
/** A slot is padded to a multiple of this, so that it rarely has to grow. */
const SLOT_STEP_BYTES = 16 << 10;
const MAGIC = 0x31_4d_52_54;

/** CRC-32 of IEEE 802.3, bit by bit: for a few kilobytes now and then. */
const checksum = (bytes: Uint8Array): number => {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (0xed_b8_83_20 & -(crc & 1));
  }
  return ~crc >>> 0;
};

export const encodeSlot = (meta: Uint8Array, count: number): Uint8Array => {
  const bytes = new Uint8Array(Math.ceil((HEADER_BYTES + meta.length) / SLOT_STEP_BYTES) * SLOT_STEP_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, MAGIC, true);
  view.setUint32(4, count, true);
  view.setUint32(8, meta.length, true);
  view.setUint32(12, (checksum(meta) ^ count) >>> 0, true);
  bytes.set(meta, HEADER_BYTES);
  return bytes;
};

/** Returns `undefined` for a slot that is empty or corrupt. */
export const decodeSlot = (bytes: Uint8Array): { meta: Uint8Array; count: number } | undefined => {
  if (bytes.length < HEADER_BYTES) return undefined;
  const view = new DataView(bytes.buffer);
  const meta = bytes.slice(HEADER_BYTES, HEADER_BYTES + view.getUint32(8, true));
  const count = view.getUint32(4, true);
  const isIntact =
    view.getUint32(0, true) === MAGIC &&
    meta.length === view.getUint32(8, true) &&
    view.getUint32(12, true) === (checksum(meta) ^ count) >>> 0;
  return isIntact ? { meta, count } : undefined;
};
