//! LCS: the longest common subsequence of two values.

use bytes::Bytes;

use crate::collection::Type;
use crate::command::parse::args::Args;
use crate::command::{Reply, State, Stop};
use trilith_store::record::MAX_VALUE_BYTES;

/// The output format of LCS.
#[derive(Clone, Copy)]
pub(crate) enum LcsOutput {
    /// The common subsequence.
    Sequence,
    /// LEN: the length of the subsequence.
    Length,
    /// IDX: the positions of the matches in both values.
    Indexes {
        /// MINMATCHLEN: the minimum length of a listed match.
        min_len: u64,
        /// WITHMATCHLEN: also list each match's length.
        with_len: bool,
    },
}

pub(crate) fn parse_lcs(args: &mut Args<'_>) -> Result<([Bytes; 2], LcsOutput), Reply> {
    let keys = [args.take(), args.take()];
    let (mut has_len, mut has_idx, mut with_len, mut min_len) = (false, false, false, 0);
    while let Some(arg) = args.next() {
        match arg.to_ascii_lowercase().as_slice() {
            b"len" => has_len = true,
            b"idx" => has_idx = true,
            b"withmatchlen" => with_len = true,
            b"minmatchlen" => min_len = u64::try_from(args.option_integer()?).unwrap_or(0),
            _ => return Err(Reply::SYNTAX),
        }
    }
    let output = match (has_idx, has_len) {
        (true, true) => {
            return Err(Reply::error(
                "ERR If you want both the length and indexes, please just use IDX.",
            ));
        }
        (true, false) => LcsOutput::Indexes { min_len, with_len },
        (false, true) => LcsOutput::Length,
        (false, false) => LcsOutput::Sequence,
    };
    Ok((keys, output))
}

/// A contiguous match: its start in each value, and its length.
struct Match {
    starts: [usize; 2],
    len: usize,
}

pub(crate) fn lcs(
    (keys, output): ([Bytes; 2], LcsOutput),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let [mut a, mut b] = [Bytes::new(), Bytes::new()];
    for (value, key) in [&mut a, &mut b].into_iter().zip(&keys) {
        match state.get(key)? {
            Some(found) if found.kind == Type::String => {
                *value = state.assemble(state.namespace(key), found)?.bytes
            }
            Some(_) => {
                return Ok(Reply::error(
                    "ERR The specified keys must contain string values",
                ));
            }
            None => {}
        }
    }
    let Some(table) = Table::build(&a, &b, state)? else {
        return Ok(Reply::error(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        ));
    };
    let len = Reply::Int(table.at(a.len(), b.len()).into());
    let (min_len, with_len) = match output {
        LcsOutput::Length => return Ok(len),
        LcsOutput::Sequence => {
            let matches = table.backtrack(&a, &b);
            let bytes = matches.iter().rev().flat_map(|part| {
                let start = part.starts[0];
                &a[start..start + part.len]
            });
            return Ok(Reply::Bulk(bytes.copied().collect::<Vec<_>>().into()));
        }
        LcsOutput::Indexes { min_len, with_len } => (min_len, with_len),
    };
    let matches = table.backtrack(&a, &b);
    let matches = matches.iter().filter(|part| part.len as u64 >= min_len);
    let matches = matches.map(|part| part.reply(with_len)).collect();
    Ok(Reply::Map(vec![
        (Reply::fixed("matches"), Reply::Array(matches)),
        (Reply::fixed("len"), len),
    ]))
}

impl Match {
    fn reply(&self, with_len: bool) -> Reply {
        let number = |number: usize| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
        let index_range = |start: usize| {
            let last = start + self.len - 1;
            Reply::Array(vec![number(start), number(last)])
        };
        let mut items: Vec<_> = self.starts.map(index_range).into();
        items.extend(with_len.then(|| number(self.len)));
        Reply::Array(items)
    }
}

/// The dynamic programming table: the LCS length for each pair of prefixes of the two values.
struct Table {
    lengths: Vec<u32>,
    /// The length of a row. There is a row for each prefix of the first value.
    width: usize,
}

impl Table {
    /// Builds the table. Returns `None` if it would be larger than the maximum value size.
    fn build(a: &[u8], b: &[u8], state: &State<'_>) -> Result<Option<Self>, Stop> {
        let width = b.len() + 1;
        let size = width.saturating_mul(a.len() + 1);
        if size > MAX_VALUE_BYTES / size_of::<u32>() {
            return Ok(None);
        }
        state.reserve(size * size_of::<u32>())?;
        let mut lengths = vec![0; size];
        for (row, byte) in a.iter().enumerate() {
            let (above, base) = lengths[row * width..].split_at_mut(width);
            for (column, other_byte) in b.iter().enumerate() {
                base[column + 1] = if byte == other_byte {
                    above[column] + 1
                } else {
                    above[column + 1].max(base[column])
                };
            }
        }
        Ok(Some(Self { lengths, width }))
    }

    fn at(&self, row: usize, column: usize) -> u32 {
        self.lengths[row * self.width + column]
    }

    /// Backtracks through the table, and returns the matches that make up the subsequence, last first.
    fn backtrack(&self, a: &[u8], b: &[u8]) -> Vec<Match> {
        let mut matches: Vec<Match> = Vec::new();
        let (mut i, mut j) = (a.len(), b.len());
        let mut in_match = false;
        while i > 0 && j > 0 {
            if a[i - 1] == b[j - 1] {
                (i, j) = (i - 1, j - 1);
                match matches.last_mut().filter(|_| in_match) {
                    Some(part) => (part.starts, part.len) = ([i, j], part.len + 1),
                    None => matches.push(Match {
                        starts: [i, j],
                        len: 1,
                    }),
                }
                in_match = true;
            } else {
                // On a tie, shorten the second value, so that the matches are the same as in Redis.
                if self.at(i - 1, j) > self.at(i, j - 1) {
                    i -= 1;
                } else {
                    j -= 1;
                }
                in_match = false;
            }
        }
        matches
    }
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn lcs_supports_every_output_format() {
        let mut store = Store::at(1_000_000);
        store.run("MSET one ohmytext other mynewtext");
        store.assert_replies(&[
            "LCS one other => $mytext",
            "LCS one other LEN => :6",
            "LCS one other IDX => {$matches=[[[:4 :7] [:5 :8]] [[:2 :3] [:0 :1]]] $len=:6}",
            "LCS one other IDX MINMATCHLEN 4 WITHMATCHLEN => \
             {$matches=[[[:4 :7] [:5 :8] :4]] $len=:6}",
            "LCS one none => $",
            "LCS one other IDX LEN => \
             -ERR If you want both the length and indexes, please just use IDX.",
        ]);
    }
}
