//! BITOP: values combined bit by bit.

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::sorted::sort_cold;

use super::args::{Args, is};
use super::elements::HANDLE_BYTES;
use super::state::{Computed, Stop};
use super::strings::length;
use super::{Reply, State, Value};
use crate::collection::{ByteString, Collection, Nodes, Page, PageByPage, Type};
use trilith_store::Result;

/// How values are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BitOperation {
    /// AND: set if all are.
    And,
    /// OR: set if any is.
    Or,
    /// XOR: set if an odd number is.
    Xor,
    /// NOT: set if the only one is not.
    Not,
    /// DIFF: set in the first and in none of the others.
    OnlyFirst,
    /// DIFF1: set in any of the others but not in the first.
    OnlyOthers,
    /// ANDOR: set in the first and in any of the others.
    FirstAndOther,
    /// ONE: set in exactly one.
    One,
}

impl BitOperation {
    /// Its name, as BITOP takes it.
    fn name(self) -> &'static str {
        match self {
            Self::And => "AND",
            Self::Or => "OR",
            Self::Xor => "XOR",
            Self::Not => "NOT",
            Self::OnlyFirst => "DIFF",
            Self::OnlyOthers => "DIFF1",
            Self::FirstAndOther => "ANDOR",
            Self::One => "ONE",
        }
    }

    fn named(word: &[u8]) -> Option<Self> {
        use BitOperation::{And, FirstAndOther, Not, One, OnlyFirst, OnlyOthers, Or, Xor};
        [And, Or, Xor, Not, OnlyFirst, OnlyOthers, FirstAndOther, One]
            .into_iter()
            .find(|operation| is(word, operation.name()))
    }

    /// Whether it combines the first value with the union of the others.
    fn distinguishes_first(self) -> bool {
        matches!(
            self,
            Self::OnlyFirst | Self::OnlyOthers | Self::FirstAndOther
        )
    }

    /// `keys` without the repetitions that do not change the result.
    fn sources(self, keys: &[Bytes]) -> Vec<Bytes> {
        let (first, others) = keys.split_at(self.distinguishes_first().into());
        let mut keys = others.to_vec();
        sort_cold(&mut keys, Ord::cmp);
        let needed = |count: usize| match self {
            // A pair cancels out, but still counts for the length.
            Self::Xor => 2 - count % 2,
            Self::One => count.min(2),
            _ => 1,
        };
        let runs = keys.chunk_by(|a, b| a == b);
        let others = runs.flat_map(|run| &run[..needed(run.len())]);
        first.iter().chain(others).cloned().collect()
    }
}

/// Reads the operation; then the key for the result, and the keys of the values.
pub(super) fn read_bitop(args: &mut Args<'_>) -> Result<(BitOperation, Vec<Bytes>), Reply> {
    let operation = BitOperation::named(args.word()).ok_or(Reply::SYNTAX)?;
    let keys = args.rest();
    if operation == BitOperation::Not && keys.len() != 2 {
        return Err(Reply::error(
            "ERR BITOP NOT must be called with a single source key.",
        ));
    }
    if operation.distinguishes_first() && keys.len() < 3 {
        let name = operation.name();
        let text = format!("ERR BITOP {name} must be called with at least two source keys.");
        return Err(Reply::Error(text.into()));
    }
    Ok((operation, keys))
}

/// Whether the operation came with semantics 4.
pub(super) fn has_newer_operation(args: &mut Args<'_>) -> bool {
    use BitOperation::{And, Not, Or, Xor};
    !matches!(BitOperation::named(args.word()), Some(And | Or | Xor | Not))
}

pub(super) fn bitop(
    (operation, keys): (BitOperation, Vec<Bytes>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some((to, from)) = keys.split_first() else {
        return Ok(Reply::SYNTAX);
    };
    state.reserve(from.len() * HANDLE_BYTES)?;
    let from = &operation.sources(from);
    let strings = from
        .iter()
        .map(|key| Ok(state.open_string(key)?.into_inner()));
    let strings = strings.collect::<Result<Vec<_>, Stop>>()?;
    let len = strings.iter().map(ByteString::size).max().unwrap_or(0);
    // Bytes are combined several times as fast as elements are.
    let work = strings.iter().map(ByteString::len).sum::<u64>() / 4;
    if len == 0 {
        state.delete(to)?;
    } else if let Some(sources) = state.large_sources(work, from)? {
        let mut done = 0;
        let pages = move |nodes: &dyn Nodes| {
            let part = combine(
                operation,
                &strings,
                nodes,
                done..len.min(done + strings[0].extent_bytes()),
            )?;
            done += part.len();
            Ok((!part.is_empty()).then(|| Page::Bytes(part.into())))
        };
        let computed = Computed {
            of: Type::String,
            parameters: operation as u8,
            pages,
            merge: None,
        };
        state.store_computed(to, 0, sources, computed)?;
    } else {
        state.put(
            to,
            Value::string(combine(operation, &strings, state, 0..len)?, 0),
        )?;
    }
    Ok(length(len))
}

/// The bytes of the result at `range`.
fn combine(
    operation: BitOperation,
    strings: &[ByteString],
    nodes: &dyn Nodes,
    range: std::ops::Range<usize>,
) -> Result<Vec<u8>, Abort> {
    use BitOperation::{And, FirstAndOther, Not, One, OnlyFirst, OnlyOthers, Or, Xor};
    let repeated_len = if operation == One { range.len() } else { 0 };
    nodes.charge((range.len() + repeated_len) as u64)?;
    let mut result = vec![
        if matches!(operation, And | Not) {
            0xff
        } else {
            0
        };
        range.len()
    ];
    // For ONE, the bits that are set in several values.
    let mut repeated = vec![0; repeated_len];
    // In reverse, so that the first value meets the union of the others.
    for (index, string) in strings.iter().enumerate().rev() {
        let value = string.read(&PageByPage(nodes), range.clone())?;
        let is_union = index > 0 && operation.distinguishes_first();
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
    use super::super::testing::Store;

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
    fn values_are_combined_and_the_shorter_ones_go_on_with_zeros() {
        let mut store = Store::at(1_000_000);
        store.run("MSET a abc b ab c ABC");
        assert_eq!(store.run("BITOP AND to a b"), ":3");
        assert_eq!(store.run("GET to"), "$ab\0");
        assert_eq!(store.run("BITOP or to c b"), ":3");
        assert_eq!(store.run("GET to"), "$abC");
        assert_eq!(store.run("BITOP XOR to a c"), ":3");
        assert_eq!(store.run("GET to"), "$   ");
        assert_eq!(store.run("BITOP NOT to a"), ":3");
        assert_eq!(store.run("BITOP NOT to to"), ":3");
        assert_eq!(store.run("GET to"), "$abc");
        assert_eq!(store.run("BITOP OR to none nothing"), ":0");
        assert_eq!(store.run("EXISTS to"), ":0");
        assert_eq!(store.run("BITOP NAND to a b"), "-ERR syntax error");
        assert_eq!(
            store.run("BITOP NOT to a b"),
            "-ERR BITOP NOT must be called with a single source key."
        );
    }
}
