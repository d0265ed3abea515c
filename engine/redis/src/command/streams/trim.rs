//! XTRIM, and XADD's trimming options.

use std::ops::Range;

use bytes::Bytes;

use super::delete::ReferencePolicy;
use super::{check_upgraded, ids, removals};
use crate::archive::rdb::stream::{MAX_BLOCK_ENTRIES, block_len};
use crate::collection::stream::Id;
use crate::collection::{Collection, Stream};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements;
use crate::command::{Reply, State, Stop, parse_integer};

/// The maximum number of entries that `~` removes without a LIMIT.
const DEFAULT_LIMIT: u64 = 100 * MAX_BLOCK_ENTRIES;
/// With ACKED, XADD and `~` examine about this many entries after one that must be kept. Later calls remove the rest.
const MAX_SCATTERED_ENTRIES: u64 = 10_000;

#[derive(Clone, Copy)]
enum Threshold {
    MaxLen(u64),
    MinId(Id),
}

/// The options that trim a stream.
#[derive(Default)]
pub(crate) struct Trim {
    threshold: Option<Threshold>,
    is_approximate: bool,
    /// The LIMIT option; 0 means unlimited.
    limit: Option<u64>,
    references: Option<ReferencePolicy>,
}

impl Trim {
    /// Parses the trimming option that begins with `arg`. Returns false if there is no such option.
    pub(super) fn parse_option(&mut self, arg: &[u8], args: &mut Args<'_>) -> Result<bool, Reply> {
        if self.references.is_none()
            && let Some(references) = ReferencePolicy::parse(arg)
        {
            self.references = Some(references);
            return Ok(true);
        }
        let names = ["maxlen", "minid", "limit"];
        if args.len() == 0 || !names.iter().any(|name| is_keyword(arg, name)) {
            return Ok(false);
        }
        let mut value = args.take_ref();
        if is_keyword(arg, "limit") {
            self.limit = Some(parse_count(value, "ERR The LIMIT argument must be >= 0.")?);
            return Ok(true);
        }
        if self.threshold.is_some() {
            return Err(Reply::error(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        if args.len() > 0 && (value == "~" || value == "=") {
            self.is_approximate = value == "~";
            value = args.take_ref();
        }
        self.threshold = Some(match is_keyword(arg, "maxlen") {
            true => Threshold::MaxLen(parse_count(value, "ERR The MAXLEN argument must be >= 0.")?),
            false => Threshold::MinId(ids::parse_exact(value)?),
        });
        Ok(true)
    }

    /// Rejects incompatible options.
    pub(super) fn check(&self) -> Result<(), Reply> {
        match self.limit {
            Some(1..) if self.threshold.is_none() => Err(Reply::error(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            )),
            Some(_) if !self.is_approximate => Err(Reply::error(
                "ERR syntax error, LIMIT cannot be used without the special ~ option",
            )),
            _ => Ok(()),
        }
    }

    /// Trims a stream after XADD has appended `fields`, and returns the number of removed entries.
    pub(super) fn after_append(
        &self,
        stream: &mut Stream,
        fields: &[Bytes],
        state: &State<'_>,
    ) -> Result<u64, Stop> {
        let runs = self.select(stream, Some(fields), state)?;
        let references = self.references.unwrap_or_default();
        Ok(removals::trim_in_place(stream, &runs, references, state)?)
    }

    /// The entries to remove, as ascending rank ranges.
    fn select(
        &self,
        stream: &Stream,
        appended: Option<&[Bytes]>,
        state: &State<'_>,
    ) -> Result<Vec<Range<u64>>, Stop> {
        if self.references.is_some() {
            check_upgraded(stream, "KEEPREF, DELREF or ACKED")?;
        }
        let (mut count, end) = match self.threshold {
            Some(Threshold::MaxLen(len)) => (stream.len().saturating_sub(len), stream.len()),
            Some(Threshold::MinId(id)) if id > stream.first_id() => {
                let end = stream.ranks(state, id..=Id::MAX)?.start;
                (end, end)
            }
            _ => (0, 0),
        };
        if self.is_approximate && count > 0 {
            // Redis trims whole listpacks. Trilith stores none, so their length is estimated from the size of one entry.
            let block_len = match appended {
                _ if stream.is_legacy() => MAX_BLOCK_ENTRIES,
                Some(fields) => block_len(fields),
                None => stream
                    .range(state, count - 1..count)?
                    .pop()
                    .map_or(1, |last| block_len(&last.fields)),
            };
            count = self.approximate(stream, count, block_len);
        }
        if count == 0 || self.references != Some(ReferencePolicy::Acknowledged) {
            return Ok(Vec::from_iter((count > 0).then_some(0..count)));
        }
        let budget = match self.is_approximate || appended.is_some() {
            true => MAX_SCATTERED_ENTRIES,
            false => u64::MAX,
        };
        Ok(stream.unreferenced(state, end, count, budget)?)
    }

    /// How many of `excess` entries `~` removes. With DELREF and ACKED, only the limit is rounded to whole blocks.
    fn approximate(&self, stream: &Stream, excess: u64, block_len: u64) -> u64 {
        // Blocks count from the first entry ever added, so an exact trim leaves their boundaries in place.
        let added = stream.counters().entries_added.unsigned_abs();
        let removed = added.saturating_sub(stream.len());
        let whole_blocks = |count: u64| match count < stream.len() {
            true => count.saturating_sub((removed + count) % block_len),
            false => count,
        };
        let limit = match self.limit.unwrap_or(DEFAULT_LIMIT) {
            0 => u64::MAX,
            limit => limit,
        };
        match self.references.unwrap_or_default() {
            ReferencePolicy::Keep => whole_blocks(excess.min(limit)),
            _ => excess.min(whole_blocks(limit)),
        }
    }
}

fn parse_count(arg: &[u8], if_negative: &'static str) -> Result<u64, Reply> {
    let number = parse_integer(arg).ok_or(Reply::NOT_AN_INTEGER)?;
    u64::try_from(number).map_err(|_| Reply::error(if_negative))
}

pub(crate) fn parse_xtrim<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, Trim), Reply> {
    let (key, mut trim) = (args.take_ref(), Trim::default());
    while let Some(arg) = args.next_ref() {
        if !trim.parse_option(arg, args)? {
            return Err(Reply::SYNTAX);
        }
    }
    if trim.threshold.is_none() && trim.limit == Some(0) {
        return Err(Reply::error(
            "ERR syntax error, XTRIM must be called with a trimming strategy",
        ));
    }
    trim.check()?;
    Ok((key, trim))
}

pub(crate) fn xtrim((key, trim): (&Bytes, Trim), state: &mut State<'_>) -> Result<Reply, Stop> {
    let stream = state.open::<Stream>(key)?;
    let runs = trim.select(&stream, None, state)?;
    let references = trim.references.unwrap_or_default();
    removals::trim((key, stream), runs, references, state).map(elements::count)
}

/// Whether an XTRIM has to examine pending entries. Any other XTRIM just detaches a range, whatever its length.
pub(crate) fn examines_pending(arguments: &[Bytes]) -> bool {
    let options = arguments.iter().skip(1);
    let mut policies = options.filter_map(|arg| ReferencePolicy::parse(arg));
    policies.any(|policy| policy != ReferencePolicy::Keep)
}
