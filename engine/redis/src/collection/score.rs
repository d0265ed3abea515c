//! Scores as bytes that sort as the numbers do.

use super::Damaged;

const SIGN: u64 = 1 << 63;

/// A double, big-endian, with the sign bit flipped if it is positive and all bits flipped if it is negative.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Score([u8; 8]);

impl Score {
    pub(crate) fn new(score: f64) -> Self {
        // Adding 0 turns -0 into 0: the two are one score.
        let bits = (score + 0.0).to_bits();
        Self(if bits & SIGN == 0 { bits | SIGN } else { !bits }.to_be_bytes())
    }

    /// Reads the whole or the [short](Self::short) form.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Damaged> {
        let mut score = Self([0; 8]);
        score
            .0
            .get_mut(..bytes.len())
            .ok_or(Damaged)?
            .copy_from_slice(bytes);
        if score.get().is_nan() {
            Err(Damaged)
        } else {
            Ok(score)
        }
    }

    pub(super) fn get(self) -> f64 {
        let bits = u64::from_be_bytes(self.0);
        f64::from_bits(if bits & SIGN == 0 { !bits } else { bits ^ SIGN })
    }

    /// The lowest bound above this score.
    pub(super) fn successor(self) -> Self {
        Self(u64::from_be_bytes(self.0).saturating_add(1).to_be_bytes())
    }

    /// The bytes without trailing zeros, which sort the same way. Small integers have two or three.
    pub(super) fn short(&self) -> &[u8] {
        &self.0[..8 - u64::from_be_bytes(self.0).trailing_zeros() as usize / 8]
    }

    /// The key of a member in the tree.
    pub(crate) fn key(self, member: &[u8]) -> Vec<u8> {
        [&self.0, member].concat()
    }
}
