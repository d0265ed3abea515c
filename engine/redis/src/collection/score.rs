//! An order-preserving byte encoding of sorted set scores.

use super::Corrupt;
use super::run::prefix;

const SIGN: u64 = 1 << 63;

/// A double, big-endian, with the sign bit flipped if it is positive and all bits flipped if it is negative.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Score([u8; 8]);

impl Score {
    pub(crate) fn new(score: f64) -> Self {
        // Adding 0 normalises -0 to 0, because they are the same score.
        let bits = (score + 0.0).to_bits();
        Self(if bits & SIGN == 0 { bits | SIGN } else { !bits }.to_be_bytes())
    }

    /// Decodes the full or the [short](Self::short) form.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Corrupt> {
        let score = Self(prefix(bytes).to_be_bytes());
        let is_valid = bytes.len() <= size_of::<Self>() && !score.get().is_nan();
        is_valid.then_some(score).ok_or(Corrupt)
    }

    pub(super) fn get(self) -> f64 {
        let bits = u64::from_be_bytes(self.0);
        f64::from_bits(if bits & SIGN == 0 { !bits } else { bits ^ SIGN })
    }

    /// The next encoding after this score, for use as an exclusive upper bound.
    pub(super) fn successor(self) -> Self {
        Self(u64::from_be_bytes(self.0).saturating_add(1).to_be_bytes())
    }

    /// The encoding without trailing zeros, which preserves the order. Small integers need two or three bytes.
    pub(super) fn short(&self) -> &[u8] {
        &self.0[..8 - u64::from_be_bytes(self.0).trailing_zeros() as usize / 8]
    }

    /// The key of a member in the tree.
    pub(crate) fn key(self, member: &[u8]) -> Vec<u8> {
        [&self.0, member].concat()
    }
}
