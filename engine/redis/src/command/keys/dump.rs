//! DUMP and RESTORE: values in Redis's serialisation format.

mod payload;
mod restore;

use bytes::Bytes;

use crate::archive::rdb::{
    DumpError, StringEncoder, dump_string, dump_version, may_have_newer_encoding, with_footer,
    with_oldest_version,
};
use crate::collection::{
    Context, Dump, Limits, LiveFields, PagedChunks, Pager, StoredValue, dump_fields,
};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::argv::{integer_arg, static_arg};
use crate::command::{Command, Deadline, Expiry, Reply, State, Stop, Type, Value, parse_integer};
use payload::PayloadSize;
pub(crate) use restore::restore;
use trilith_store::record::MAX_VALUE_BYTES;

const TOO_LARGE: Reply = Reply::error(
    "ERR value exceeds the 512 MiB limit of DUMP and RESTORE; transfer it with `trilith backup` and `trilith import`",
);

/// The arguments of RESTORE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The key.
    pub key: Bytes,
    /// The serialised value from DUMP, with its checksum already verified.
    pub payload: Bytes,
    /// The value's type.
    pub kind: Type,
    /// The deadline of the restored key.
    pub expiry: Expiry,
    /// Whether an existing key may be overwritten.
    pub replace: bool,
    size: PayloadSize,
}

impl Restore {
    /// Returns the oldest semantics version that can store the value.
    pub(crate) fn semantics(&self) -> u8 {
        match self.kind {
            Type::String => 2,
            // A payload that is not fully validated must not be logged as a command, and only semantics 4 can avoid that.
            _ if self.size == PayloadSize::Unchecked || may_have_newer_encoding(&self.payload) => 4,
            _ => 3,
        }
    }

    /// Whether the value is too large for one entry, and must be built incrementally.
    pub(crate) fn is_large(&self, limits: Limits) -> bool {
        match self.size {
            PayloadSize::String(_) => false,
            PayloadSize::Collection(bytes) => bytes > limits.increment_bytes(),
            PayloadSize::LongString(_) | PayloadSize::Unchecked => true,
        }
    }

    /// Returns the decompressed length of a string, or the payload length of a collection.
    pub(crate) fn value_len(&self) -> usize {
        match self.size {
            PayloadSize::String(len) | PayloadSize::LongString(len) => len,
            PayloadSize::Collection(_) | PayloadSize::Unchecked => self.payload.len(),
        }
    }

    /// Appends the arguments in text form.
    pub(crate) fn append_args(&self, out: &mut Vec<Bytes>) {
        let (ttl_ms, is_absolute) = match self.expiry {
            Expiry::Set(Deadline::In(ms)) => (ms, false),
            Expiry::Set(Deadline::At(ms)) => (ms, true),
            Expiry::Clear | Expiry::Keep => (0, false),
        };
        out.extend([self.key.clone(), integer_arg(ttl_ms), self.payload.clone()]);
        out.extend(self.replace.then(|| static_arg("REPLACE")));
        out.extend(is_absolute.then(|| static_arg("ABSTTL")));
    }
}

/// The error for a RESTORE without REPLACE on an existing key.
pub const KEY_EXISTS: Reply = Reply::error("BUSYKEY Target key name already exists.");

pub(crate) fn parse_restore(args: &mut Args<'_>) -> Result<Command, Reply> {
    let (key, ttl, raw_payload) = (args.take(), args.take(), args.take());
    let (mut replace, mut is_absolute) = (false, false);
    let (mut has_idle, mut has_frequency) = (false, false);
    while let Some(arg) = args.next() {
        let name = arg.to_ascii_lowercase();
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
    let (kind, size) = payload::check(&raw_payload).map_err(restore_error)?;
    let payload = match kind {
        Type::String => with_oldest_version(raw_payload),
        _ => raw_payload,
    };
    Ok(Command::Restore(Box::new(Restore {
        key,
        payload,
        kind,
        expiry,
        replace,
        size,
    })))
}

impl Command {
    /// [`Self::argument_bytes`] before semantics 5, which counted the string of a RESTORE as decompressed.
    pub(crate) fn decompressed_argument_bytes(&self) -> usize {
        let parts = self.split_database().1.parts().iter();
        parts.fold(self.argument_bytes(), |bytes, part| {
            match part.split_database().1 {
                Self::Restore(restore) => bytes - restore.payload.len() + restore.value_len(),
                _ => bytes,
            }
        })
    }
}

fn restore_error(error: DumpError) -> Reply {
    Reply::Error(format!("ERR {error}").into())
}

/// Returns the key of a RESTORE without REPLACE whose options are valid, ignoring its TTL and payload. If the key exists,
/// BUSYKEY takes precedence over errors in those two.
pub fn restore_target_key(args: &[Bytes]) -> Option<Bytes> {
    let mut args = args.to_vec();
    let [_, key, ttl, value, options @ ..] = &mut args[..] else {
        return None;
    };
    if options.iter().any(|arg| is_keyword(arg, "replace")) {
        return None;
    }
    let key = key.clone();
    *ttl = Bytes::from_static(b"0");
    *value = dump_string(b"").into();
    let parsed = parse_restore(&mut Args::new("restore", &mut args[1..]));
    parsed.is_ok().then_some(key)
}

pub(crate) fn dump(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let Some(value) = state.get(&key)? else {
        return Ok(Reply::Null);
    };
    if let Some(fields) = state.live_part_of(&key, &value)? {
        return dump_live_fields(&fields, state);
    }
    let Value {
        bytes,
        kind,
        is_large,
        ..
    } = value;
    if kind == Type::String && !is_large {
        return Ok(Reply::Bulk(dump_string(&bytes).into()));
    }
    let context = Context {
        namespace: state.namespace(&key),
        ..Context::default()
    };
    let mut dump = Dump::open(kind, context, StoredValue { bytes, is_large })?;
    if dump.bytes() > MAX_VALUE_BYTES as u64 {
        return Ok(TOO_LARGE);
    }
    if kind == Type::String {
        state.raise_limit_for_value(dump.bytes());
    }
    let chunks = PagedChunks(state);
    if is_large {
        dump.prefetch(&chunks)?;
    }
    let (mut out, mut strings) = (vec![dump.value_type()], StringEncoder::new(true));
    dump.put_header(&mut out);
    while dump.put_page(&chunks, &mut strings, &mut out)? {}
    let version = dump_version(dump.value_type());
    Ok(Reply::Bulk(with_footer(out, version).into()))
}

fn dump_live_fields(hash: &LiveFields, state: &State<'_>) -> Result<Reply, Stop> {
    let (mut fields, mut pager) = (Vec::new(), Pager::default());
    while let page = hash.page_with_deadlines(state, &mut pager, true)?
        && !page.is_empty()
    {
        fields.extend(page);
    }
    let out = dump_fields(&fields, &mut StringEncoder::new(true));
    if out.len() > MAX_VALUE_BYTES {
        return Ok(TOO_LARGE);
    }
    let version = dump_version(out[0]);
    Ok(Reply::Bulk(with_footer(out, version).into()))
}

#[cfg(test)]
mod tests;
