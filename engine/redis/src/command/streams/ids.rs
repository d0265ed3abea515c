//! Parses stream IDs in arguments.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::c_string;
use crate::collection::stream::Id;
use crate::command::{Reply, parse_integer};

const INVALID: Reply = Reply::error("ERR Invalid stream ID specified as stream command argument");
const MAX_TEXT_BYTES: usize = 127;

/// The ID argument of XADD.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NewId {
    /// `*`
    Automatic,
    /// `ms-*`
    InMillisecond(u64),
    Exact(Id),
}

impl NewId {
    pub(super) fn parse(arg: &[u8]) -> Result<Self, Reply> {
        if arg == b"*" {
            return Ok(Self::Automatic);
        }
        match c_string(arg).split_once('-') {
            Some((ms, "*")) if arg.len() <= MAX_TEXT_BYTES => {
                parse_component(ms).map(Self::InMillisecond)
            }
            _ => parse_exact(arg).map(Self::Exact),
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

/// Parses `ms-sequence`, or `ms` for `ms-0`.
pub(super) fn parse_exact(arg: &[u8]) -> Result<Id, Reply> {
    parse(arg, 0)
}

pub(super) fn parse_all(args: &[Bytes]) -> Result<Vec<Id>, Reply> {
    args.iter().map(|arg| parse_exact(arg)).collect()
}

/// Parses an ID, `-` or `+`.
pub(super) fn parse_bound(arg: &[u8], default_sequence: u64) -> Result<Id, Reply> {
    match arg {
        b"-" => Ok(Id::MIN),
        b"+" => Ok(Id::MAX),
        _ => parse(arg, default_sequence),
    }
}

/// Parses the start of an interval. A leading `(` makes it exclusive.
pub(super) fn parse_start(arg: &[u8]) -> Result<Id, Reply> {
    let Some(excluded) = arg.strip_prefix(b"(") else {
        return parse_bound(arg, 0);
    };
    let id = parse_exact(excluded)?.successor();
    id.ok_or(Reply::error("ERR invalid start ID for the interval"))
}

fn parse_end(arg: &[u8]) -> Result<Id, Reply> {
    let Some(excluded) = arg.strip_prefix(b"(") else {
        return parse_bound(arg, u64::MAX);
    };
    let id = parse(excluded, u64::MAX)?.predecessor();
    id.ok_or(Reply::error("ERR invalid end ID for the interval"))
}

pub(super) fn parse_interval(low: &[u8], high: &[u8]) -> Result<RangeInclusive<Id>, Reply> {
    Ok(parse_start(low)?..=parse_end(high)?)
}

fn parse(arg: &[u8], default_sequence: u64) -> Result<Id, Reply> {
    if arg.len() > MAX_TEXT_BYTES {
        return Err(INVALID);
    }
    let text = c_string(arg);
    Ok(match text.split_once('-') {
        Some((ms, sequence)) => Id::new(parse_component(ms)?, parse_component(sequence)?),
        None => Id::new(parse_component(&text)?, default_sequence),
    })
}

/// Parses one component of an ID. Redis accepts whatever C's `strtoull` does, except a negative number in canonical form.
fn parse_component(text: &str) -> Result<u64, Reply> {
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
