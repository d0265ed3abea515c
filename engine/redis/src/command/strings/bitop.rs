//! BITOP: bitwise operations on strings.

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::sorted::sort_cold;

use super::length_reply;
use crate::collection::{ByteString, Chunks, Collection, Page, PagedChunks, Type};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements::HANDLE_BYTES;
use crate::command::state::{LargeResult, Stop};
use crate::command::{Reply, State, Value};
use BitOperation::{And, FirstAndOther, Not, One, OnlyFirst, OnlyOthers, Or, Xor};

/// A BITOP operation. Each variant states when a bit of the result is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BitOperation {
    /// AND: set in all sources.
    And,
    /// OR: set in any source.
    Or,
    /// XOR: set in an odd number of sources.
    Xor,
    /// NOT: clear in the single source.
    Not,
    /// DIFF: set in the first source and in no other.
    OnlyFirst,
    /// DIFF1: set in some other source but not in the first.
    OnlyOthers,
    /// ANDOR: set in the first source and in some other.
    FirstAndOther,
    /// ONE: set in exactly one source.
    One,
}

impl BitOperation {
    fn name(self) -> &'static str {
        match self {
            And => "AND",
            Or => "OR",
            Xor => "XOR",
            Not => "NOT",
            OnlyFirst => "DIFF",
            OnlyOthers => "DIFF1",
            FirstAndOther => "ANDOR",
            One => "ONE",
        }
    }

    fn from_name(arg: &[u8]) -> Option<Self> {
        [And, Or, Xor, Not, OnlyFirst, OnlyOthers, FirstAndOther, One]
            .into_iter()
            .find(|operation| is_keyword(arg, operation.name()))
    }

    /// Whether the operation combines the first source with the union of the others.
    fn is_asymmetric(self) -> bool {
        matches!(self, OnlyFirst | OnlyOthers | FirstAndOther)
    }

    /// Removes the duplicates from `keys` that do not affect the result.
    fn dedup_sources(self, keys: &[Bytes]) -> Vec<Bytes> {
        let (first, others) = keys.split_at(self.is_asymmetric().into());
        let mut keys = others.to_vec();
        sort_cold(&mut keys, Ord::cmp);
        let needed = |count: usize| match self {
            // A pair cancels out, but still counts for the length.
            Xor => 2 - count % 2,
            One => count.min(2),
            _ => 1,
        };
        let runs = keys.chunk_by(|a, b| a == b);
        let others = runs.flat_map(|run| &run[..needed(run.len())]);
        first.iter().chain(others).cloned().collect()
    }
}

/// Parses the operation and the keys: the destination, followed by the sources.
pub(crate) fn parse_bitop(args: &mut Args<'_>) -> Result<(BitOperation, Vec<Bytes>), Reply> {
    let operation = BitOperation::from_name(args.take_ref()).ok_or(Reply::SYNTAX)?;
    let keys = args.rest();
    if operation == Not && keys.len() != 2 {
        return Err(Reply::error(
            "ERR BITOP NOT must be called with a single source key.",
        ));
    }
    if operation.is_asymmetric() && keys.len() < 3 {
        let name = operation.name();
        let text = format!("ERR BITOP {name} must be called with at least two source keys.");
        return Err(Reply::Error(text.into()));
    }
    Ok((operation, keys))
}

/// Whether the operation was added in semantics 4.
pub(crate) fn has_newer_operation(args: &mut Args<'_>) -> bool {
    let operation = BitOperation::from_name(args.take_ref());
    !matches!(operation, Some(And | Or | Xor | Not))
}

pub(crate) fn bitop(
    (operation, keys): (BitOperation, Vec<Bytes>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some((to, from)) = keys.split_first() else {
        return Ok(Reply::SYNTAX);
    };
    state.reserve(from.len() * HANDLE_BYTES)?;
    let from = &operation.dedup_sources(from);
    let strings = from
        .iter()
        .map(|key| Ok(state.open_string(key)?.into_inner()));
    let strings = strings.collect::<Result<Vec<_>, Stop>>()?;
    let len = strings.iter().map(ByteString::size).max().unwrap_or(0);
    // Combining bytes is several times as fast as combining collection elements.
    let work = strings.iter().map(ByteString::len).sum::<u64>() / 4;
    if len == 0 {
        state.delete(to)?;
    } else if let Some(sources) = state.large_sources(work, from)? {
        let mut offset = 0;
        let pages = move |chunks: &dyn Chunks| {
            let end = len.min(offset + strings[0].extent_bytes());
            let part = combine(operation, &strings, chunks, offset..end)?;
            offset += part.len();
            Ok((!part.is_empty()).then(|| Page::Bytes(part.into())))
        };
        let computed = LargeResult {
            kind: Type::String,
            parameters: operation as u8,
            pages,
            merge: None,
        };
        state.store_computed(to, 0, sources, computed)?;
    } else {
        let result = combine(operation, &strings, state, 0..len)?;
        state.put(to, Value::string(result, 0))?;
    }
    Ok(length_reply(len))
}

/// Computes the bytes of the result in `range`.
fn combine(
    operation: BitOperation,
    strings: &[ByteString],
    chunks: &dyn Chunks,
    range: std::ops::Range<usize>,
) -> Result<Vec<u8>, Abort> {
    let repeated_len = if operation == One { range.len() } else { 0 };
    chunks.charge((range.len() + repeated_len) as u64)?;
    let initial = match operation {
        And | Not => 0xff,
        _ => 0,
    };
    let mut result = vec![initial; range.len()];
    // For ONE, the bits that are set in several values.
    let mut repeated = vec![0; repeated_len];
    // Iterate in reverse, so that the first source is combined with the union of the others.
    for (index, string) in strings.iter().enumerate().rev() {
        let value = string.read(&PagedChunks(chunks), range.clone())?;
        let is_union = index > 0 && operation.is_asymmetric();
        let operation = if is_union { Or } else { operation };
        let pairs = result.iter_mut().zip(&value[..]);
        match operation {
            And | FirstAndOther => pairs.for_each(|(byte, new)| *byte &= new),
            Or => pairs.for_each(|(byte, new)| *byte |= new),
            Xor | Not => pairs.for_each(|(byte, new)| *byte ^= new),
            OnlyFirst => pairs.for_each(|(byte, new)| *byte = new & !*byte),
            OnlyOthers => pairs.for_each(|(byte, new)| *byte &= !new),
            One => pairs
                .zip(&mut repeated)
                .for_each(|((byte, new), repeated): (_, &mut u8)| {
                    *repeated |= *byte & new;
                    *byte = (*byte | new) & !*repeated;
                }),
        }
        // A shorter value is padded with zeros.
        if matches!(operation, And | FirstAndOther | OnlyFirst) {
            result[value.len()..].fill(0);
        }
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn a_key_may_be_repeated() {
        let mut store = Store::at(1_000_000);
        store.run("MSET a abc b ab");
        for (arguments, expected) in [
            ("AND to a b a a", "$ab\0"),
            ("XOR to a b a a a", "$ab\0"),
            ("XOR to a b a b a", "$abc"),
        ] {
            assert_eq!(store.run(&format!("BITOP {arguments}")), ":3");
            assert_eq!(store.run("GET to"), expected, "{arguments}");
        }
    }

    #[test]
    fn values_are_combined_and_shorter_ones_are_padded_with_zeros() {
        let mut store = Store::at(1_000_000);
        store.run("MSET a abc b ab c ABC");
        store.assert_replies(&[
            "BITOP AND to a b => :3",
            "GET to => $ab\0",
            "BITOP or to c b => :3",
            "GET to => $abC",
            "BITOP XOR to a c => :3",
            "GET to => $   ",
            "BITOP NOT to a => :3",
            "BITOP NOT to to => :3",
            "GET to => $abc",
            "BITOP OR to none nothing => :0",
            "EXISTS to => :0",
            "BITOP NAND to a b => -ERR syntax error",
            "BITOP NOT to a b => -ERR BITOP NOT must be called with a single source key.",
        ]);
    }
}
