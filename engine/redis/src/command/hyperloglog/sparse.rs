//! The sparse encoding of a sketch: runs of equal registers. Lengths and ranks are stored minus one.
//!
//! ```text
//! 00llllll            up to 64 zeros
//! 01llllll llllllll   up to 16,384 zeros
//! 1rrrrrll            up to 4 registers of a rank up to 32
//! ```
//!
//! The functions take the whole string, and return `None` if it is corrupt.

use std::borrow::Cow;

use super::estimate::Histogram;
use super::sketch::HEADER_BYTES;
use super::{REGISTERS, Registers};

/// The length beyond which a sketch becomes dense: Redis's default of `hll-sparse-max-bytes`.
const MAX_SPARSE_BYTES: usize = 3000;
const MAX_RANK: u8 = 32;
const MAX_NONZERO_RUN_LEN: usize = 4;
/// The number of adjacent run pairs to try merging after a change. Same as in Redis, so that the encodings are identical.
const MERGE_ATTEMPTS: usize = 5;

/// The result of raising a register.
pub(super) enum RaiseOutcome {
    Unchanged,
    Raised,
    /// The sparse encoding cannot represent the change, or would grow too long.
    NeedsDense,
}

#[derive(Clone, Copy)]
struct Run {
    rank: u8,
    len: usize,
}

impl Run {
    /// Returns the run at offset `at`, and the offset of the next run.
    fn read(bytes: &[u8], at: usize) -> Option<(Self, usize)> {
        let (rank, len, end) = match *bytes.get(at)? {
            byte @ ..0x40 => (0, byte.into(), at + 1),
            byte @ 0x40..0x80 => {
                let len = u16::from_be_bytes([byte & 0x3f, *bytes.get(at + 1)?]);
                (0, len, at + 2)
            }
            byte => ((byte >> 2 & 0x1f) + 1, (byte & 0x03).into(), at + 1),
        };
        let len = usize::from(len) + 1;
        Some((Self { rank, len }, end))
    }

    fn write(self, out: &mut Vec<u8>) {
        match (self.rank, self.len.checked_sub(1)) {
            (_, None) => {}
            (0, Some(len @ ..0x40)) => out.push(len as u8),
            (0, Some(len)) => out.extend((0x4000 | len as u16).to_be_bytes()),
            (rank, Some(len)) => out.push(0x80 | (rank - 1) << 2 | len as u8),
        }
    }
}

/// Raises a register to `rank` by splitting its run.
pub(super) fn raise(bytes: &mut Cow<'_, [u8]>, index: usize, rank: u8) -> Option<RaiseOutcome> {
    if rank > MAX_RANK {
        return Some(RaiseOutcome::NeedsDense);
    }
    let (mut previous, mut at, mut index_in_run) = (HEADER_BYTES, HEADER_BYTES, index);
    let (run, end) = loop {
        let (run, end) = Run::read(bytes, at)?;
        if index_in_run < run.len {
            break (run, end);
        }
        (previous, at, index_in_run) = (at, end, index_in_run - run.len);
    };
    if run.rank >= rank {
        return Some(RaiseOutcome::Unchanged);
    }
    let mut parts = Vec::new();
    let after = run.len - index_in_run - 1;
    for (rank, len) in [(run.rank, index_in_run), (rank, 1), (run.rank, after)] {
        Run { rank, len }.write(&mut parts);
    }
    if bytes.len() - (end - at) + parts.len() > MAX_SPARSE_BYTES.max(bytes.len()) {
        return Some(RaiseOutcome::NeedsDense);
    }
    bytes.to_mut().splice(at..end, parts);
    merge_runs(bytes.to_mut(), previous);
    Some(RaiseOutcome::Raised)
}

/// Merges adjacent runs of the same rank, starting at offset `at`.
fn merge_runs(bytes: &mut Vec<u8>, mut at: usize) {
    for _ in 0..MERGE_ATTEMPTS {
        let Some((run, end)) = Run::read(bytes, at) else {
            return;
        };
        match Run::read(bytes, end) {
            Some((next, _))
                if run.rank > 0
                    && run.rank == next.rank
                    && run.len + next.len <= MAX_NONZERO_RUN_LEN =>
            {
                bytes[at] += next.len as u8;
                bytes.remove(end);
            }
            _ => at = end,
        }
    }
}

/// Sets each of `registers` to the maximum of itself and the sketch's register.
pub(super) fn merge_into(bytes: &[u8], registers: &mut Registers) -> Option<()> {
    let (mut at, mut remaining) = (HEADER_BYTES, registers.as_mut_slice());
    while at < bytes.len() {
        let (run, end) = Run::read(bytes, at)?;
        let covered = remaining.split_off_mut(..run.len)?;
        if run.rank > 0 {
            for register in covered {
                *register = run.rank.max(*register);
            }
        }
        at = end;
    }
    remaining.is_empty().then_some(())
}

pub(super) fn histogram(bytes: &[u8]) -> Option<Histogram> {
    let (mut at, mut remaining, mut histogram) = (HEADER_BYTES, REGISTERS, [0; _]);
    while at < bytes.len() {
        let (run, end) = Run::read(bytes, at)?;
        remaining = remaining.checked_sub(run.len)?;
        histogram[usize::from(run.rank)] += run.len as u32;
        at = end;
    }
    (remaining == 0).then_some(histogram)
}
