//! The payloads of a range's log entries.
//!
//! ```text
//! payload   2 · command                               a command that saves no collection
//!           3 · expired*                              keys of database 0 to be removed
//!           4 · bounds · command                      any command
//!           5 · database u8 · expired*                keys of another database to be removed
//!           6 · sweep*                                nodes to be removed
//!           7 · effects                               a range's part of what ran on an overlay
//!           8 · read set bytes · effects              those of scripts, if what they have read is unchanged
//!           9 · quota · command                       any command, under semantics 4
//!           11                                         a step back of the range's clock; it removes nothing
//!           12 · receipts bytes · payload             any other, with the forwarded requests that it carries out
//!           13 · node bytes varint · database u8 · key   a step of pruning a key
//!           14 · step                                 a step of building a value
//!           15 · node bytes varint · database u8 · expired*   hashes with expired fields
//!           16 · database u8 · expired*               keys to evict; deadline 0: any
//!           17 · quota · command                      as 9, under semantics 5
//!           18 · command                              as 2, under semantics 5
//!           20 · author u64 · payload                 a command, with the connection that sent it
//! step      database u8 · id varint · owner varint · steps so far varint · (node varint · (0 | 1 · value bytes))*
//! expired   deadline varint · key bytes
//! bounds    KiB per entry varint · packed bytes varint · node bytes varint
//! quota     KiB of memory varint · packed bytes varint · node bytes varint
//! sweep     database u8 · id varint · next node varint (0: none) · count varint · node varint*
//! ```

mod upkeep;

use std::borrow::Cow;

use bytes::Bytes;

pub use self::upkeep::{
    build_step_payload, evict_payload, expire_fields_payload, expire_payload, prune_payload,
    sweep_payload,
};
use super::keyspace::DATABASES;
use super::step_back::STEP_BACK;
use super::{BuildStep, Stamp, author};
use super::{Command, METERED_SINCE, Reply, SEMANTICS, SEMANTICS_0_3};
use crate::collection::Limits;
use trilith_store::codec::{Decoder, put_bytes, put_varint};
use trilith_store::{Error, Result};

const COMMAND: u8 = 2;
pub(super) const EXPIRE: u8 = 3;
const BOUNDED_COMMAND: u8 = 4;
pub(super) const EXPIRE_IN: u8 = 5;
const SWEEP: u8 = 6;
pub(super) const EFFECTS: u8 = 7;
const CONDITIONAL: u8 = 8;
const METERED_COMMAND: u8 = 9;
const PRUNE: u8 = 13;
const BUILD_STEP: u8 = 14;
pub(super) const EXPIRE_FIELDS: u8 = 15;
const EVICT: u8 = 16;
const METERED_COMMAND_0_3: u8 = 17;
const COMMAND_0_3: u8 = 18;

/// How much a command may take, and in what shape it writes. An entry states them, so that all replicas decide alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub quota: Quota,
    pub limits: Limits,
    /// The version of the commands' effects that every replica knows.
    pub semantics: u8,
}

/// The limit of a command, a transaction or a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quota {
    /// Bytes of memory for all that it reads, computes and writes. Beyond them it has no effect at all.
    Memory(u64),
    /// Bytes of the collections that it saves; nothing else is limited. For entries from before semantics 4.
    Saved(usize),
}

impl Quota {
    /// The reply to what exceeds it.
    #[cold]
    pub(crate) fn refusal(self) -> Reply {
        let text = match self {
            Self::Memory(bytes) => format!(
                "{OVER_QUOTA} {} KiB of memory; nothing was written; split it into smaller requests \
                 or raise maxmemory on every node",
                bytes >> 10
            ),
            Self::Saved(bytes) => format!(
                "ERR command would write more than {} KiB at once; nothing was written; split it into smaller \
                 commands or raise maxmemory",
                bytes >> 10
            ),
        };
        Reply::Error(text.into())
    }
}

const OVER_QUOTA: &str = "ERR request needs more than";

impl Reply {
    /// Whether a request has had no effect because it exceeded its [`Quota::Memory`].
    #[inline]
    pub fn is_over_quota(&self) -> bool {
        matches!(self, Self::Error(text) if text.starts_with(OVER_QUOTA))
    }
}

impl Bounds {
    /// A quota with the default sizes of collections, under the newest semantics that has such a quota.
    pub fn of(quota: Quota) -> Self {
        Self {
            quota,
            limits: Limits::default(),
            semantics: match quota {
                Quota::Memory(_) => SEMANTICS,
                Quota::Saved(_) => METERED_SINCE - 1,
            },
        }
    }
}

impl Default for Bounds {
    /// Those of entries that state none.
    fn default() -> Self {
        Self::of(Quota::Saved(256 << 10))
    }
}

/// Some nodes of a collection that is garbage.
#[derive(Debug, PartialEq, Eq)]
pub struct Sweep {
    pub database: u8,
    pub collection: u64,
    pub nodes: Vec<u64>,
    /// The first node after these, if there is one.
    pub next_node: Option<u64>,
}

/// See the module.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Payload<'a> {
    Command {
        command: Cow<'a, Command>,
        bounds: Bounds,
        /// Whether the entry states a quota. Otherwise `bounds` has the default one.
        has_quota: bool,
    },
    /// A database, and deadlines with their keys.
    Expire(u8, Vec<(u64, &'a [u8])>),
    ExpireFields {
        node_bytes: usize,
        database: u8,
        keys: Vec<(u64, &'a [u8])>,
    },
    Evict {
        database: u8,
        keys: Vec<(u64, &'a [u8])>,
    },
    Sweep(Vec<Sweep>),
    Prune {
        node_bytes: usize,
        database: u8,
        key: &'a [u8],
    },
    BuildStep(BuildStep),
    /// A read set, and effects.
    Effects(&'a [u8], &'a [u8]),
}

impl<'a> Payload<'a> {
    /// Words share the memory of `payload`.
    pub(super) fn decode(payload: &'a Bytes) -> Result<Self> {
        Self::decode_known(payload, None)
    }

    /// The same for a payload whose command may be known.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn decode_known(payload: &'a Bytes, parsed: Option<&'a Command>) -> Result<Self> {
        let mut from = Decoder::new(author::split(payload).1);
        let kind = from.u8().ok_or_else(malformed)?;
        let Some(bounds) = read_bounds(kind, &mut from) else {
            return Self::read_other(kind, payload, from).ok_or_else(malformed);
        };
        let decode = || Command::decode_shared(payload, from.rest());
        debug_assert!(parsed.is_none_or(|parsed| decode().is_ok_and(|logged| logged == *parsed)));
        let command = match parsed {
            Some(parsed) => Cow::Borrowed(parsed),
            None => Cow::Owned(decode()?),
        };
        Ok(Self::Command {
            command,
            bounds,
            has_quota: !matches!(kind, COMMAND | COMMAND_0_3),
        })
    }

    fn read_other(kind: u8, payload: &Bytes, mut from: Decoder<'a>) -> Option<Self> {
        let expired = |from: &mut Decoder<'a>| Some((from.varint()?, from.bytes()?));
        Some(match kind {
            EXPIRE => Self::Expire(0, read_all(from, expired)?),
            EXPIRE_IN => Self::Expire(read_database(&mut from)?, read_all(from, expired)?),
            EXPIRE_FIELDS => Self::ExpireFields {
                node_bytes: from.varint()?.min(1 << 20) as usize,
                database: read_database(&mut from)?,
                keys: read_all(from, expired)?,
            },
            EVICT => Self::Evict {
                database: read_database(&mut from)?,
                keys: read_all(from, expired)?,
            },
            SWEEP => Self::Sweep(read_all(from, read_sweep)?),
            PRUNE => Self::Prune {
                node_bytes: from.varint()?.min(1 << 20) as usize,
                database: read_database(&mut from)?,
                key: from.rest(),
            },
            BUILD_STEP => Self::BuildStep(read_build_step(payload, from)?),
            STEP_BACK if from.is_empty() => Self::Sweep(Vec::new()),
            EFFECTS => Self::Effects(&[], from.rest()),
            CONDITIONAL => Self::Effects(from.bytes()?, from.rest()),
            _ => return None,
        })
    }
}

#[cold]
pub(super) fn malformed() -> Error {
    Error::corrupt("applying a log entry", "malformed payload")
}

fn read_all<'a, T>(
    mut from: Decoder<'a>,
    one: impl Fn(&mut Decoder<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    std::iter::from_fn(|| (!from.is_empty()).then(|| one(&mut from))).collect()
}

pub(super) fn read_database(from: &mut Decoder<'_>) -> Option<u8> {
    from.u8().filter(|&database| database < DATABASES)
}

/// The bounds of a payload that holds a command. `None` for any other kind, and for malformed bounds.
#[inline]
fn read_bounds(kind: u8, from: &mut Decoder<'_>) -> Option<Bounds> {
    let semantics = match kind {
        COMMAND | BOUNDED_COMMAND => METERED_SINCE - 1,
        METERED_COMMAND => METERED_SINCE,
        COMMAND_0_3 | METERED_COMMAND_0_3 => SEMANTICS_0_3,
        _ => return None,
    };
    if let COMMAND | COMMAND_0_3 = kind {
        return Some(Bounds {
            semantics,
            ..Bounds::default()
        });
    }
    let bytes = from.varint()?.checked_mul(1 << 10)?;
    let quota = match kind {
        BOUNDED_COMMAND => Quota::Saved(bytes.try_into().ok()?),
        _ => Quota::Memory(bytes),
    };
    let mut size = || usize::try_from(from.varint()?).ok();
    Some(Bounds {
        quota,
        limits: Limits {
            packed_bytes: size()?,
            node_bytes: size()?,
        },
        semantics,
    })
}

fn read_sweep(from: &mut Decoder<'_>) -> Option<Sweep> {
    Some(Sweep {
        database: read_database(from)?,
        collection: from.varint()?,
        next_node: Some(from.varint()?).filter(|&node| node != 0),
        nodes: (0..from.varint()?)
            .map(|_| from.varint())
            .collect::<Option<_>>()?,
    })
}

fn read_build_step<'a>(payload: &Bytes, mut from: Decoder<'a>) -> Option<BuildStep> {
    let node = |from: &mut Decoder<'a>| match (from.varint()?, from.u8()?) {
        (number, 0) => Some((number, None)),
        (number, 1) => Some((number, Some(payload.slice_ref(from.bytes()?)))),
        _ => None,
    };
    Some(BuildStep {
        database: read_database(&mut from)?,
        id: from.varint()?,
        stamp: Stamp {
            owner: from.varint()?,
            steps: from.varint()?,
        },
        nodes: read_all(from, node)?,
    })
}

/// The command in a payload as it is encoded, if it has one.
#[inline]
pub(super) fn encoded_command(payload: &[u8]) -> Option<&[u8]> {
    let mut from = Decoder::new(author::split(payload).1);
    read_bounds(from.u8()?, &mut from)?;
    Some(from.rest())
}

/// The command in a payload, if it has one.
pub fn command_in(payload: &Bytes) -> Option<Command> {
    match Payload::decode(payload) {
        Ok(Payload::Command { command, .. }) => Some(command.into_owned()),
        _ => None,
    }
}

/// The payload of the log entry that runs a command, within small bounds.
pub fn command_payload(command: &Command) -> Bytes {
    bounded_payload(command, (command.semantics() > 2).then(Bounds::default))
}

/// The same with bounds, which are left out where the command has no use for them. `None` in a cluster with members
/// that know no collections.
#[inline]
pub fn bounded_payload(command: &Command, bounds: Option<Bounds>) -> Bytes {
    let mut payload = Vec::with_capacity(192);
    put_payload(&mut payload, command, bounds);
    payload.into()
}

/// Appends such a payload to a buffer.
#[inline]
pub fn put_payload(payload: &mut Vec<u8>, command: &Command, bounds: Option<Bounds>) {
    let is_0_3 = bounds.is_some_and(|bounds| bounds.semantics >= SEMANTICS_0_3);
    match bounds.filter(|bounds| command.needs_bounds(bounds.quota)) {
        None if is_0_3 => payload.push(COMMAND_0_3),
        None => payload.push(COMMAND),
        Some(Bounds { quota, limits, .. }) => {
            let (kind, bytes) = match quota {
                Quota::Memory(bytes) if is_0_3 => (METERED_COMMAND_0_3, bytes),
                Quota::Memory(bytes) => (METERED_COMMAND, bytes),
                Quota::Saved(bytes) => (BOUNDED_COMMAND, bytes as u64),
            };
            payload.push(kind);
            put_varint(payload, bytes >> 10);
            put_varint(payload, limits.packed_bytes as u64);
            put_varint(payload, limits.node_bytes as u64);
        }
    }
    command.encode(payload);
}

/// Makes a payload of effects depend on a read set.
pub fn conditional_payload(read_set: &[u8], effects: Option<&[u8]>) -> Bytes {
    let mut payload = vec![CONDITIONAL];
    put_bytes(&mut payload, read_set);
    payload.extend_from_slice(
        effects
            .and_then(|effects| effects.strip_prefix(&[EFFECTS]))
            .unwrap_or_default(),
    );
    payload.into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::effects;
    use super::super::testing::parse;
    use super::*;
    use trilith_store::ranges::Changes;

    #[test]
    fn a_sweep_survives_its_encoding() {
        let sweep = |next_node| Sweep {
            database: 15,
            collection: 300,
            nodes: vec![0, u64::MAX - 1],
            next_node,
        };
        let sweeps = vec![sweep(None), sweep(Some(u64::MAX))];
        assert_eq!(
            Payload::decode(&sweep_payload(&sweeps)).unwrap(),
            Payload::Sweep(sweeps)
        );
    }

    #[test]
    fn an_entry_keeps_the_semantics_that_it_was_logged_under() {
        let under = |semantics| Bounds {
            semantics,
            ..Bounds::of(Quota::Memory(1 << 20))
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
            let payload = bounded_payload(&parse(line).unwrap(), Some(under(logged)));
            assert_eq!(payload[0], kind, "{line}");
            let Ok(Payload::Command { bounds, .. }) = Payload::decode(&payload) else {
                panic!("{line} is not decoded as a command");
            };
            assert_eq!(bounds.semantics, applied, "{line}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(kind in 0_u8..21, rest in prop::collection::vec(0_u8..20, 0..40)) {
            let payload = Bytes::from([&[kind], &rest[..]].concat());
            if let Ok(Payload::Effects(_, bytes)) = Payload::decode(&payload) {
                let _read = effects::read(0, &payload, bytes, &mut Changes::default());
            }
        }
    }
}
