//! The payloads of a range's log entries.
//!
//! ```text
//! payload    2 · command                                       a command that saves no collection
//!            3 · expired*                                      expired keys of database 0
//!            4 · params · command                              any command
//!            5 · database u8 · expired*                        expired keys of another database
//!            6 · sweep*                                        garbage chunks to delete
//!            7 · effects                                       one range's effects from an overlay
//!            8 · read set bytes · effects                      effects of scripts, if their read set is unchanged
//!            9 · quota · command                               any command, under semantics 4
//!            11                                                a backward step of the range's clock; removes nothing
//!            12 · receipts bytes · payload                     any other payload, with its forwarded requests
//!            13 · chunk bytes varint · database u8 · key       one increment of pruning a key
//!            14 · increment                                    one increment of building a value
//!            15 · chunk bytes varint · database u8 · expired*  hashes with expired fields
//!            16 · database u8 · expired*                       keys to evict; deadline 0 matches any
//!            17 · quota · command                              as 9, under semantics 5
//!            18 · command                                      as 2, under semantics 5
//!            20 · author u64 · payload                         a command, with the connection that sent it
//! increment  database u8 · id varint · owner varint · increments so far varint · (chunk varint · (0 | 1 · value bytes))*
//! expired    deadline varint · key bytes
//! params     KiB per entry varint · packed bytes varint · chunk bytes varint
//! quota      KiB of memory varint · packed bytes varint · chunk bytes varint
//! sweep      database u8 · id varint · next chunk varint (0: none) · count varint · chunk varint*
//! ```

mod maintenance;

use std::borrow::Cow;

use bytes::Bytes;

use super::author;
use super::clock_step::CLOCK_STEP_BACK;
use crate::collection::Limits;
use crate::command::keyspace::DATABASES;
use crate::command::{
    BuildIncrement, BuildProgress, Command, METERED_SINCE, Reply, SEMANTICS, SEMANTICS_0_3,
};
pub use maintenance::{
    build_increment_payload, evict_payload, expire_fields_payload, expire_payload, prune_payload,
    sweep_payload,
};
use trilith_store::codec::{Decoder, put_bytes, put_varint};
use trilith_store::{Error, Result};

const COMMAND: u8 = 2;
pub(crate) const EXPIRE: u8 = 3;
const COMMAND_WITH_PARAMS: u8 = 4;
pub(crate) const EXPIRE_IN_DATABASE: u8 = 5;
const SWEEP: u8 = 6;
pub(crate) const EFFECTS: u8 = 7;
const CONDITIONAL: u8 = 8;
const METERED_COMMAND: u8 = 9;
const PRUNE: u8 = 13;
const BUILD_INCREMENT: u8 = 14;
pub(crate) const EXPIRE_FIELDS: u8 = 15;
const EVICT: u8 = 16;
const METERED_COMMAND_0_3: u8 = 17;
const COMMAND_0_3: u8 = 18;

/// A command's quota, layout limits and semantics. They are recorded in its entry, so that all replicas decide identically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyParams {
    pub quota: Quota,
    pub limits: Limits,
    /// The semantics version to apply, which every replica supports.
    pub semantics: u8,
}

/// The resource limit of a command, transaction or script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quota {
    /// Bytes of memory for everything that is read, computed and written. A request that exceeds this has no effect.
    Memory(u64),
    /// Bytes of saved collections; nothing else is limited. Used by entries from before semantics 4.
    SavedBytes(usize),
}

impl Quota {
    /// Returns the error reply for a request that exceeds this quota.
    #[cold]
    pub(crate) fn error_reply(self) -> Reply {
        let text = match self {
            Self::Memory(bytes) => format!(
                "{OVER_QUOTA_PREFIX} {} KiB of memory; nothing was written; split it into smaller requests \
                 or raise maxmemory on every node",
                bytes >> 10
            ),
            Self::SavedBytes(bytes) => format!(
                "ERR command would write more than {} KiB at once; nothing was written; split it into smaller \
                 commands or raise maxmemory",
                bytes >> 10
            ),
        };
        Reply::Error(text.into())
    }
}

const OVER_QUOTA_PREFIX: &str = "ERR request needs more than";

impl Reply {
    /// Whether this reply rejects a request for exceeding its [`Quota::Memory`]. Such a request had no effect.
    #[inline]
    pub fn is_over_quota(&self) -> bool {
        matches!(self, Self::Error(text) if text.starts_with(OVER_QUOTA_PREFIX))
    }
}

impl ApplyParams {
    /// Creates parameters with `quota`, the default layout limits, and the newest semantics that supports such a quota.
    pub fn with_quota(quota: Quota) -> Self {
        Self {
            quota,
            limits: Limits::default(),
            semantics: match quota {
                Quota::Memory(_) => SEMANTICS,
                Quota::SavedBytes(_) => METERED_SINCE - 1,
            },
        }
    }
}

impl Default for ApplyParams {
    /// The quota, limits and semantics of entries that do not record any.
    fn default() -> Self {
        Self::with_quota(Quota::SavedBytes(256 << 10))
    }
}

/// Chunks to delete from a large collection that is marked as garbage.
#[derive(Debug, PartialEq, Eq)]
pub struct Sweep {
    pub database: u8,
    pub collection: u64,
    pub chunks: Vec<u64>,
    /// The next chunk to sweep after these, if any.
    pub next_chunk: Option<u64>,
}

/// The decoded payload of a log entry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Payload<'a> {
    Command {
        command: Cow<'a, Command>,
        params: ApplyParams,
        /// Whether the entry records a quota. Otherwise `params` has the default.
        has_quota: bool,
    },
    /// A database, and its expired keys as (deadline, key) pairs.
    Expire(u8, Vec<(u64, &'a [u8])>),
    ExpireFields {
        chunk_bytes: usize,
        database: u8,
        keys: Vec<(u64, &'a [u8])>,
    },
    Evict {
        database: u8,
        keys: Vec<(u64, &'a [u8])>,
    },
    Sweep(Vec<Sweep>),
    Prune {
        chunk_bytes: usize,
        database: u8,
        key: &'a [u8],
    },
    BuildIncrement(BuildIncrement),
    /// An encoded read set (empty if unconditional), and the encoded effects.
    Effects(&'a [u8], &'a [u8]),
}

impl<'a> Payload<'a> {
    /// Decodes a payload. Command arguments share its memory.
    pub(crate) fn decode(payload: &'a Bytes) -> Result<Self> {
        Self::decode_with_parsed(payload, None)
    }

    /// Like [`Self::decode`], but borrows `parsed`, if given, instead of decoding the command.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(crate) fn decode_with_parsed(
        payload: &'a Bytes,
        parsed: Option<&'a Command>,
    ) -> Result<Self> {
        let mut decoder = Decoder::new(author::split(payload).1);
        let kind = decoder.u8().ok_or_else(malformed)?;
        let Some(params) = read_params(kind, &mut decoder) else {
            return Self::decode_non_command(kind, payload, decoder).ok_or_else(malformed);
        };
        let decode = || Command::decode_shared(payload, decoder.rest());
        debug_assert!(parsed.is_none_or(|parsed| decode().is_ok_and(|logged| logged == *parsed)));
        let command = match parsed {
            Some(parsed) => Cow::Borrowed(parsed),
            None => Cow::Owned(decode()?),
        };
        Ok(Self::Command {
            command,
            params,
            has_quota: !matches!(kind, COMMAND | COMMAND_0_3),
        })
    }

    fn decode_non_command(kind: u8, payload: &Bytes, mut decoder: Decoder<'a>) -> Option<Self> {
        let read_expired = |decoder: &mut Decoder<'a>| Some((decoder.varint()?, decoder.bytes()?));
        Some(match kind {
            EXPIRE => Self::Expire(0, read_all(decoder, read_expired)?),
            EXPIRE_IN_DATABASE => Self::Expire(
                read_database(&mut decoder)?,
                read_all(decoder, read_expired)?,
            ),
            EXPIRE_FIELDS => Self::ExpireFields {
                chunk_bytes: decoder.varint()?.min(1 << 20) as usize,
                database: read_database(&mut decoder)?,
                keys: read_all(decoder, read_expired)?,
            },
            EVICT => Self::Evict {
                database: read_database(&mut decoder)?,
                keys: read_all(decoder, read_expired)?,
            },
            SWEEP => Self::Sweep(read_all(decoder, read_sweep)?),
            PRUNE => Self::Prune {
                chunk_bytes: decoder.varint()?.min(1 << 20) as usize,
                database: read_database(&mut decoder)?,
                key: decoder.rest(),
            },
            BUILD_INCREMENT => Self::BuildIncrement(read_build_increment(payload, decoder)?),
            CLOCK_STEP_BACK if decoder.is_empty() => Self::Sweep(Vec::new()),
            EFFECTS => Self::Effects(&[], decoder.rest()),
            CONDITIONAL => Self::Effects(decoder.bytes()?, decoder.rest()),
            _ => return None,
        })
    }
}

#[cold]
pub(crate) fn malformed() -> Error {
    Error::corrupt("applying a log entry", "malformed payload")
}

fn read_all<'a, T>(
    mut decoder: Decoder<'a>,
    read_item: impl Fn(&mut Decoder<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    std::iter::from_fn(|| (!decoder.is_empty()).then(|| read_item(&mut decoder))).collect()
}

pub(crate) fn read_database(decoder: &mut Decoder<'_>) -> Option<u8> {
    decoder.u8().filter(|&database| database < DATABASES)
}

/// Reads the [`ApplyParams`] of a command payload. Returns `None` for any other kind, or if they are malformed.
#[inline]
fn read_params(kind: u8, decoder: &mut Decoder<'_>) -> Option<ApplyParams> {
    let semantics = match kind {
        COMMAND | COMMAND_WITH_PARAMS => METERED_SINCE - 1,
        METERED_COMMAND => METERED_SINCE,
        COMMAND_0_3 | METERED_COMMAND_0_3 => SEMANTICS_0_3,
        _ => return None,
    };
    if let COMMAND | COMMAND_0_3 = kind {
        return Some(ApplyParams {
            semantics,
            ..ApplyParams::default()
        });
    }
    let bytes = decoder.varint()?.checked_mul(1 << 10)?;
    let quota = match kind {
        COMMAND_WITH_PARAMS => Quota::SavedBytes(bytes.try_into().ok()?),
        _ => Quota::Memory(bytes),
    };
    let mut size = || usize::try_from(decoder.varint()?).ok();
    Some(ApplyParams {
        quota,
        limits: Limits {
            packed_bytes: size()?,
            chunk_bytes: size()?,
        },
        semantics,
    })
}

fn read_sweep(decoder: &mut Decoder<'_>) -> Option<Sweep> {
    Some(Sweep {
        database: read_database(decoder)?,
        collection: decoder.varint()?,
        next_chunk: Some(decoder.varint()?).filter(|&chunk| chunk != 0),
        chunks: (0..decoder.varint()?)
            .map(|_| decoder.varint())
            .collect::<Option<_>>()?,
    })
}

fn read_build_increment<'a>(payload: &Bytes, mut decoder: Decoder<'a>) -> Option<BuildIncrement> {
    let read_chunk = |decoder: &mut Decoder<'a>| match (decoder.varint()?, decoder.u8()?) {
        (number, 0) => Some((number, None)),
        (number, 1) => Some((number, Some(payload.slice_ref(decoder.bytes()?)))),
        _ => None,
    };
    Some(BuildIncrement {
        database: read_database(&mut decoder)?,
        id: decoder.varint()?,
        progress: BuildProgress {
            owner: decoder.varint()?,
            increment_count: decoder.varint()?,
        },
        chunks: read_all(decoder, read_chunk)?,
    })
}

/// Returns the still-encoded command in a payload, if it has one.
#[inline]
pub(crate) fn encoded_command(payload: &[u8]) -> Option<&[u8]> {
    let mut decoder = Decoder::new(author::split(payload).1);
    read_params(decoder.u8()?, &mut decoder)?;
    Some(decoder.rest())
}

/// Decodes the command in a payload, if it has one.
pub fn command_in(payload: &Bytes) -> Option<Command> {
    match Payload::decode(payload) {
        Ok(Payload::Command { command, .. }) => Some(command.into_owned()),
        _ => None,
    }
}

/// Encodes a command as an entry payload, with the default [`ApplyParams`], whose quota is small.
pub fn command_payload(command: &Command) -> Bytes {
    payload_with_params(
        command,
        (command.semantics() > 2).then(ApplyParams::default),
    )
}

/// Encodes a command as an entry payload with its [`ApplyParams`], which are omitted if the command does not need them.
/// They are `None` if some cluster members do not support collections.
#[inline]
pub fn payload_with_params(command: &Command, params: Option<ApplyParams>) -> Bytes {
    let mut payload = Vec::with_capacity(192);
    put_payload(&mut payload, command, params);
    payload.into()
}

/// Like [`payload_with_params`], but appends to a buffer.
#[inline]
pub fn put_payload(payload: &mut Vec<u8>, command: &Command, params: Option<ApplyParams>) {
    let has_semantics_0_3 = params.is_some_and(|params| params.semantics >= SEMANTICS_0_3);
    match params.filter(|params| command.needs_params(params.quota)) {
        None if has_semantics_0_3 => payload.push(COMMAND_0_3),
        None => payload.push(COMMAND),
        Some(ApplyParams { quota, limits, .. }) => {
            let (kind, bytes) = match quota {
                Quota::Memory(bytes) if has_semantics_0_3 => (METERED_COMMAND_0_3, bytes),
                Quota::Memory(bytes) => (METERED_COMMAND, bytes),
                Quota::SavedBytes(bytes) => (COMMAND_WITH_PARAMS, bytes as u64),
            };
            payload.push(kind);
            put_varint(payload, bytes >> 10);
            put_varint(payload, limits.packed_bytes as u64);
            put_varint(payload, limits.chunk_bytes as u64);
        }
    }
    command.encode(payload);
}

/// Makes an effects payload conditional on a read set.
pub fn conditional_payload(read_set: &[u8], effects: Option<&[u8]>) -> Bytes {
    let mut payload = vec![CONDITIONAL];
    put_bytes(&mut payload, read_set);
    let effects = effects.and_then(|effects| effects.strip_prefix(&[EFFECTS]));
    payload.extend_from_slice(effects.unwrap_or_default());
    payload.into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::command::entry::effects;
    use crate::command::testing::parse;
    use trilith_store::ranges::Changes;

    #[test]
    fn a_sweep_round_trips() {
        let sweep = |next_chunk| Sweep {
            database: 15,
            collection: 300,
            chunks: vec![0, u64::MAX - 1],
            next_chunk,
        };
        let sweeps = vec![sweep(None), sweep(Some(u64::MAX))];
        let payload = sweep_payload(&sweeps);
        assert_eq!(Payload::decode(&payload).unwrap(), Payload::Sweep(sweeps));
    }

    #[test]
    fn an_entry_keeps_the_semantics_that_it_was_logged_under() {
        let with_semantics = |semantics| ApplyParams {
            semantics,
            ..ApplyParams::with_quota(Quota::Memory(1 << 20))
        };
        for (line, logged, kind, applied) in [
            ("DEL k", METERED_SINCE, COMMAND, METERED_SINCE - 1),
            ("HSET k f v", METERED_SINCE, METERED_COMMAND, METERED_SINCE),
            ("DEL k", SEMANTICS_0_3, COMMAND_0_3, SEMANTICS_0_3),
            (
                "HSET k f v",
                SEMANTICS_0_3,
                METERED_COMMAND_0_3,
                SEMANTICS_0_3,
            ),
        ] {
            let payload = payload_with_params(&parse(line).unwrap(), Some(with_semantics(logged)));
            assert_eq!(payload[0], kind, "{line}");
            let Ok(Payload::Command { params, .. }) = Payload::decode(&payload) else {
                panic!("{line} is not decoded as a command");
            };
            assert_eq!(params.semantics, applied, "{line}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic_the_decoder(kind in 0_u8..21, rest in prop::collection::vec(0_u8..20, 0..40)) {
            let payload = Bytes::from([&[kind], &rest[..]].concat());
            if let Ok(Payload::Effects(_, bytes)) = Payload::decode(&payload) {
                let _read = effects::decode(0, &payload, bytes, &mut Changes::default());
            }
        }
    }
}
