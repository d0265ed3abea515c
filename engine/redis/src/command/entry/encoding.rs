//! Encodes a command as the payload of a log entry.
//!
//! ```text
//! semantics u8 | opcode u8 | fields
//! ```
//!
//! Lengths and counts are varints, byte strings are length-prefixed, and signed numbers are zigzag varints. A [`Call`] is
//! stored as the client's raw arguments, as are some other commands, which the command table parses again. Opcodes are
//! never reused. Decoding accepts arbitrary bytes without panicking, because they may come from a corrupt file.

mod decode;

use bytes::Bytes;

use crate::command::{Call, Command, Condition, Deadline, Expiry, Transaction};
use decode::{ArgDecoder, decode_body};
use trilith_store::codec::{Decoder, put_bytes, put_signed, put_varint};
use trilith_store::{Error, ErrorKind, Result};

/// The current semantics version of commands. Incremented when the same bytes get a different meaning; a cluster uses the
/// new version only once every member supports it.
pub const SEMANTICS: u8 = SEMANTICS_0_3;

/// The first semantics version in which entries have a memory quota, a list's header holds a larger head and tail, and
/// extending a deadline leaves the deadline index unchanged.
pub const METERED_SINCE: u8 = 4;

/// The semantics version of release 0.3.0, shared by all of its changes to how entries are applied.
pub const SEMANTICS_0_3: u8 = 5;

/// The first opcode added in semantics 2. Lower opcodes are written with semantics 1, so that older releases can read them.
const FIRST_V2_OPCODE: u8 = opcode::ARGV;

/// The opcodes as stored in logs.
mod opcode {
    pub(crate) const GET: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const SET_NX: u8 = 3;
    pub(crate) const GET_SET: u8 = 4;
    pub(crate) const GET_DEL: u8 = 5;
    pub(crate) const GET_EX: u8 = 6;
    pub(crate) const APPEND: u8 = 7;
    pub(crate) const STR_LEN: u8 = 8;
    pub(crate) const INCR_BY: u8 = 9;
    pub(crate) const M_GET: u8 = 10;
    pub(crate) const M_SET: u8 = 11;
    pub(crate) const DEL: u8 = 12;
    pub(crate) const EXISTS: u8 = 13;
    pub(crate) const TYPE: u8 = 14;
    pub(crate) const EXPIRE: u8 = 15;
    pub(crate) const PERSIST: u8 = 16;
    pub(crate) const TTL: u8 = 17;
    pub(crate) const FLUSH_ALL: u8 = 18;
    pub(crate) const SCAN: u8 = 19;
    pub(crate) const KEYS: u8 = 20;
    pub(crate) const DB_SIZE: u8 = 21;
    pub(crate) const EXPLAIN: u8 = 22;
    pub(crate) const ARGV: u8 = 23;
    pub(crate) const WATCH: u8 = 24;
    pub(crate) const EXEC: u8 = 25;
    pub(crate) const EXPLAIN_FIELDS: u8 = 26;
    pub(crate) const IN_DATABASE: u8 = 27;
    pub(crate) const FLUSH_DB: u8 = 28;
    pub(crate) const PUBLISH: u8 = 29;
    pub(crate) const SWAP_DATABASES: u8 = 30;
}

impl Command {
    /// Appends the command's log encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.push(1);
        self.encode_body(out);
        let explain_offset = usize::from(matches!(self, Self::Explain { .. }));
        if out[start + 1 + explain_offset] >= FIRST_V2_OPCODE {
            out[start] = self.semantics();
        }
    }

    /// Returns the oldest semantics version that supports the command, at least 2.
    #[inline]
    pub fn semantics(&self) -> u8 {
        match self {
            Self::Publish { .. } | Self::SwapDatabases(_) | Self::SetIf(_) => 4,
            // Without `black_box`, Rust 1.95 miscompiles this recursion: it returns at least 3 for every command.
            Self::InDatabase { command, .. } => std::hint::black_box(command.semantics()).max(3),
            Self::FlushDb
            | Self::Copy {
                database: Some(1..),
                ..
            } => 3,
            Self::Restore(restore) => restore.semantics(),
            Self::Call(call) => call.semantics(),
            Self::Explain { command, .. } => command.semantics(),
            Self::Exec(transaction) => {
                let commands = transaction.commands().iter();
                let mut watched = transaction.watched().iter();
                let min_semantics = 2 + u8::from(watched.any(|watched| watched.database != 0));
                commands.map(Self::semantics).fold(min_semantics, u8::max)
            }
            _ => 2,
        }
    }

    fn encode_body(&self, out: &mut Vec<u8>) {
        match self {
            Self::Get(key) => put_args(out, opcode::GET, &[key]),
            Self::Set(set) => {
                put_args(out, opcode::SET, &[&set.key, &set.value]);
                // One byte for a plain SET: every default is 0.
                let condition = match set.condition {
                    Condition::Always => 0,
                    Condition::Absent => 1,
                    Condition::Present => 2,
                };
                out.push(condition | u8::from(set.get) << 2);
                put_expiry(out, set.expiry);
            }
            Self::GetEx { key, expiry } => {
                put_args(out, opcode::GET_EX, &[key]);
                put_expiry(out, *expiry);
            }
            Self::IncrBy { key, by } => {
                put_args(out, opcode::INCR_BY, &[key]);
                put_signed(out, *by);
            }
            Self::MGet(keys) => put_list(out, opcode::M_GET, keys),
            Self::MSet(pairs) => put_list(out, opcode::M_SET, pairs),
            Self::Del(keys) => put_list(out, opcode::DEL, keys),
            Self::Exists(keys) => put_list(out, opcode::EXISTS, keys),
            Self::Expire(expire) => {
                put_args(out, opcode::EXPIRE, &[&expire.key]);
                let condition = expire.condition;
                out.push(
                    u8::from(condition.if_no_ttl)
                        | u8::from(condition.if_has_ttl) << 1
                        | u8::from(condition.if_later) << 2
                        | u8::from(condition.if_earlier) << 3,
                );
                put_deadline(out, expire.deadline);
            }
            Self::FlushAll => out.push(opcode::FLUSH_ALL),
            Self::FlushDb => out.push(opcode::FLUSH_DB),
            Self::SwapDatabases([a, b]) => out.extend([opcode::SWAP_DATABASES, *a, *b]),
            Self::Publish {
                published,
                receivers,
            } => {
                let args = [&published.channel, &published.message];
                put_args(out, opcode::PUBLISH, &args);
                out.push(published.is_shard.into());
                put_varint(out, (*receivers).into());
            }
            Self::InDatabase { database, command } => {
                out.extend([opcode::IN_DATABASE, *database]);
                command.encode_body(out);
            }
            Self::Scan(scan) => {
                out.push(opcode::SCAN);
                put_varint(out, scan.cursor);
                put_varint(out, scan.count);
                put_optional(out, scan.pattern.as_ref());
                put_optional(out, scan.type_name.as_ref());
            }
            Self::Keys(pattern) => put_args(out, opcode::KEYS, &[pattern]),
            Self::DbSize => out.push(opcode::DB_SIZE),
            Self::Explain { command, as_fields } => {
                out.push(match as_fields {
                    true => opcode::EXPLAIN_FIELDS,
                    false => opcode::EXPLAIN,
                });
                command.encode_body(out);
            }
            Self::Call(call) => put_call(out, call),
            Self::Watch(keys) => put_list(out, opcode::WATCH, keys),
            Self::Exec(transaction) => put_transaction(out, transaction),
            Self::Rename { .. }
            | Self::Copy { .. }
            | Self::Restore(_)
            | Self::SetIf(_)
            | Self::RandomKey
            | Self::Script(_)
            | Self::ScanRange(_) => put_list(out, opcode::ARGV, &self.to_args()),
        }
    }

    /// Decodes a command from `bytes`, which must have no trailing data.
    ///
    /// # Errors
    /// `Corrupt`, or `Newer` if a later version wrote the bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let buffer = Bytes::copy_from_slice(bytes);
        Self::decode_shared(&buffer, &buffer)
    }

    /// Like [`Self::decode`], but keys and values share the memory of `buffer`, of which `bytes` is a subslice.
    pub(crate) fn decode_shared(buffer: &Bytes, bytes: &[u8]) -> Result<Self> {
        const CONTEXT: &str = "reading a command";
        let Some((&semantics, rest)) = bytes.split_first() else {
            return Err(Error::corrupt(CONTEXT, "empty payload"));
        };
        if semantics > SEMANTICS {
            return Err(Error::new(
                ErrorKind::Newer,
                CONTEXT,
                format!(
                    "needs command semantics {semantics}, but this version supports up to {SEMANTICS}"
                ),
            ));
        }
        let mut decoder = ArgDecoder {
            decoder: Decoder::new(rest),
            buffer,
        };
        match decode_body(&mut decoder, 0) {
            Some(command) if semantics != 0 && decoder.is_empty() => Ok(command),
            _ => Err(Error::corrupt(CONTEXT, "malformed payload")),
        }
    }
}

/// Returns the database and, for most commands, the first key of an encoded command. A cheap heuristic for prefetching.
#[inline]
pub(crate) fn likely_key(encoded: &[u8]) -> Option<(u8, &[u8])> {
    let (database, opcode, fields) = match *encoded {
        [_, opcode::IN_DATABASE, database, opcode, ref fields @ ..] => (database, opcode, fields),
        [_, opcode, ref fields @ ..] => (0, opcode, fields),
        _ => return None,
    };
    let mut fields = Decoder::new(fields);
    if matches!(opcode, opcode::ARGV | opcode::DEL | opcode::M_SET) {
        fields.varint()?;
    }
    if opcode == opcode::ARGV {
        fields.bytes()?;
    }
    Some((database, fields.bytes()?))
}

fn put_args(out: &mut Vec<u8>, opcode: u8, args: &[&Bytes]) {
    let len: usize = args.iter().map(|arg| arg.len() + 10).sum();
    out.reserve(len + 24);
    out.push(opcode);
    for arg in args {
        put_bytes(out, arg);
    }
}

fn put_list(out: &mut Vec<u8>, opcode: u8, args: &[Bytes]) {
    out.push(opcode);
    put_varint(out, args.len() as u64);
    for arg in args {
        put_bytes(out, arg);
    }
}

/// Encodes a call as [`put_list`] would encode its name and arguments.
fn put_call(out: &mut Vec<u8>, call: &Call) {
    let arguments = call.arguments();
    let len: usize = arguments.iter().map(|arg| arg.len() + 10).sum();
    out.reserve(len + 32);
    out.push(opcode::ARGV);
    put_varint(out, arguments.len() as u64 + 1);
    put_bytes(out, call.name().as_bytes());
    for arg in arguments {
        put_bytes(out, arg);
    }
}

fn put_transaction(out: &mut Vec<u8>, transaction: &Transaction) {
    out.push(opcode::EXEC);
    put_varint(out, transaction.watched().len() as u64);
    for watched in transaction.watched() {
        put_bytes(out, &watched.key);
        out.push(watched.database << 1 | u8::from(watched.fingerprint.is_some()));
        if let Some(seen) = &watched.fingerprint {
            put_bytes(out, seen);
        }
    }
    put_varint(out, transaction.commands().len() as u64);
    for command in transaction.commands() {
        command.encode_body(out);
    }
}

fn put_optional(out: &mut Vec<u8>, arg: Option<&Bytes>) {
    match arg {
        None => out.push(0),
        Some(arg) => {
            out.push(1);
            put_bytes(out, arg);
        }
    }
}

fn put_expiry(out: &mut Vec<u8>, expiry: Expiry) {
    match expiry {
        Expiry::Clear => out.push(0),
        Expiry::Keep => out.push(1),
        Expiry::Set(deadline) => put_deadline(out, deadline),
    }
}

fn put_deadline(out: &mut Vec<u8>, deadline: Deadline) {
    let (kind, ms) = match deadline {
        Deadline::In(ms) => (2, ms),
        Deadline::At(ms) => (3, ms),
    };
    out.push(kind);
    put_signed(out, ms);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::command::testing::{SAMPLE_COMMANDS, encoded, parse};

    #[test]
    fn every_command_round_trips() {
        for line in SAMPLE_COMMANDS {
            let command = parse(line).unwrap();
            let bytes = encoded(&command);
            assert_eq!(Command::decode(&bytes).unwrap(), command, "{line}");
        }
    }

    #[test]
    fn a_command_is_encoded_with_the_oldest_semantics_that_supports_it() {
        for (line, semantics) in [
            ("SET k v", 1),
            ("EXPLAIN GET k", 1),
            ("GETRANGE k 0 1", 2),
            ("EXPLAIN GETRANGE k 0 1", 2),
            ("BITOP OR one a b", 2),
            ("BITOP ONE or a b", 4),
            ("SET k v IFEQ w", 4),
            ("ZRANK k withscore", 3),
            ("ZRANK k a WITHSCORE", 4),
            ("ZUNIONSTORE k 2 aggregate count", 3),
            ("ZUNIONSTORE k 1 a AGGREGATE COUNT", 4),
        ] {
            assert_eq!(encoded(&parse(line).unwrap())[0], semantics, "{line}");
        }
    }

    #[test]
    fn legacy_opcodes_are_still_decoded() {
        for (bytes, line) in [
            (&b"\x01\x03\x01k\x01v"[..], "SETNX k v"),
            (b"\x01\x04\x01k\x01v", "GETSET k v"),
            (b"\x01\x05\x01k", "GETDEL k"),
            (b"\x01\x07\x01k\x01v", "APPEND k v"),
            (b"\x01\x08\x01k", "STRLEN k"),
            (b"\x01\x0e\x01k", "TYPE k"),
            (b"\x01\x10\x01k", "PERSIST k"),
            (b"\x01\x11\x01k\x00", "TTL k"),
            (b"\x01\x11\x01k\x01", "PTTL k"),
            (b"\x01\x11\x01k\x02", "EXPIRETIME k"),
            (b"\x01\x11\x01k\x03", "PEXPIRETIME k"),
            (b"\x02\x17\x03\x06MSETNX\x01k\x01v", "MSETNX k v"),
        ] {
            assert_eq!(Command::decode(bytes).unwrap(), parse(line).unwrap());
        }
    }

    #[test]
    fn a_plain_set_has_six_bytes_of_overhead() {
        let bytes = encoded(&parse("SET key value").unwrap());
        assert_eq!(bytes.len(), "key".len() + "value".len() + 6);
    }

    #[test]
    fn truncated_input_and_trailing_bytes_are_rejected() {
        for line in SAMPLE_COMMANDS {
            let mut bytes = encoded(&parse(line).unwrap());
            for len in 0..bytes.len() {
                let decoded = Command::decode(&bytes[..len]);
                assert!(decoded.is_err(), "{line} cut at {len}");
            }
            bytes.push(0);
            let decoded = Command::decode(&bytes);
            assert!(decoded.is_err(), "{line} with a trailing byte");
        }
    }

    #[test]
    fn newer_semantics_are_distinguished_from_corruption() {
        let error = Command::decode(&[SEMANTICS + 1, opcode::DB_SIZE]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Newer);
        let error = Command::decode(&[SEMANTICS, 255]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt);
    }

    #[test]
    fn deeply_nested_explains_are_rejected() {
        let mut bytes = vec![opcode::EXPLAIN; 1_000_000];
        bytes[0] = SEMANTICS;
        assert!(Command::decode(&bytes).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_fail_to_decode_or_round_trip(
            mut bytes in proptest::collection::vec(any::<u8>(), 0..64),
            opcode in 0u8..31,
        ) {
            if bytes.len() > 1 {
                bytes[0] = SEMANTICS;
                bytes[1] = opcode;
            }
            if let Ok(command) = Command::decode(&bytes) {
                prop_assert_eq!(Command::decode(&encoded(&command)).unwrap(), command);
            }
        }
    }
}
