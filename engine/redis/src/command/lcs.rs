//! LCS: the longest common subsequence of two values.

use bytes::Bytes;

use super::args::Args;
use super::state::Stop;
use super::{Reply, State};
use crate::collection::Type;
use trilith_store::Result;
use trilith_store::record::MAX_VALUE_BYTES;

/// The form of LCS's answer.
#[derive(Clone, Copy)]
pub(super) enum LcsAnswer {
    /// The common subsequence.
    Sequence,
    /// LEN: its length.
    Length,
    /// IDX: the positions of its parts in both values.
    Places {
        /// MINMATCHLEN: the least length of a part that is listed.
        least: u64,
        /// WITHMATCHLEN: lengths are listed, too.
        with_length: bool,
    },
}

/// Reads the keys of the two values, and the form of the answer.
pub(super) fn read_lcs(args: &mut Args<'_>) -> Result<([Bytes; 2], LcsAnswer), Reply> {
    let keys = [args.take(), args.take()];
    let (mut has_length, mut has_places, mut with_length, mut least) = (false, false, false, 0);
    while let Some(word) = args.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"len" => has_length = true,
            b"idx" => has_places = true,
            b"withmatchlen" => with_length = true,
            b"minmatchlen" => least = u64::try_from(args.option_integer()?).unwrap_or(0),
            _ => return Err(Reply::SYNTAX),
        }
    }
    let wants = match (has_places, has_length) {
        (true, true) => {
            return Err(Reply::error(
                "ERR If you want both the length and indexes, please just use IDX.",
            ));
        }
        (true, false) => LcsAnswer::Places { least, with_length },
        (false, true) => LcsAnswer::Length,
        (false, false) => LcsAnswer::Sequence,
    };
    Ok((keys, wants))
}

/// A part that both values have: where it begins in each, and its length.
struct Shared {
    starts: [usize; 2],
    len: usize,
}

pub(super) fn lcs(
    (keys, wants): ([Bytes; 2], LcsAnswer),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let [mut one, mut other] = [Bytes::new(), Bytes::new()];
    for (value, key) in [&mut one, &mut other].into_iter().zip(&keys) {
        match state.get(key)? {
            Some(found) if found.of == Type::String => {
                *value = state.assemble(state.home(key), found)?.bytes
            }
            Some(_) => {
                return Ok(Reply::error(
                    "ERR The specified keys must contain string values",
                ));
            }
            None => {}
        }
    }
    let Some(table) = Table::of(&one, &other, state)? else {
        return Ok(Reply::error(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        ));
    };
    let len = Reply::Int(table.at(one.len(), other.len()).into());
    let (least, with_length) = match wants {
        LcsAnswer::Length => return Ok(len),
        LcsAnswer::Sequence => {
            let parts = table.shared(&one, &other);
            let bytes = parts.iter().rev().flat_map(|part| {
                let start = part.starts[0];
                &one[start..start + part.len]
            });
            return Ok(Reply::Bulk(bytes.copied().collect::<Vec<_>>().into()));
        }
        LcsAnswer::Places { least, with_length } => (least, with_length),
    };
    let parts = table.shared(&one, &other);
    let parts = parts.iter().filter(|part| part.len as u64 >= least);
    let parts = parts.map(|part| part.reply(with_length)).collect();
    Ok(Reply::Map(vec![
        (Reply::fixed("matches"), Reply::Array(parts)),
        (Reply::fixed("len"), len),
    ]))
}

impl Shared {
    fn reply(&self, with_length: bool) -> Reply {
        let number = |number: usize| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
        let places = |start: usize| {
            let last = start + self.len - 1;
            Reply::Array(vec![number(start), number(last)])
        };
        let mut part: Vec<_> = self.starts.map(places).into();
        part.extend(with_length.then(|| number(self.len)));
        Reply::Array(part)
    }
}

/// The length of the common subsequence for each pair of prefixes of the two values.
struct Table {
    lengths: Vec<u32>,
    /// The length of a row. There is a row for each prefix of the first value.
    width: usize,
}

impl Table {
    /// `None` if it would take more memory than the longest value.
    fn of(one: &[u8], other: &[u8], state: &State<'_>) -> Result<Option<Self>, Stop> {
        let width = other.len() + 1;
        let size = width.saturating_mul(one.len() + 1);
        if size > MAX_VALUE_BYTES / size_of::<u32>() {
            return Ok(None);
        }
        state.reserve(size * size_of::<u32>())?;
        let mut lengths = vec![0; size];
        for (row, byte) in one.iter().enumerate() {
            let (above, below) = lengths[row * width..].split_at_mut(width);
            for (column, its) in other.iter().enumerate() {
                below[column + 1] = if byte == its {
                    above[column] + 1
                } else {
                    above[column + 1].max(below[column])
                };
            }
        }
        Ok(Some(Self { lengths, width }))
    }

    fn at(&self, one: usize, other: usize) -> u32 {
        self.lengths[one * self.width + other]
    }

    /// The parts that make up the subsequence, the last one first.
    fn shared(&self, one: &[u8], other: &[u8]) -> Vec<Shared> {
        let mut parts: Vec<Shared> = Vec::new();
        let (mut at, mut its) = (one.len(), other.len());
        let mut goes_on = false;
        while at > 0 && its > 0 {
            if one[at - 1] == other[its - 1] {
                (at, its) = (at - 1, its - 1);
                match parts.last_mut().filter(|_| goes_on) {
                    Some(part) => {
                        (part.starts, part.len) = ([at, its], part.len + 1);
                    }
                    None => parts.push(Shared {
                        starts: [at, its],
                        len: 1,
                    }),
                }
                goes_on = true;
            } else {
                // In a tie the second value is shortened, so that the parts are the same as Redis's.
                if self.at(at - 1, its) > self.at(at, its - 1) {
                    at -= 1;
                } else {
                    its -= 1;
                }
                goes_on = false;
            }
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::Store;

    #[test]
    fn the_longest_common_sequence_is_told_in_every_form() {
        let mut store = Store::at(1_000_000);
        store.run("MSET one ohmytext other mynewtext");
        assert_eq!(store.run("LCS one other"), "$mytext");
        assert_eq!(store.run("LCS one other LEN"), ":6");
        assert_eq!(
            store.run("LCS one other IDX"),
            "{$matches=[[[:4 :7] [:5 :8]] [[:2 :3] [:0 :1]]] $len=:6}"
        );
        assert_eq!(
            store.run("LCS one other IDX MINMATCHLEN 4 WITHMATCHLEN"),
            "{$matches=[[[:4 :7] [:5 :8] :4]] $len=:6}"
        );
        assert_eq!(store.run("LCS one none"), "$");
        assert_eq!(
            store.run("LCS one other IDX LEN"),
            "-ERR If you want both the length and indexes, please just use IDX."
        );
    }
}
