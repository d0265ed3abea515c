//! A dense sketch that is accessed in place, as a chunked string.
//!
//! The estimate depends only on the histogram of the registers. PFADD keeps it in the string's summary, so that PFCOUNT reads
//! no register.
//!
//! ```text
//! summary = (registers with this rank, varint)*          from rank 0 to the highest that occurs
//! ```

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};
use trilith_store::sorted::SortedMap;

use super::estimate::{self, Histogram};
use super::sketch::{
    DENSE, DENSE_BYTES, ENCODING_OFFSET, HEADER_BYTES, STALE_BIT, raise_in_group, unpack,
};
use super::{REGISTER_BITS, REGISTERS};
use crate::collection::{ByteString, Chunks};

/// Whether a string is a dense sketch.
pub(super) fn is_dense(string: &ByteString, chunks: &dyn Chunks) -> Result<bool, Abort> {
    if string.size() != DENSE_BYTES {
        return Ok(false);
    }
    if !string.summary().is_empty() {
        return Ok(true);
    }
    let prefix = string.read(chunks, 0..ENCODING_OFFSET + 1)?;
    Ok(prefix.strip_prefix(b"HYLL") == Some(&[DENSE]))
}

/// Raises registers of a dense sketch, and writes only the bytes that change.
pub(super) fn raise(
    string: &mut ByteString,
    chunks: &dyn Chunks,
    updates: impl ExactSizeIterator<Item = (usize, u8)>,
    keeps_histogram: bool,
) -> Result<(), Abort> {
    let changed = raised_groups(string, chunks, updates)?;
    if changed.is_empty() {
        return Ok(());
    }
    let histogram = keeps_histogram
        .then(|| histogram(string, chunks))
        .transpose()?;
    for (&at, [_, new]) in &changed {
        string.write(chunks, at, new)?;
    }
    if let [last @ ..STALE_BIT] = string.read(chunks, HEADER_BYTES - 1..HEADER_BYTES)?[..] {
        string.write(chunks, HEADER_BYTES - 1, &[last | STALE_BIT])?;
    }
    if let Some(mut histogram) = histogram {
        for &[old, new] in changed.values() {
            for (old, new) in unpack(old).into_iter().zip(unpack(new)) {
                histogram[usize::from(old)] = histogram[usize::from(old)].saturating_sub(1);
                histogram[usize::from(new)] += 1;
            }
        }
        string.set_summary(encode(&histogram));
    }
    Ok(())
}

/// Returns the old and new bytes of the register groups that `updates` change, by offset.
fn raised_groups(
    string: &ByteString,
    chunks: &dyn Chunks,
    updates: impl ExactSizeIterator<Item = (usize, u8)>,
) -> Result<SortedMap<usize, [[u8; 3]; 2]>, Abort> {
    // For many elements, one read of all registers is cheaper than a read for each.
    let preloaded = (updates.len() > 8)
        .then(|| string.read(chunks, 0..DENSE_BYTES))
        .transpose()?;
    let mut changed = SortedMap::<_, [_; 2]>::new();
    for (index, rank) in updates {
        let at = HEADER_BYTES + index / 4 * 3;
        if let Some([_, new]) = changed.get_mut(&at) {
            *new = raise_in_group(*new, index, rank).unwrap_or(*new);
            continue;
        }
        let mut old = [0; 3];
        match &preloaded {
            Some(preloaded) => old.copy_from_slice(&preloaded[at..at + 3]),
            None => old.copy_from_slice(&string.read(chunks, at..at + 3)?),
        }
        changed.extend(raise_in_group(old, index, rank).map(|new| (at, [old, new])));
    }
    Ok(changed)
}

fn histogram(string: &ByteString, chunks: &dyn Chunks) -> Result<Histogram, Abort> {
    if let Some(histogram) = stored_histogram(string) {
        return Ok(histogram);
    }
    let registers = string.read(chunks, HEADER_BYTES..DENSE_BYTES)?;
    Ok(estimate::histogram(
        registers.as_chunks().0.iter().copied().map(unpack),
    ))
}

/// Returns the histogram in a string's summary, if it has one.
pub(super) fn stored_histogram(string: &ByteString) -> Option<Histogram> {
    let mut decoder = Decoder::new(string.summary());
    let (mut histogram, mut remaining) = ([0; 1 << REGISTER_BITS], REGISTERS as u32);
    for count in &mut histogram {
        *count = decoder.varint()?.try_into().ok()?;
        remaining = remaining.checked_sub(*count)?;
        if remaining == 0 {
            return Some(histogram);
        }
    }
    None
}

fn encode(histogram: &Histogram) -> Bytes {
    let len = histogram
        .iter()
        .rposition(|&count| count > 0)
        .map_or(0, |last| last + 1);
    let mut summary = Vec::with_capacity(2 * len);
    for &count in &histogram[..len] {
        put_varint(&mut summary, count.into());
    }
    summary.into()
}
