//! Arguments and replies that the commands on several types of collections share.

use std::ops::Range;

use bytes::Bytes;

use super::args::{Args, is};
use super::{Reply, pattern};
use crate::collection::{Collection, End, Picks};

/// The error for a count that is negative, or no number.
pub(super) const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";
/// The error of SORT for an element that is no number.
pub(super) const NOT_A_SCORE: Reply =
    Reply::error("ERR One or more scores can't be converted into double");
/// What an open collection takes in memory, for commands that keep one for each of their keys.
pub(super) const HANDLE_BYTES: usize = 256;

pub(super) const ONLY_HSCAN: Reply = Reply::error("ERR NOVALUES option can only be used in HSCAN");
/// The error for a number of keys that is not positive.
pub(super) const NO_KEYS: &str = "ERR numkeys should be greater than 0";

/// The reply with a count, a length or an index.
pub(super) fn count(number: u64) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

/// The items of a reply with these elements.
pub(super) fn bulks(elements: Vec<Bytes>) -> Vec<Reply> {
    elements.into_iter().map(Reply::Bulk).collect()
}

/// Reads the arguments of a command that has a key only.
pub(super) fn read_key<'a>(args: &mut Args<'a>) -> Result<&'a Bytes, Reply> {
    Ok(args.word())
}

/// Reads a key and one element.
pub(super) fn read_one<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, &'a Bytes), Reply> {
    Ok((args.word(), args.word()))
}

/// Reads three words, of which the first is a key.
pub(super) fn read_three<'a>(args: &mut Args<'a>) -> Result<[&'a Bytes; 3], Reply> {
    Ok([args.word(), args.word(), args.word()])
}

/// Reads a key and all words after it.
pub(super) fn read_many<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, &'a [Bytes]), Reply> {
    Ok((args.word(), args.words()))
}

/// Reads a number whose sign chooses between two meanings, so that it must have a negation.
fn read_signed(args: &mut Args<'_>) -> Result<i64, Reply> {
    match args.integer()? {
        i64::MIN => Err(Reply::error(
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
        )),
        number => Ok(number),
    }
}

/// Reads one of two keywords, of which the first names the front.
pub(super) fn read_end(args: &mut Args<'_>, [front, back]: [&str; 2]) -> Result<End, Reply> {
    match args.word() {
        word if is(word, front) => Ok(End::Front),
        word if is(word, back) => Ok(End::Back),
        _ => Err(Reply::SYNTAX),
    }
}

/// The position of an index among `len` elements. A negative one counts from the end; `None` if it is before the first.
pub(super) fn position(index: i64, len: u64) -> Option<u64> {
    u64::try_from(index).ok().or(len.checked_add_signed(index))
}

/// The positions from index `start` to `stop`, both included, that exist among `len` elements.
pub(super) fn index_range(start: i64, stop: i64, len: u64) -> Range<u64> {
    let end = position(stop, len).map_or(0, |last| len.min(last + 1));
    position(start, len).unwrap_or(0).min(end)..end
}

/// The arguments of LMPOP and ZMPOP.
pub(super) struct MultiPop<'a> {
    pub(super) keys: &'a [Bytes],
    pub(super) end: End,
    pub(super) count: u64,
}

impl<'a> MultiPop<'a> {
    /// Reads from `numkeys` on. `ends` are as for [`read_end`].
    pub(super) fn read(args: &mut Args<'a>, ends: [&str; 2]) -> Result<Self, Reply> {
        let keys = args.at_least(1, NO_KEYS)?.try_into().unwrap_or(usize::MAX);
        let keys = args.next_words(keys).ok_or(Reply::SYNTAX)?;
        let end = read_end(args, ends)?;
        let count = match args.next_word() {
            None => 1,
            Some(word) if is(word, "count") && args.len() > 0 => {
                args.at_least(1, "ERR count should be greater than 0")?
            }
            Some(_) => return Err(Reply::SYNTAX),
        };
        args.end()?;
        Ok(Self { keys, end, count })
    }
}

/// The count of HRANDFIELD, SRANDMEMBER or ZRANDMEMBER, and the option after it.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    count: u64,
    pub(super) picks: Picks,
    pub(super) with_values: bool,
}

impl Sample {
    /// The collection's size does not bound a reply with repetitions, so these limits do.
    const REPEATING_MAX: u64 = 1 << 20;
    const REPEATING_BYTES_MAX: u64 = 512 << 20;

    /// Reads the words after the key; `None` if there are none. `option` is the keyword that asks for values too.
    pub(super) fn read(args: &mut Args<'_>, option: Option<&str>) -> Result<Option<Self>, Reply> {
        match (args.len(), option) {
            (0, _) => return Ok(None),
            (2.., None) => return Err(Reply::SYNTAX),
            _ => {}
        }
        let count = read_signed(args)?;
        let with_values = match (args.words(), option) {
            ([], _) => false,
            ([word], Some(option)) if is(word, option) => true,
            _ => return Err(Reply::SYNTAX),
        };
        if with_values && count.abs() > i64::MAX / 2 {
            return Err(Reply::error("ERR value is out of range"));
        }
        let picks = if count < 0 {
            Picks::Repeating
        } else {
            Picks::Distinct
        };
        Ok(Some(Self {
            count: count.unsigned_abs(),
            picks,
            with_values,
        }))
    }

    /// The number of elements to pick from a collection.
    pub(super) fn count(self, from: &impl Collection) -> Result<usize, Reply> {
        self.count_among(from.len(), from.bytes())
    }

    /// The same for `len` elements of this size together.
    pub(super) fn count_among(self, len: u64, bytes: u64) -> Result<usize, Reply> {
        if matches!(self.picks, Picks::Distinct) || len == 0 {
            return Ok(self.count.min(len).try_into().unwrap_or(usize::MAX));
        }
        let bytes = self.count.saturating_mul(bytes / len);
        if self.count > Self::REPEATING_MAX || bytes > Self::REPEATING_BYTES_MAX {
            return Err(Reply::error(
                "ERR value is out of range, a negative count is limited to 1048576 elements and 512 MiB",
            ));
        }
        Ok(self.count as usize)
    }
}

/// The arguments of HSCAN, SSCAN and ZSCAN.
pub(super) struct Scan<'a> {
    pub(super) key: &'a Bytes,
    pub(super) cursor: u64,
    /// Redis reports wrong options only if the key exists and has the right type.
    options: Result<ScanOptions<'a>, Reply>,
}

#[derive(Clone, Copy)]
struct ScanOptions<'a> {
    pattern: Option<&'a Bytes>,
    count: usize,
    with_values: bool,
}

/// Reads `key cursor [MATCH pattern] [COUNT count] [NOVALUES]`.
pub(super) fn read_scan<'a>(args: &mut Args<'a>) -> Result<Scan<'a>, Reply> {
    Ok(Scan {
        key: args.word(),
        cursor: parse_cursor(args.word()).ok_or(Reply::error("ERR invalid cursor"))?,
        options: read_scan_options(args),
    })
}

/// As C's `strtoul`, which Redis uses: nothing is 0, and a negative number wraps around.
fn parse_cursor(word: &[u8]) -> Option<u64> {
    if word.is_empty() {
        return Some(0);
    }
    let number: i128 = str::from_utf8(word).ok()?.parse().ok()?;
    (number.unsigned_abs() <= u64::MAX.into()).then_some(number as u64)
}

fn read_scan_options<'a>(args: &mut Args<'a>) -> Result<ScanOptions<'a>, Reply> {
    let mut options = ScanOptions {
        pattern: None,
        count: 10,
        with_values: true,
    };
    while let Some(word) = args.next_word() {
        match word {
            word if is(word, "novalues") && args.command() == "hscan" => {
                options.with_values = false
            }
            word if is(word, "novalues") => return Err(ONLY_HSCAN),
            _ if args.len() == 0 => return Err(Reply::SYNTAX),
            word if is(word, "match") => {
                options.pattern = args.next_word().filter(|pattern| *pattern != "*")
            }
            word if is(word, "count") => match args.integer()? {
                ..=0 => return Err(Reply::SYNTAX),
                count => options.count = count.try_into().unwrap_or(usize::MAX),
            },
            _ => return Err(Reply::SYNTAX),
        }
    }
    Ok(options)
}

impl Scan<'_> {
    /// About how many elements of a collection to look at. Fails if the options are wrong.
    pub(super) fn count(&self, of: &impl Collection) -> Result<usize, Reply> {
        match &self.options {
            Ok(options) => Ok(options.count),
            Err(_) if of.is_empty() => Ok(1),
            Err(reply) => Err(reply.clone()),
        }
    }

    /// The reply with the next cursor and those elements that match, each with its value if the type has one.
    pub(super) fn reply(
        self,
        cursor: u64,
        found: impl Iterator<Item = (Bytes, Option<Bytes>)>,
    ) -> Reply {
        let with_values = self
            .options
            .as_ref()
            .is_ok_and(|options| options.with_values);
        let wanted = self.options.ok().and_then(|options| options.pattern);
        let items = found
            .filter(|(name, _)| wanted.is_none_or(|wanted| pattern::matches(wanted, name)))
            .flat_map(|(name, value)| std::iter::once(name).chain(value.filter(|_| with_values)))
            .map(Reply::Bulk);
        Reply::Array(vec![
            Reply::text(cursor.to_string()),
            Reply::Array(items.collect()),
        ])
    }
}

/// Runs lines on packed collections and again on large ones. Each has its expected reply, then ` | ` and its events
/// if it has any.
/// How sets or sorted sets are combined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Union,
    Intersection,
    Difference,
}

/// About how many bytes it takes to read the first `scanned` of some sets, and to look their members up in the others.
/// `sizes` has the number of members and the bytes of each set.
pub(super) fn bytes_to_combine(mut sizes: impl Iterator<Item = (u64, u64)>, scanned: usize) -> u64 {
    const BYTES_PER_LOOKUP: u64 = 64;
    let (members, bytes) = sizes
        .by_ref()
        .take(scanned)
        .fold((0, 0), |sum, size| (sum.0 + size.0, sum.1 + size.1));
    let searched: u64 = sizes
        .map(|(_, bytes)| bytes.min(members * BYTES_PER_LOOKUP))
        .sum();
    bytes.max(members * 32) + searched
}

#[cfg(test)]
pub(super) fn assert_replies(lines: &[(&str, &str)]) {
    use crate::collection::Limits;

    let large = Limits {
        packed_bytes: 0,
        node_bytes: 64,
    };
    for limits in [Limits::default(), large] {
        let mut store = super::testing::Store::at(1_000_000).with_limits(limits);
        for (line, expected) in lines {
            let wrong_type = super::testing::show(&Reply::WRONG_TYPE);
            let reply = store.run(line).replace(&wrong_type, "-WRONGTYPE");
            let events = if reply.starts_with('-') {
                String::new()
            } else {
                store.events()
            };
            let expected = expected.split_once(" | ").unwrap_or((expected, ""));
            assert_eq!((&*reply, &*events), expected, "{line}, {limits:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_count_from_either_end_and_are_clamped() {
        assert_eq!(index_range(1, -2, 5), 1..4);
        assert_eq!(index_range(i64::MIN, i64::MAX, 5), 0..5);
        for (start, stop, len) in [(3, 2, 5), (5, 9, 5), (0, -6, 5), (0, -1, 0)] {
            assert_eq!(index_range(start, stop, len).count(), 0);
        }
    }
}
