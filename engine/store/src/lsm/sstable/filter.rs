//! The Bloom filter, partitioned into blocks that are read and cached like any other.
//!
//! ```text
//! filter       = filter blocks (all of one size, none compressed)
//! filter block = lines of 64 bytes
//! ```
//!
//! A key's hash (`record::hash_key`) selects one line and six bits in it. With `high` and `low` as its upper and lower 32
//! bits, and `p = high * blocks`, the block is `p >> 32` and the line in it is `((p & 0xffff_ffff) * lines per block) >>
//! 32`. For each of the six bits, `low` is multiplied again by 0x9e3779b9 (mod 2^32); the product's upper nine bits are the
//! bit's index in the line, counted from the lowest bit of its first byte.
//!
//! A lookup thus reads one cache line of one block. There are no false negatives.

use super::FormatError;

/// The size of a line. All bits of one key are in the same line.
pub(crate) const LINE_BYTES: usize = 64;
const LINE_BITS: u64 = 8 * LINE_BYTES as u64;
const MAX_LINES_PER_BLOCK: u64 = 64;
const PROBES: u32 = 6;

/// The partitioning of a filter into blocks and lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FilterShape {
    /// The number of filter blocks; 0 means no filter, so no key is ruled out.
    pub(crate) blocks: u32,
    /// The number of lines per block.
    pub(crate) lines: u32,
}

impl FilterShape {
    fn for_keys(keys: usize, bits_per_key: u32) -> Self {
        let lines = (keys as u64 * u64::from(bits_per_key)).div_ceil(LINE_BITS);
        let blocks = lines.div_ceil(MAX_LINES_PER_BLOCK);
        let lines = lines.div_ceil(blocks.max(1));
        Self {
            blocks: blocks as u32,
            lines: lines as u32,
        }
    }

    /// Validates a shape that was read from a footer.
    pub(crate) fn new(blocks: u32, lines: u32) -> Result<Self, FormatError> {
        let is_valid = if blocks == 0 {
            lines == 0
        } else {
            (1..=MAX_LINES_PER_BLOCK as u32).contains(&lines)
        };
        if !is_valid {
            return Err(FormatError("invalid filter size"));
        }
        Ok(Self { blocks, lines })
    }

    pub(crate) fn block_bytes(self) -> usize {
        self.lines as usize * LINE_BYTES
    }

    /// Returns the block and the line within it that `hash` maps to.
    #[inline]
    pub(crate) fn locate(self, hash: u64) -> (u32, usize) {
        let product = (hash >> 32) * u64::from(self.blocks);
        let line = ((product & 0xffff_ffff) * u64::from(self.lines)) >> 32;
        ((product >> 32) as u32, line as usize)
    }
}

/// Collects hashes of keys and builds the filter from them.
pub(crate) struct FilterBuilder {
    hashes: Vec<u64>,
    bits_per_key: u32,
}

impl FilterBuilder {
    pub(crate) fn new(bits_per_key: u32) -> Self {
        Self {
            hashes: Vec::new(),
            bits_per_key,
        }
    }

    #[inline]
    pub(crate) fn add(&mut self, hash: u64) {
        self.hashes.push(hash);
    }

    /// Returns the approximate size of the finished filter.
    pub(crate) fn bytes(&self) -> u64 {
        self.hashes.len() as u64 * u64::from(self.bits_per_key) / 8
    }

    /// Returns the filter's shape and its concatenated blocks, without trailers.
    pub(crate) fn build(self) -> (FilterShape, Vec<u8>) {
        let shape = FilterShape::for_keys(self.hashes.len(), self.bits_per_key);
        let mut bytes = vec![0; shape.blocks as usize * shape.block_bytes()];
        for hash in self.hashes {
            let (block, line) = shape.locate(hash);
            let at = block as usize * shape.block_bytes() + line * LINE_BYTES;
            let line = &mut bytes[at..at + LINE_BYTES];
            for bit in probe_bits(hash) {
                line[bit / 8] |= 1 << (bit % 8);
            }
        }
        (shape, bytes)
    }
}

/// Whether the filter block may contain the key with `hash`, which maps to `line`.
#[inline]
pub(crate) fn may_contain(block: &[u8], line: usize, hash: u64) -> Result<bool, FormatError> {
    let at = line * LINE_BYTES;
    let line = block
        .get(at..at + LINE_BYTES)
        .ok_or(FormatError("truncated filter block"))?;
    // No early exit: the branch would be mispredicted for most absent keys.
    Ok(probe_bits(hash).fold(1, |all, bit| all & line[bit / 8] >> (bit % 8)) == 1)
}

#[inline]
fn probe_bits(hash: u64) -> impl Iterator<Item = usize> {
    let mut state = hash as u32;
    (0..PROBES).map(move |_| {
        state = state.wrapping_mul(0x9e37_79b9);
        (state >> 23) as usize
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::hash_key;

    fn probe(shape: FilterShape, bytes: &[u8], hash: u64) -> bool {
        let (block, line) = shape.locate(hash);
        let at = block as usize * shape.block_bytes();
        may_contain(&bytes[at..at + shape.block_bytes()], line, hash).unwrap()
    }

    #[test]
    fn no_false_negatives_and_few_false_positives() {
        for keys in [1usize, 10, 1000, 3300, 200_000] {
            let mut builder = FilterBuilder::new(10);
            for i in 0..keys as u64 {
                builder.add(hash_key(&i.to_le_bytes()));
            }
            let (shape, bytes) = builder.build();
            assert!(bytes.len() * 8 >= keys * 10);
            assert!(bytes.len() * 8 <= keys * 11 + 512 + shape.blocks as usize * 512);
            for i in 0..keys as u64 {
                let hash = hash_key(&i.to_le_bytes());
                assert!(probe(shape, &bytes, hash), "key {i} of {keys}");
            }
            let absent_keys = 200_000u64;
            let false_positives = (0..absent_keys)
                .filter(|i| probe(shape, &bytes, hash_key(&(u64::MAX - i).to_le_bytes())))
                .count();
            let rate = false_positives as f64 / absent_keys as f64;
            println!("{keys} keys: false positive rate {:.2} %", 100.0 * rate);
            assert!(rate <= 0.015, "{keys} keys: {rate}");
        }
    }

    #[test]
    fn an_empty_filter_has_no_blocks() {
        let (shape, bytes) = FilterBuilder::new(10).build();
        assert_eq!((shape.blocks, shape.lines, bytes.len()), (0, 0, 0));
    }

    #[test]
    fn invalid_shapes_are_rejected() {
        assert!(FilterShape::new(0, 1).is_err());
        assert!(FilterShape::new(1, 0).is_err());
        assert!(FilterShape::new(1, 65).is_err());
        assert!(FilterShape::new(u32::MAX, 64).is_ok());
    }
}
