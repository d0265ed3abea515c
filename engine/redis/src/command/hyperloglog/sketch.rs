//! The string encoding of a HyperLogLog sketch.
//!
//! ```text
//! "HYLL" · encoding (0 dense, 1 sparse) · 3 unused bytes · cached count (i64 LE, negative if stale) · registers
//! ```
//!
//! Dense registers have six bits each, lowest bit first. Any client can write the string, so none of it is trusted.

use std::borrow::Cow;

use super::estimate::{self, Histogram};
use super::sparse::{self, RaiseOutcome};
use super::{CORRUPT, REGISTER_BITS, REGISTERS, Registers};
use crate::command::Reply;

pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ENCODING_OFFSET: usize = 4;
pub(super) const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// The sign bit of the cached count, in the last byte of the header.
pub(super) const STALE_BIT: u8 = 0x80;
pub(super) const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS * REGISTER_BITS / 8;

/// A copy-on-write sketch whose header has been validated.
pub(super) struct Sketch<'a>(Cow<'a, [u8]>);

impl<'a> Sketch<'a> {
    /// An empty sketch: the sparse encoding with one run of zeros.
    pub(super) const EMPTY: Self = Self(Cow::Borrowed(b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0\x7f\xff"));

    pub(super) fn open(bytes: &'a [u8]) -> Result<Self, Reply> {
        match (bytes.strip_prefix(b"HYLL"), bytes.len()) {
            (Some([DENSE, ..]), DENSE_BYTES) | (Some([SPARSE, ..]), HEADER_BYTES..) => {
                Ok(Self(Cow::Borrowed(bytes)))
            }
            _ => Err(Reply::error(
                "WRONGTYPE Key is not a valid HyperLogLog string value.",
            )),
        }
    }

    pub(super) fn is_dense(&self) -> bool {
        self.0[ENCODING_OFFSET] == DENSE
    }

    /// Returns the estimate that Redis cached in the header, unless it is stale.
    pub(super) fn cached_count(&self) -> Option<i64> {
        let count = i64::from_le_bytes(*self.0[..HEADER_BYTES].last_chunk()?);
        (count >= 0).then_some(count)
    }

    /// Raises a register to at least `rank`. Returns whether it changed.
    pub(super) fn raise(&mut self, index: usize, rank: u8) -> Result<bool, Reply> {
        if !self.is_dense() {
            match sparse::raise(&mut self.0, index, rank).ok_or(CORRUPT)? {
                RaiseOutcome::Unchanged => return Ok(false),
                RaiseOutcome::Raised => return Ok(true),
                RaiseOutcome::NeedsDense => {
                    let mut registers = [0; REGISTERS];
                    self.merge_into(&mut registers)?;
                    self.set_dense(&registers);
                }
            }
        }
        let group = raise_in_group(self.groups()[index / 4], index, rank);
        if let Some(group) = group {
            self.0.to_mut()[HEADER_BYTES..].as_chunks_mut().0[index / 4] = group;
        }
        Ok(group.is_some())
    }

    /// Sets each of `registers` to the maximum of itself and this sketch's register.
    pub(super) fn merge_into(&self, registers: &mut Registers) -> Result<(), Reply> {
        if !self.is_dense() {
            return sparse::merge_into(&self.0, registers).ok_or(CORRUPT);
        }
        let (quads, _) = registers.as_chunks_mut::<4>();
        for (registers, &group) in quads.iter_mut().zip(self.groups()) {
            for (register, rank) in registers.iter_mut().zip(unpack(group)) {
                *register = rank.max(*register);
            }
        }
        Ok(())
    }

    pub(super) fn histogram(&self) -> Result<Histogram, Reply> {
        match self.is_dense() {
            true => Ok(estimate::histogram(
                self.groups().iter().copied().map(unpack),
            )),
            false => sparse::histogram(&self.0).ok_or(CORRUPT),
        }
    }

    /// Replaces the registers, and switches to the dense encoding.
    pub(super) fn set_dense(&mut self, registers: &Registers) {
        let mut bytes = Vec::with_capacity(DENSE_BYTES);
        bytes.extend_from_slice(&self.0[..HEADER_BYTES]);
        bytes[ENCODING_OFFSET] = DENSE;
        bytes.extend(registers.as_chunks().0.iter().copied().flat_map(pack));
        self.0 = Cow::Owned(bytes);
    }

    /// Returns the modified sketch's bytes, with the cached count marked as stale.
    pub(super) fn finish(self) -> Vec<u8> {
        let mut bytes = self.0.into_owned();
        bytes[HEADER_BYTES - 1] |= STALE_BIT;
        bytes
    }

    /// Returns the dense registers in groups of four, each packed into three bytes.
    fn groups(&self) -> &[[u8; 3]] {
        self.0[HEADER_BYTES..].as_chunks().0
    }
}

/// Returns `group` with register `index` raised to `rank`, or `None` if that register was not lower.
pub(super) fn raise_in_group(group: [u8; 3], index: usize, rank: u8) -> Option<[u8; 3]> {
    let mut ranks = unpack(group);
    (std::mem::replace(&mut ranks[index % 4], rank) < rank).then(|| pack(ranks))
}

pub(super) fn unpack([a, b, c]: [u8; 3]) -> [u8; 4] {
    [
        a & 0x3f,
        a >> 6 | (b & 0x0f) << 2,
        b >> 4 | (c & 0x03) << 4,
        c >> 2,
    ]
}

fn pack([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2]
}
