//! XTRIM, the same options of XADD, and XDEL.

use bytes::Bytes;

use super::super::args::{Args, is};
use super::super::number::parse_integer;
use super::super::state::Stop;
use super::super::{Reply, State, elements};
use super::{ids, removals};
use crate::collection::stream::Id;
use crate::collection::{Collection, Stream};

/// `~` removes whole blocks of this many entries: the size of Redis's nodes if entries are small.
pub(super) const BLOCK_ENTRIES: u64 = 100;
/// The most entries that `~` removes without a LIMIT.
const DEFAULT_LIMIT: u64 = 100 * BLOCK_ENTRIES;

#[derive(Clone, Copy)]
enum Threshold {
    MaxLen(u64),
    MinId(Id),
}

/// The options that trim a stream.
#[derive(Default)]
pub(in crate::command) struct Trim {
    threshold: Option<Threshold>,
    is_approximate: bool,
    /// 0 is no limit.
    limit: Option<u64>,
}

impl Trim {
    /// Reads the option that begins with `word`. Returns false if there is no such option.
    pub(super) fn read_option(&mut self, word: &[u8], args: &mut Args<'_>) -> Result<bool, Reply> {
        if args.len() == 0
            || !["maxlen", "minid", "limit"]
                .iter()
                .any(|name| is(word, name))
        {
            return Ok(false);
        }
        let mut value = args.word();
        if is(word, "limit") {
            self.limit = Some(count(value, "ERR The LIMIT argument must be >= 0.")?);
            return Ok(true);
        }
        if self.threshold.is_some() {
            return Err(Reply::error(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        if args.len() > 0 && (value == "~" || value == "=") {
            self.is_approximate = value == "~";
            value = args.word();
        }
        self.threshold = Some(match is(word, "maxlen") {
            true => Threshold::MaxLen(count(value, "ERR The MAXLEN argument must be >= 0.")?),
            false => Threshold::MinId(ids::exact(value)?),
        });
        Ok(true)
    }

    /// Refuses options that do not go together.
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

    /// Trims a stream, and returns the number of removed entries.
    pub(super) fn apply(&self, stream: &mut Stream, state: &State<'_>) -> Result<u64, Stop> {
        let mut excess = match self.threshold {
            Some(Threshold::MaxLen(len)) => stream.len().saturating_sub(len),
            Some(Threshold::MinId(id)) if id > stream.first_id() => {
                stream.ranks(state, id..=Id::MAX)?.start
            }
            _ => 0,
        };
        if self.is_approximate {
            if let limit @ 1.. = self.limit.unwrap_or(DEFAULT_LIMIT) {
                excess = excess.min(limit);
            }
            if excess < stream.len() {
                // Blocks count from the first entry ever added, so an exact trim leaves their boundaries in place.
                let added = stream.counters().entries_added.unsigned_abs();
                let end = added.saturating_sub(stream.len()) + excess;
                excess = excess.saturating_sub(end % BLOCK_ENTRIES);
            }
        }
        stream.trim(state, excess)?;
        Ok(excess)
    }
}

fn count(word: &[u8], if_negative: &'static str) -> Result<u64, Reply> {
    let number = parse_integer(word).ok_or(Reply::NOT_AN_INTEGER)?;
    u64::try_from(number).map_err(|_| Reply::error(if_negative))
}

pub(in crate::command) fn read_xtrim<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, Trim), Reply> {
    let (key, mut trim) = (args.word(), Trim::default());
    while let Some(word) = args.next_word() {
        if !trim.read_option(word, args)? {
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

pub(in crate::command) fn xtrim(
    (key, trim): (&Bytes, Trim),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut stream = state.open::<Stream>(key)?;
    let removed = trim.apply(&mut stream, state)?;
    state.save(stream)?;
    Ok(elements::count(removed))
}

pub(in crate::command) fn xdel(
    (key, words): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let stream = state.open::<Stream>(key)?;
    if !stream.exists() {
        return Ok(Reply::Int(0));
    }
    removals::entries((key, stream), ids::all_exact(words)?, state).map(elements::count)
}
