//! Uniform random sampling of elements.

use std::collections::BTreeSet;

use super::overflow::ELEMENT_OVERHEAD_BYTES;
use super::{Chunks, Corrupt};
use trilith_store::abort::Abort;
use trilith_store::random::Random;

/// Whether a sample may contain the same element more than once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sampling {
    /// Without replacement: the sample is no larger than the collection.
    Distinct,
    /// With replacement: the sample has the requested size, unless the collection is empty.
    Repeating,
}

impl Sampling {
    /// Samples `count` of `len` elements, which `read` returns by rank.
    pub(super) fn sample_by_rank<T: Clone>(
        self,
        chunks: &dyn Chunks,
        len: u64,
        random: &mut Random,
        count: usize,
        read: impl Fn(std::ops::Range<u64>) -> Result<Vec<T>, Abort>,
    ) -> Result<Vec<T>, Abort> {
        if count as u64 > len / 3 {
            return self.sample(chunks, read(0..len)?, random, count);
        }
        let (mut picked, mut seen) = (Vec::new(), BTreeSet::new());
        while picked.len() < count {
            let rank = random.below(len);
            if self == Self::Repeating || seen.insert(rank) {
                picked.push(read(rank..rank + 1)?.pop().ok_or(Corrupt)?);
            }
        }
        Ok(picked)
    }

    pub(super) fn sample<T: Clone>(
        self,
        chunks: &dyn Chunks,
        mut elements: Vec<T>,
        random: &mut Random,
        count: usize,
    ) -> Result<Vec<T>, Abort> {
        let len = elements.len();
        if self == Self::Repeating && len > 0 {
            chunks.charge(count as u64 * ELEMENT_OVERHEAD_BYTES)?;
            let pick = |_| elements[random.index(len)].clone();
            return Ok((0..count).map(pick).collect());
        }
        if count < len {
            // A partial Fisher-Yates shuffle.
            for at in 0..count {
                elements.swap(at, at + random.index(len - at));
            }
            elements.truncate(count);
        }
        Ok(elements)
    }
}
