//! IDs as arguments.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::super::Reply;
use super::super::number::parse_integer;
use super::shown;
use crate::collection::stream::Id;

const INVALID: Reply = Reply::error("ERR Invalid stream ID specified as stream command argument");
const TEXT_BYTES_MAX: usize = 127;

/// The ID that XADD is asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NewId {
    /// `*`
    Automatic,
    /// `ms-*`
    InMillisecond(u64),
    Exact(Id),
}

impl NewId {
    pub(super) fn parse(word: &[u8]) -> Result<Self, Reply> {
        if word == b"*" {
            return Ok(Self::Automatic);
        }
        match shown(word).split_once('-') {
            Some((ms, "*")) if word.len() <= TEXT_BYTES_MAX => part(ms).map(Self::InMillisecond),
            _ => exact(word).map(Self::Exact),
        }
    }

    /// The ID of the entry after `last`.
    pub(super) fn resolve(self, last: Id, now_ms: u64) -> Result<Id, Reply> {
        let lowest = last.successor().ok_or(Reply::error(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ))?;
        match self {
            Self::Automatic => Ok(lowest.max(Id::new(now_ms, 0))),
            Self::InMillisecond(ms) if ms >= lowest.ms => Ok(lowest.max(Id::new(ms, 0))),
            Self::Exact(id) if id >= lowest => Ok(id),
            _ => Err(Reply::error(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item",
            )),
        }
    }
}

/// `ms-sequence`, or `ms` for `ms-0`.
pub(super) fn exact(word: &[u8]) -> Result<Id, Reply> {
    parse(word, 0)
}

pub(super) fn all_exact(words: &[Bytes]) -> Result<Vec<Id>, Reply> {
    words.iter().map(|word| exact(word)).collect()
}

/// An ID, `-` or `+`.
pub(super) fn bound(word: &[u8], default_sequence: u64) -> Result<Id, Reply> {
    match word {
        b"-" => Ok(Id::MIN),
        b"+" => Ok(Id::MAX),
        _ => parse(word, default_sequence),
    }
}

/// The lowest ID of an interval. A `(` excludes the ID after it.
pub(super) fn start(word: &[u8]) -> Result<Id, Reply> {
    let Some(excluded) = word.strip_prefix(b"(") else {
        return bound(word, 0);
    };
    let id = exact(excluded)?.successor();
    id.ok_or(Reply::error("ERR invalid start ID for the interval"))
}

fn end(word: &[u8]) -> Result<Id, Reply> {
    let Some(excluded) = word.strip_prefix(b"(") else {
        return bound(word, u64::MAX);
    };
    let id = parse(excluded, u64::MAX)?.predecessor();
    id.ok_or(Reply::error("ERR invalid end ID for the interval"))
}

pub(super) fn interval(low: &[u8], high: &[u8]) -> Result<RangeInclusive<Id>, Reply> {
    Ok(start(low)?..=end(high)?)
}

fn parse(word: &[u8], default_sequence: u64) -> Result<Id, Reply> {
    if word.len() > TEXT_BYTES_MAX {
        return Err(INVALID);
    }
    let text = shown(word);
    Ok(match text.split_once('-') {
        Some((ms, sequence)) => Id::new(part(ms)?, part(sequence)?),
        None => Id::new(part(&text)?, default_sequence),
    })
}

/// One number of an ID. Redis accepts what C's `strtoull` does, except for a negative number in its exact form.
fn part(text: &str) -> Result<u64, Reply> {
    if let Some(number) = parse_integer(text.as_bytes()) {
        return u64::try_from(number).map_err(|_| INVALID);
    }
    let text = text.trim_start_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']);
    let number = match text.strip_prefix('-') {
        Some(digits) if !digits.starts_with('+') => digits.parse().map(u64::wrapping_neg),
        _ => text.parse(),
    };
    number.map_err(|_| INVALID)
}
