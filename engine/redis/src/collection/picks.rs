//! Uniform random picks.

use std::collections::BTreeSet;

use super::overflow::ELEMENT_BYTES;
use super::{Damaged, Nodes};
use trilith_store::abort::Abort;
use trilith_store::random::Random;

/// Whether an element may be picked more than once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Picks {
    /// No: there are at most as many picks as elements.
    Distinct,
    /// Yes: there are as many picks as were asked for, unless there are no elements.
    Repeating,
}

impl Picks {
    /// Picks among `len` elements, which `read` returns by their ranks.
    pub(super) fn by_rank<T: Clone>(
        self,
        nodes: &dyn Nodes,
        len: u64,
        random: &mut Random,
        count: usize,
        read: impl Fn(std::ops::Range<u64>) -> Result<Vec<T>, Abort>,
    ) -> Result<Vec<T>, Abort> {
        if count as u64 > len / 3 {
            return self.among(nodes, read(0..len)?, random, count);
        }
        let (mut picked, mut taken) = (Vec::new(), BTreeSet::new());
        while picked.len() < count {
            let rank = random.below(len);
            if self == Self::Repeating || taken.insert(rank) {
                picked.push(read(rank..rank + 1)?.pop().ok_or(Damaged)?);
            }
        }
        Ok(picked)
    }

    pub(super) fn among<T: Clone>(
        self,
        nodes: &dyn Nodes,
        mut all: Vec<T>,
        random: &mut Random,
        count: usize,
    ) -> Result<Vec<T>, Abort> {
        let len = all.len();
        if self == Self::Repeating && len > 0 {
            nodes.charge(count as u64 * ELEMENT_BYTES)?;
            return Ok((0..count).map(|_| all[random.index(len)].clone()).collect());
        }
        if count < len {
            // The first steps of a Fisher-Yates shuffle.
            for at in 0..count {
                all.swap(at, at + random.index(len - at));
            }
            all.truncate(count);
        }
        Ok(all)
    }
}
