//! Uniform random picks among elements that are at hand.

use super::Nodes;
use super::overflow::ELEMENT_BYTES;
use trilith_store::halt::Halt;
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
    pub(super) fn among<T: Clone>(
        self,
        nodes: &dyn Nodes,
        mut all: Vec<T>,
        random: &mut Random,
        count: usize,
    ) -> Result<Vec<T>, Halt> {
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
