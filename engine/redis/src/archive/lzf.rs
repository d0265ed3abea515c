//! LZF, the compression algorithm for strings in RDB files.
//!
//! ```text
//! compressed = token*
//! token = 000nnnnn · n + 1 bytes            a run of literals
//!       | lllooooo · oooooooo               a back-reference of l + 2 bytes at distance o + 1; l is 1 to 6
//!       | 111ooooo · llllllll · oooooooo    a back-reference of l + 9 bytes at distance o + 1
//! ```
//!
//! A back-reference may overlap its own output: a distance of 1 repeats a single byte.

const MAX_LITERAL_RUN: usize = 32;
const MAX_DISTANCE: usize = 1 << 13;
const MAX_MATCH_LEN: usize = 264;
/// Shorter matches save nothing, because a back-reference takes two bytes.
const MIN_MATCH_LEN: usize = 3;
/// Compression is used only if it saves at least this many bytes.
const MIN_SAVED_BYTES: usize = 4;
/// Base-2 logarithm of the hash table's maximum size.
const MAX_TABLE_BITS: u32 = 13;
/// Longer inputs are not compressed.
const MAX_INPUT_BYTES: usize = 1 << 30;

/// An LZF compressor that reuses its hash table across inputs.
pub(crate) struct Compressor {
    /// Maps the hash of three bytes to their most recent position, counted across all inputs.
    table: Vec<u32>,
    /// Position of the current input's first byte. Earlier inputs have lower positions, so the table need not be cleared.
    base: u32,
}

impl Default for Compressor {
    fn default() -> Self {
        Self {
            table: vec![0; 1 << MAX_TABLE_BITS],
            base: 1,
        }
    }
}

impl Compressor {
    /// Compresses `input` and appends the result to `out`. Appends nothing and returns `false` if that would save fewer
    /// than four bytes.
    pub(crate) fn compress(&mut self, input: &[u8], out: &mut Vec<u8>) -> bool {
        if input.len() <= MIN_SAVED_BYTES || input.len() > MAX_INPUT_BYTES {
            return false;
        }
        self.reset_on_overflow(input.len());
        let begin = out.len();
        let mut packer = TokenEncoder {
            input,
            out,
            max_out_len: begin + input.len() - MIN_SAVED_BYTES,
            literals_start: 0,
        };
        let fits = self.encode(&mut packer);
        self.base += input.len() as u32;
        if !fits {
            out.truncate(begin);
        }
        fits
    }

    /// Resets the table if `len` more bytes would overflow the 32-bit positions.
    fn reset_on_overflow(&mut self, len: usize) {
        if self.base.checked_add(len as u32).is_none() {
            *self = Self::default();
        }
    }

    /// Compresses the encoder's input. Returns whether the output fits within its size limit.
    fn encode(&mut self, packer: &mut TokenEncoder<'_>) -> bool {
        let input = packer.input;
        // Short inputs use only part of the table, to touch fewer cache lines.
        let bits = (usize::BITS - input.len().leading_zeros() + 1).clamp(8, MAX_TABLE_BITS);
        let mut at = 0;
        let mut misses = 0;
        while let Some(word) = word_at(input, at) {
            let position = self.base + at as u32;
            let slot = &mut self.table[hash(word, bits)];
            let distance = (position - *slot) as usize;
            *slot = position;
            // Positions before the start of this input belong to an earlier input.
            let is_match = |candidate: u32| (candidate ^ word) << 8 == 0;
            if distance <= at.min(MAX_DISTANCE)
                && word_at(input, at - distance).is_some_and(is_match)
            {
                let len = match_len(input, at - distance, at);
                if !packer.emit_match(at, distance, len) {
                    return false;
                }
                at += len;
                self.record_position(input, at - 1, bits);
                misses = 0;
            } else {
                // Skip ahead faster after many misses, as the input is probably incompressible.
                at += 1 + (misses >> 5);
                misses += 1;
            }
        }
        packer.emit_literals(input.len())
    }

    fn record_position(&mut self, input: &[u8], at: usize, bits: u32) {
        if let Some(word) = word_at(input, at) {
            self.table[hash(word, bits)] = self.base + at as u32;
        }
    }
}

/// Loads four bytes at `at`. Only the first three are used for matching.
#[inline]
fn word_at(input: &[u8], at: usize) -> Option<u32> {
    let bytes = input.get(at..)?.first_chunk()?;
    Some(u32::from_le_bytes(*bytes))
}

#[inline]
fn hash(word: u32, bits: u32) -> usize {
    ((word << 8).wrapping_mul(0x9e37_79b1) >> (32 - bits)) as usize
}

/// Returns the length of the match between offsets `from` and `at`, up to `MAX_MATCH_LEN`. The first three bytes must
/// match.
#[inline]
fn match_len(input: &[u8], from: usize, at: usize) -> usize {
    let max_len = (input.len() - at).min(MAX_MATCH_LEN);
    let (old, new) = (&input[from..from + max_len], &input[at..at + max_len]);
    let mut len = MIN_MATCH_LEN;
    while let (Some(a), Some(b)) = (old[len..].first_chunk(), new[len..].first_chunk()) {
        let diff = u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b);
        if diff != 0 {
            return len + (diff.trailing_zeros() / 8) as usize;
        }
        len += 8;
    }
    while len < max_len && old[len] == new[len] {
        len += 1;
    }
    len
}

/// Encodes literal runs and back-references into a bounded output.
struct TokenEncoder<'a> {
    input: &'a [u8],
    out: &'a mut Vec<u8>,
    max_out_len: usize,
    /// Offset of the first input byte that has not been encoded yet.
    literals_start: usize,
}

impl TokenEncoder<'_> {
    /// Emits the pending input up to `at` as literals. Returns whether they fit.
    fn emit_literals(&mut self, at: usize) -> bool {
        let literals = &self.input[self.literals_start..at];
        self.literals_start = at;
        let bytes = literals.len() + literals.len().div_ceil(MAX_LITERAL_RUN);
        if self.out.len() + bytes > self.max_out_len {
            return false;
        }
        put_uncompressed(literals, self.out);
        true
    }

    /// Emits the pending literals before `at`, then a back-reference. Returns whether they fit.
    fn emit_match(&mut self, at: usize, distance: usize, len: usize) -> bool {
        if !self.emit_literals(at) || self.out.len() + 3 > self.max_out_len {
            return false;
        }
        self.literals_start = at + len;
        let [low, high] = (distance as u16 - 1).to_le_bytes();
        let out = &mut *self.out;
        match len - 2 {
            short @ ..7 => out.extend_from_slice(&[(short as u8) << 5 | high, low]),
            long => out.extend_from_slice(&[7 << 5 | high, (long - 7) as u8, low]),
        }
        true
    }
}

/// Appends `input` as runs of literals.
pub(crate) fn put_uncompressed(input: &[u8], out: &mut Vec<u8>) {
    for run in input.chunks(MAX_LITERAL_RUN) {
        out.push(run.len() as u8 - 1);
        out.extend_from_slice(run);
    }
}

/// Decompresses `compressed` and appends the result to `out`. Returns `None`, possibly leaving partial output, unless the
/// result is exactly `len` bytes. The allocation is bounded by what `compressed` can expand to.
pub(crate) fn decompress(compressed: &[u8], len: usize, out: &mut Vec<u8>) -> Option<()> {
    if len > max_output_bytes(compressed.len()) {
        return None;
    }
    out.reserve(len);
    let (begin, mut rest) = (out.len(), compressed);
    decompress_until(&mut rest, out, begin, begin + len)?;
    (rest.is_empty() && out.len() == begin + len).then_some(())
}

/// Consumes tokens from `input` until `out` has at least `end` bytes. The current string starts at `begin` in `out`.
fn decompress_until(input: &mut &[u8], out: &mut Vec<u8>, begin: usize, end: usize) -> Option<()> {
    while out.len() < end {
        let control = *input.split_off_first()?;
        if control < MAX_LITERAL_RUN as u8 {
            out.extend_from_slice(input.split_off(..usize::from(control) + 1)?);
        } else {
            BackReference::read(control, input)?.append(out, begin)?;
        }
    }
    Some(())
}

/// Returns an upper bound on the decompressed size of `len` compressed bytes.
pub(crate) fn max_output_bytes(len: usize) -> usize {
    len.saturating_mul(MAX_MATCH_LEN / MIN_MATCH_LEN)
}

/// Returns an upper bound on the input needed for `len` bytes of output: a one-byte literal run each, plus the longest
/// token.
pub(crate) fn max_input_bytes(len: usize) -> usize {
    2 * len + MAX_LITERAL_RUN
}

/// A streaming decompressor for one string.
#[derive(Debug, Default)]
pub(crate) struct Decompressor {
    /// Recent output that back-references can refer to, followed by output that has not been read yet.
    window: Vec<u8>,
    read_offset: usize,
}

impl Decompressor {
    /// Appends the next `len` decompressed bytes to `out`, and returns the number of input bytes consumed. `input` is the
    /// rest of the compressed string, or at least [`max_input_bytes`] of it. Returns `None` if it is invalid or truncated.
    pub(crate) fn read(&mut self, input: &[u8], len: usize, out: &mut Vec<u8>) -> Option<usize> {
        let (end, mut rest) = (self.read_offset + len, input);
        decompress_until(&mut rest, &mut self.window, 0, end)?;
        out.extend_from_slice(&self.window[self.read_offset..end]);
        self.read_offset = end.min(MAX_DISTANCE);
        self.window.drain(..end - self.read_offset);
        Some(input.len() - rest.len())
    }

    /// Whether decompressed bytes remain that have not been read.
    pub(crate) fn has_output(&self) -> bool {
        self.window.len() > self.read_offset
    }
}

struct BackReference {
    distance: usize,
    len: usize,
}

impl BackReference {
    fn read(control: u8, rest: &mut &[u8]) -> Option<Self> {
        let mut len = usize::from(control >> 5) + 2;
        if len == 9 {
            len += usize::from(*rest.split_off_first()?);
        }
        let distance_low = rest.split_off_first()?;
        let distance = usize::from(u16::from_le_bytes([*distance_low, control & 0x1f])) + 1;
        Some(Self { distance, len })
    }

    /// Appends the referenced bytes to `out`. Returns `None` if they start before `begin`.
    fn append(&self, out: &mut Vec<u8>, begin: usize) -> Option<()> {
        let from = out.len().checked_sub(self.distance)?;
        if from < begin {
            return None;
        }
        let mut remaining = self.len;
        // The source may overlap the output, so each iteration can also copy what earlier ones appended.
        while remaining > 0 {
            let piece = remaining.min(out.len() - from);
            out.extend_from_within(from..from + piece);
            remaining -= piece;
        }
        Some(())
    }
}

#[cfg(test)]
mod tests;
