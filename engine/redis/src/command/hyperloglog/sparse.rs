//! The sparse form of a sketch: runs of equal registers. Lengths and ranks are stored less one.
//!
//! ```text
//! 00llllll            up to 64 zeros
//! 01llllll llllllll   up to 16,384 zeros
//! 1rrrrrll            up to 4 registers of a rank up to 32
//! ```
//!
//! The functions take the whole string, and return `None` if it is corrupt.

use std::borrow::Cow;

use super::Registers;
use super::sketch::HEADER_BYTES;

/// The length beyond which a sketch becomes dense: Redis's default of `hll-sparse-max-bytes`.
const BYTES_MAX: usize = 3000;
const RANK_MAX: u8 = 32;
const RANKED_LEN_MAX: usize = 4;
/// The pairs of runs that are tried for joining after a change. With Redis's number the strings are equal to Redis's.
const JOIN_STEPS: usize = 5;

/// Whether a register was raised.
pub(super) enum Raised {
    No,
    Yes,
    /// The change does not fit this form.
    NeedsDense,
}

#[derive(Clone, Copy)]
struct Run {
    rank: u8,
    len: usize,
}

impl Run {
    /// The run at an offset, and the offset of the next.
    fn read(bytes: &[u8], at: usize) -> Option<(Self, usize)> {
        let (rank, len, end) = match *bytes.get(at)? {
            byte @ ..0x40 => (0, byte.into(), at + 1),
            byte @ 0x40..0x80 => (
                0,
                u16::from_be_bytes([byte & 0x3f, *bytes.get(at + 1)?]),
                at + 2,
            ),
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
pub(super) fn raise(bytes: &mut Cow<'_, [u8]>, index: usize, rank: u8) -> Option<Raised> {
    if rank > RANK_MAX {
        return Some(Raised::NeedsDense);
    }
    let (mut previous, mut at, mut before) = (HEADER_BYTES, HEADER_BYTES, index);
    let (run, end) = loop {
        let (run, end) = Run::read(bytes, at)?;
        if before < run.len {
            break (run, end);
        }
        (previous, at, before) = (at, end, before - run.len);
    };
    if run.rank >= rank {
        return Some(Raised::No);
    }
    let mut parts = Vec::new();
    for (rank, len) in [
        (run.rank, before),
        (rank, 1),
        (run.rank, run.len - before - 1),
    ] {
        Run { rank, len }.write(&mut parts);
    }
    if bytes.len() - (end - at) + parts.len() > BYTES_MAX.max(bytes.len()) {
        return Some(Raised::NeedsDense);
    }
    bytes.to_mut().splice(at..end, parts);
    join_runs(bytes.to_mut(), previous);
    Some(Raised::Yes)
}

/// Joins neighbouring runs of the same rank, from an offset on.
fn join_runs(bytes: &mut Vec<u8>, mut at: usize) {
    for _ in 0..JOIN_STEPS {
        let Some((run, end)) = Run::read(bytes, at) else {
            return;
        };
        match Run::read(bytes, end) {
            Some((next, _))
                if run.rank > 0
                    && run.rank == next.rank
                    && run.len + next.len <= RANKED_LEN_MAX =>
            {
                bytes[at] += next.len as u8;
                bytes.remove(end);
            }
            _ => at = end,
        }
    }
}

/// Raises each of `registers` to the sketch's.
pub(super) fn merge_into(bytes: &[u8], registers: &mut Registers) -> Option<()> {
    let (mut at, mut left) = (HEADER_BYTES, registers.as_mut_slice());
    while at < bytes.len() {
        let (run, end) = Run::read(bytes, at)?;
        let covered = left.split_off_mut(..run.len)?;
        if run.rank > 0 {
            for register in covered {
                *register = run.rank.max(*register);
            }
        }
        at = end;
    }
    left.is_empty().then_some(())
}
