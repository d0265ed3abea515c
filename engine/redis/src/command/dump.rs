//! DUMP and RESTORE: a value in the format that Redis servers exchange.

mod payload;
mod restore;

use bytes::Bytes;

use self::payload::Extent;
pub(super) use self::restore::restore;
use super::args::Args;
use super::number::parse_integer;
use super::state::Stop;
use super::words::{fixed, number};
use super::{Command, Deadline, Expiry, Reply, State, Type, Value};
use crate::archive::rdb::{
    NotRestored, Strings, dump_string, dump_version, may_have_newer_encoding, sealed,
    with_oldest_version,
};
use crate::collection::{
    Context, Dump, Limits, LiveFields, PageByPage, Pager, Stored, dump_fields,
};
use trilith_store::Result;
use trilith_store::record::MAX_VALUE_BYTES;

const TOO_LARGE: Reply = Reply::error(
    "ERR value exceeds the 512 MiB limit of DUMP and RESTORE; transfer it with `trilith backup` and `trilith import`",
);

/// The arguments of RESTORE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The key.
    pub key: Bytes,
    /// The value as DUMP has returned it. Its checksum has been verified.
    pub payload: Bytes,
    /// What kind of value it is.
    pub of: Type,
    /// Its deadline.
    pub expiry: Expiry,
    /// Whether it may replace an existing value.
    pub replace: bool,
    extent: Extent,
}

impl Restore {
    /// The oldest semantics of programs that can hold the value.
    pub(super) fn semantics(&self) -> u8 {
        match self.of {
            Type::String => 2,
            // An unchecked payload must not be logged, and only semantics 4 can avoid that.
            _ if self.extent == Extent::Unchecked || may_have_newer_encoding(&self.payload) => 4,
            _ => 3,
        }
    }

    /// Whether the value is too large for one entry, and is to be built in steps.
    pub(super) fn is_large(&self, limits: Limits) -> bool {
        match self.extent {
            Extent::String(_) => false,
            Extent::Collection(bytes) => bytes > limits.step_bytes(),
            Extent::LongString(_) | Extent::Unchecked => true,
        }
    }

    /// The length of a string once it is decompressed, or of a collection's payload.
    pub(super) fn value_len(&self) -> usize {
        match self.extent {
            Extent::String(len) | Extent::LongString(len) => len,
            Extent::Collection(_) | Extent::Unchecked => self.payload.len(),
        }
    }

    /// Appends the arguments in text form.
    pub(super) fn add_words(&self, out: &mut Vec<Bytes>) {
        let (ttl_ms, is_absolute) = match self.expiry {
            Expiry::Set(Deadline::In(ms)) => (ms, false),
            Expiry::Set(Deadline::At(ms)) => (ms, true),
            Expiry::Clear | Expiry::Keep => (0, false),
        };
        out.extend([self.key.clone(), number(ttl_ms), self.payload.clone()]);
        out.extend(self.replace.then(|| fixed("REPLACE")));
        out.extend(is_absolute.then(|| fixed("ABSTTL")));
    }
}

/// The reply of a RESTORE that may not replace an existing value.
pub const KEY_EXISTS: Reply = Reply::error("BUSYKEY Target key name already exists.");

pub(super) fn parse_restore(args: &mut Args<'_>) -> Result<Command, Reply> {
    let (key, ttl, dumped) = (args.take(), args.take(), args.take());
    let (mut replace, mut is_absolute) = (false, false);
    let (mut has_idle, mut has_frequency) = (false, false);
    while let Some(word) = args.next() {
        let name = word.to_ascii_lowercase();
        match (name.as_slice(), args.len()) {
            (b"replace", _) => replace = true,
            (b"absttl", _) => is_absolute = true,
            // Access times and frequencies are not stored, so neither has any effect.
            (b"idletime", 1..) if !has_frequency => {
                has_idle = true;
                if args.integer()? < 0 {
                    return Err(Reply::error("ERR Invalid IDLETIME value, must be >= 0"));
                }
            }
            (b"freq", 1..) if !has_idle => {
                has_frequency = true;
                if !(0..=255).contains(&args.integer()?) {
                    return Err(Reply::error(
                        "ERR Invalid FREQ value, must be >= 0 and <= 255",
                    ));
                }
            }
            _ => return Err(Reply::SYNTAX),
        }
    }
    let expiry = match parse_integer(&ttl).ok_or(Reply::NOT_AN_INTEGER)? {
        ..0 => return Err(Reply::error("ERR Invalid TTL value, must be >= 0")),
        0 => Expiry::Clear,
        ttl_ms if is_absolute => Expiry::Set(Deadline::At(ttl_ms)),
        ttl_ms => Expiry::Set(Deadline::In(ttl_ms)),
    };
    let (of, extent) = payload::check(&dumped).map_err(not_restored)?;
    let payload = match of {
        Type::String => with_oldest_version(dumped),
        _ => dumped,
    };
    Ok(Command::Restore(Box::new(Restore {
        key,
        payload,
        of,
        expiry,
        replace,
        extent,
    })))
}

impl Command {
    /// [`Self::argument_bytes`] before semantics 5, which counted the string of a RESTORE as decompressed.
    pub(super) fn decompressed_argument_bytes(&self) -> usize {
        let parts = self.unwrapped().1.parts().iter();
        parts.fold(self.argument_bytes(), |bytes, part| {
            match part.unwrapped().1 {
                Self::Restore(restore) => bytes - restore.payload.len() + restore.value_len(),
                _ => bytes,
            }
        })
    }
}

fn not_restored(why: NotRestored) -> Reply {
    Reply::Error(format!("ERR {why}").into())
}

/// The key of a RESTORE with a wrong time to live or value and without REPLACE: if the key exists, that error comes
/// first.
pub fn restored_key(words: &[Bytes]) -> Option<Bytes> {
    let mut words = words.to_vec();
    let [_, key, ttl, value, options @ ..] = &mut words[..] else {
        return None;
    };
    if options
        .iter()
        .any(|word| word.eq_ignore_ascii_case(b"replace"))
    {
        return None;
    }
    let key = key.clone();
    *ttl = Bytes::from_static(b"0");
    *value = dump_string(b"").into();
    parse_restore(&mut Args::new("restore", &mut words[1..]))
        .is_ok()
        .then_some(key)
}

pub(super) fn dump(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let Some(value) = state.get(&key)? else {
        return Ok(Reply::Null);
    };
    if let Some(fields) = state.live_part_of(&key, &value)? {
        return dump_live_fields(&fields, state);
    }
    let Value {
        bytes,
        of,
        is_large,
        ..
    } = value;
    if of == Type::String && !is_large {
        return Ok(Reply::Bulk(dump_string(&bytes).into()));
    }
    let context = Context {
        home: state.home(&key),
        ..Context::default()
    };
    let mut dump = Dump::open(of, context, Stored { bytes, is_large })?;
    if dump.bytes() > MAX_VALUE_BYTES as u64 {
        return Ok(TOO_LARGE);
    }
    if of == Type::String {
        state.allow_value(dump.bytes());
    }
    let nodes = PageByPage(state);
    if is_large {
        dump.prefetch(&nodes)?;
    }
    let (mut out, mut strings) = (vec![dump.value_type()], Strings::new(true));
    dump.put_head(&mut out);
    while dump.put_page(&nodes, &mut strings, &mut out)? {}
    Ok(Reply::Bulk(
        sealed(out, dump_version(dump.value_type())).into(),
    ))
}

fn dump_live_fields(hash: &LiveFields, state: &State<'_>) -> Result<Reply, Stop> {
    let (mut fields, mut pager) = (Vec::new(), Pager::default());
    while let page = hash.page_of_fields(state, &mut pager, true)?
        && !page.is_empty()
    {
        fields.extend(page);
    }
    let out = dump_fields(&fields, &mut Strings::new(true));
    if out.len() > MAX_VALUE_BYTES {
        return Ok(TOO_LARGE);
    }
    let version = dump_version(out[0]);
    Ok(Reply::Bulk(sealed(out, version).into()))
}

#[cfg(test)]
mod tests;
