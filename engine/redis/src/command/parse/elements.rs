//! Argument parsers and reply helpers shared by the commands of several collection types.

use std::ops::Range;

use bytes::Bytes;

use super::args::{Args, is_keyword};
use crate::collection::{Collection, End, Sampling};
use crate::command::{Reply, pattern};

/// The error for a count that is negative or not a number.
pub(crate) const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";
/// SORT's error for an element that is not a number.
pub(crate) const NOT_A_SCORE: Reply =
    Reply::error("ERR One or more scores can't be converted into double");
/// The memory used by a collection handle, for commands that keep one open per key.
pub(crate) const HANDLE_BYTES: usize = 256;

pub(crate) const NOVALUES_ONLY_IN_HSCAN: Reply =
    Reply::error("ERR NOVALUES option can only be used in HSCAN");

/// Returns an integer reply for a count, length or index.
pub(crate) fn count(number: u64) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

pub(crate) fn bulks(elements: Vec<Bytes>) -> Vec<Reply> {
    elements.into_iter().map(Reply::Bulk).collect()
}

pub(crate) fn parse_key<'a>(args: &mut Args<'a>) -> Result<&'a Bytes, Reply> {
    Ok(args.take_ref())
}

pub(crate) fn parse_key_element<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, &'a Bytes), Reply> {
    Ok((args.take_ref(), args.take_ref()))
}

pub(crate) fn parse_three_args<'a>(args: &mut Args<'a>) -> Result<[&'a Bytes; 3], Reply> {
    Ok([args.take_ref(), args.take_ref(), args.take_ref()])
}

pub(crate) fn parse_key_elements<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, &'a [Bytes]), Reply> {
    Ok((args.take_ref(), args.rest_ref()))
}

/// Parses `numkeys`, which must be positive, and that many keys. Returns `None` if there are fewer.
pub(crate) fn parse_counted_keys<'a>(args: &mut Args<'a>) -> Result<Option<&'a [Bytes]>, Reply> {
    let count = args.integer_at_least(1, "ERR numkeys should be greater than 0")?;
    Ok(args.next_refs(count.try_into().unwrap_or(usize::MAX)))
}

/// Parses an integer whose sign selects the behaviour. Rejects `i64::MIN`, which cannot be negated.
fn parse_signed(args: &mut Args<'_>) -> Result<i64, Reply> {
    match args.integer()? {
        i64::MIN => Err(Reply::error(
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
        )),
        number => Ok(number),
    }
}

/// Parses the keyword for one end of a collection, such as LEFT or RIGHT.
pub(crate) fn parse_end(args: &mut Args<'_>, [front, back]: [&str; 2]) -> Result<End, Reply> {
    match args.take_ref() {
        arg if is_keyword(arg, front) => Ok(End::Front),
        arg if is_keyword(arg, back) => Ok(End::Back),
        _ => Err(Reply::SYNTAX),
    }
}

/// Resolves an index among `len` elements. Negative indexes count from the end; returns `None` if before the first element.
pub(crate) fn position(index: i64, len: u64) -> Option<u64> {
    u64::try_from(index).ok().or(len.checked_add_signed(index))
}

/// Resolves the inclusive indexes `start` and `stop` to a range, clamped to `len` elements.
pub(crate) fn index_range(start: i64, stop: i64, len: u64) -> Range<u64> {
    let end = position(stop, len).map_or(0, |last| len.min(last + 1));
    position(start, len).unwrap_or(0).min(end)..end
}

/// The arguments of LMPOP and ZMPOP.
pub(crate) struct MultiPop<'a> {
    pub(crate) keys: &'a [Bytes],
    pub(crate) end: End,
    pub(crate) count: u64,
}

impl<'a> MultiPop<'a> {
    /// Parses the arguments from `numkeys` on. `ends` is as for [`parse_end`].
    pub(crate) fn parse(args: &mut Args<'a>, ends: [&str; 2]) -> Result<Self, Reply> {
        let keys = parse_counted_keys(args)?.ok_or(Reply::SYNTAX)?;
        let end = parse_end(args, ends)?;
        let count = match args.next_ref() {
            None => 1,
            Some(arg) if is_keyword(arg, "count") && args.len() > 0 => {
                args.integer_at_least(1, "ERR count should be greater than 0")?
            }
            Some(_) => return Err(Reply::SYNTAX),
        };
        args.end()?;
        Ok(Self { keys, end, count })
    }
}

/// The count argument of HRANDFIELD, SRANDMEMBER or ZRANDMEMBER, and the option that follows it.
#[derive(Clone, Copy)]
pub(crate) struct SampleArgs {
    count: u64,
    pub(crate) sampling: Sampling,
    pub(crate) with_values: bool,
}

impl SampleArgs {
    /// The collection's size does not bound a sample with replacement, so these limits do.
    const MAX_REPEATING_COUNT: u64 = 1 << 20;
    const MAX_REPEATING_BYTES: u64 = 512 << 20;

    /// Parses the arguments after the key, or returns `None` if there are none. `option` is the keyword that requests
    /// values too.
    pub(crate) fn parse(args: &mut Args<'_>, option: Option<&str>) -> Result<Option<Self>, Reply> {
        match (args.len(), option) {
            (0, _) => return Ok(None),
            (2.., None) => return Err(Reply::SYNTAX),
            _ => {}
        }
        let count = parse_signed(args)?;
        let with_values = match (args.rest_ref(), option) {
            ([], _) => false,
            ([arg], Some(option)) if is_keyword(arg, option) => true,
            _ => return Err(Reply::SYNTAX),
        };
        if with_values && count.abs() > i64::MAX / 2 {
            return Err(Reply::error("ERR value is out of range"));
        }
        let sampling = match count {
            ..0 => Sampling::Repeating,
            _ => Sampling::Distinct,
        };
        Ok(Some(Self {
            count: count.unsigned_abs(),
            sampling,
            with_values,
        }))
    }

    /// Returns the number of elements to sample from `collection`.
    pub(crate) fn count(self, collection: &impl Collection) -> Result<usize, Reply> {
        self.sample_size(collection.len(), collection.bytes())
    }

    /// Returns the number of elements to sample from `len` elements with a total size of `bytes`.
    pub(crate) fn sample_size(self, len: u64, bytes: u64) -> Result<usize, Reply> {
        if matches!(self.sampling, Sampling::Distinct) || len == 0 {
            return Ok(self.count.min(len).try_into().unwrap_or(usize::MAX));
        }
        let bytes = self.count.saturating_mul(bytes / len);
        if self.count > Self::MAX_REPEATING_COUNT || bytes > Self::MAX_REPEATING_BYTES {
            return Err(Reply::error(
                "ERR value is out of range, a negative count is limited to 1048576 elements and 512 MiB",
            ));
        }
        Ok(self.count as usize)
    }
}

/// The arguments of HSCAN, SSCAN and ZSCAN.
pub(crate) struct Scan<'a> {
    pub(crate) key: &'a Bytes,
    pub(crate) cursor: u64,
    /// Redis reports invalid options only if the key exists and has the right type.
    options: Result<ScanOptions<'a>, Reply>,
}

#[derive(Clone, Copy)]
struct ScanOptions<'a> {
    pattern: Option<&'a Bytes>,
    count: usize,
    with_values: bool,
}

/// Parses `key cursor [MATCH pattern] [COUNT count] [NOVALUES]`.
pub(crate) fn parse_collection_scan<'a>(args: &mut Args<'a>) -> Result<Scan<'a>, Reply> {
    Ok(Scan {
        key: args.take_ref(),
        cursor: parse_cursor(args.take_ref()).ok_or(Reply::error("ERR invalid cursor"))?,
        options: parse_scan_options(args),
    })
}

/// Parses a cursor like C's `strtoul`, which Redis uses: an empty string is 0, and a negative number wraps around.
fn parse_cursor(arg: &[u8]) -> Option<u64> {
    if arg.is_empty() {
        return Some(0);
    }
    let number: i128 = str::from_utf8(arg).ok()?.parse().ok()?;
    (number.unsigned_abs() <= u64::MAX.into()).then_some(number as u64)
}

fn parse_scan_options<'a>(args: &mut Args<'a>) -> Result<ScanOptions<'a>, Reply> {
    let mut options = ScanOptions {
        pattern: None,
        count: 10,
        with_values: true,
    };
    while let Some(arg) = args.next_ref() {
        match arg {
            arg if is_keyword(arg, "novalues") && args.command() == "hscan" => {
                options.with_values = false
            }
            arg if is_keyword(arg, "novalues") => return Err(NOVALUES_ONLY_IN_HSCAN),
            _ if args.len() == 0 => return Err(Reply::SYNTAX),
            arg if is_keyword(arg, "match") => {
                options.pattern = args.next_ref().filter(|pattern| *pattern != "*")
            }
            arg if is_keyword(arg, "count") => match args.integer()? {
                ..=0 => return Err(Reply::SYNTAX),
                count => options.count = count.try_into().unwrap_or(usize::MAX),
            },
            _ => return Err(Reply::SYNTAX),
        }
    }
    Ok(options)
}

impl Scan<'_> {
    /// Returns the approximate number of elements to examine. Fails if the options are invalid and the collection exists.
    pub(crate) fn count(&self, collection: &impl Collection) -> Result<usize, Reply> {
        match &self.options {
            Ok(options) => Ok(options.count),
            Err(_) if collection.is_empty() => Ok(1),
            Err(reply) => Err(reply.clone()),
        }
    }

    /// Builds the reply from the next cursor and the matching elements, each with its value if the type has values.
    pub(crate) fn reply(
        self,
        cursor: u64,
        found: impl Iterator<Item = (Bytes, Option<Bytes>)>,
    ) -> Reply {
        let options = self.options.ok();
        let with_values = options.is_some_and(|options| options.with_values);
        let glob = options.and_then(|options| options.pattern);
        let items = found
            .filter(|(name, _)| glob.is_none_or(|glob| pattern::matches(glob, name)))
            .flat_map(|(name, value)| std::iter::once(name).chain(value.filter(|_| with_values)))
            .map(Reply::Bulk);
        let cursor = Reply::text(cursor.to_string());
        Reply::Array(vec![cursor, Reply::Array(items.collect())])
    }
}

/// The set operation that combines sets or sorted sets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operator {
    Union,
    Intersection,
    Difference,
}

/// Estimates the bytes read to scan the first `scanned` sets and to look up their members in the remaining sets. `sizes`
/// yields each set's member count and size in bytes.
pub(crate) fn bytes_to_combine(mut sizes: impl Iterator<Item = (u64, u64)>, scanned: usize) -> u64 {
    const BYTES_PER_LOOKUP: u64 = 64;
    let (members, bytes) = sizes
        .by_ref()
        .take(scanned)
        .fold((0, 0), |sum, size| (sum.0 + size.0, sum.1 + size.1));
    let lookup_bytes: u64 = sizes
        .map(|(_, bytes)| bytes.min(members * BYTES_PER_LOOKUP))
        .sum();
    bytes.max(members * 32) + lookup_bytes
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
