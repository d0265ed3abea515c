//! A command as the payload of a log entry.
//!
//! ```text
//! semantics u8 | operation u8 | fields
//! ```
//!
//! Lengths and counts are varints, byte strings have their length in front, signed numbers are zigzag varints. A
//! [`Call`] is stored as the words of a client, and so are some others, which the table parses again. The number of an
//! operation is never reused. Decoding accepts any bytes and never panics: they may come from a damaged file.

mod decode;

use bytes::Bytes;

use self::decode::{Words, decode_operation};
use super::{Call, Command, Condition, Deadline, Expiry, Transaction, Watched};
use trilith_store::codec::{Decoder, put_bytes, put_signed, put_varint};
use trilith_store::{Error, ErrorKind, Result};

/// The version of the commands' meaning. Raised when the same bytes get another meaning, and only once every member of
/// a cluster knows the new one.
pub const SEMANTICS: u8 = SEMANTICS_0_3;

/// The semantics from which entries have a memory quota, lists have long ends, and a later deadline leaves the index of
/// deadlines as it is.
pub const METERED_SINCE: u8 = 4;

/// The semantics of release 0.3.0, shared by all of its changes to what an entry does.
pub const SEMANTICS_0_3: u8 = 5;

/// Operations from here on came with semantics 2. The others are written as 1, for programs that know no more.
const SINCE_2: u8 = operation::WORDS;

/// The numbers of the operations, as they are in logs.
mod operation {
    pub(super) const GET: u8 = 1;
    pub(super) const SET: u8 = 2;
    pub(super) const SET_NX: u8 = 3;
    pub(super) const GET_SET: u8 = 4;
    pub(super) const GET_DEL: u8 = 5;
    pub(super) const GET_EX: u8 = 6;
    pub(super) const APPEND: u8 = 7;
    pub(super) const STR_LEN: u8 = 8;
    pub(super) const INCR_BY: u8 = 9;
    pub(super) const M_GET: u8 = 10;
    pub(super) const M_SET: u8 = 11;
    pub(super) const DEL: u8 = 12;
    pub(super) const EXISTS: u8 = 13;
    pub(super) const TYPE: u8 = 14;
    pub(super) const EXPIRE: u8 = 15;
    pub(super) const PERSIST: u8 = 16;
    pub(super) const TTL: u8 = 17;
    pub(super) const CLEAR: u8 = 18;
    pub(super) const SCAN: u8 = 19;
    pub(super) const KEYS: u8 = 20;
    pub(super) const DB_SIZE: u8 = 21;
    pub(super) const EXPLAIN: u8 = 22;
    pub(super) const WORDS: u8 = 23;
    pub(super) const WATCH: u8 = 24;
    pub(super) const EXEC: u8 = 25;
    pub(super) const EXPLAIN_FIELDS: u8 = 26;
    pub(super) const IN: u8 = 27;
    pub(super) const CLEAR_DATABASE: u8 = 28;
    pub(super) const PUBLISH: u8 = 29;
    pub(super) const SWAP_DATABASES: u8 = 30;
}

impl Command {
    /// Appends the command as it is in a log entry.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.push(1);
        self.encode_operation(out);
        let explains = usize::from(matches!(self, Self::Explain { .. }));
        if out[start + 1 + explains] >= SINCE_2 {
            out[start] = self.semantics();
        }
    }

    /// The oldest semantics, from 2 on, of programs that know the command.
    #[inline]
    pub fn semantics(&self) -> u8 {
        match self {
            Self::Publish { .. } | Self::SwapDatabases(_) | Self::SetIf(_) => 4,
            // Without `black_box`, Rust 1.95 miscompiles this recursion: it returns at least 3 for every command.
            Self::In { command, .. } => std::hint::black_box(command.semantics()).max(3),
            Self::ClearDatabase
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
                let least = 2 + u8::from(watched.any(|watched| watched.database != 0));
                commands.map(Self::semantics).fold(least, u8::max)
            }
            _ => 2,
        }
    }

    fn encode_operation(&self, out: &mut Vec<u8>) {
        match self {
            Self::Get(key) => put_words(out, operation::GET, &[key]),
            Self::Set(set) => {
                put_words(out, operation::SET, &[&set.key, &set.value]);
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
                put_words(out, operation::GET_EX, &[key]);
                put_expiry(out, *expiry);
            }
            Self::IncrBy { key, by } => {
                put_words(out, operation::INCR_BY, &[key]);
                put_signed(out, *by);
            }
            Self::MGet(keys) => put_list(out, operation::M_GET, keys),
            Self::MSet(pairs) => put_list(out, operation::M_SET, pairs),
            Self::Del(keys) => put_list(out, operation::DEL, keys),
            Self::Exists(keys) => put_list(out, operation::EXISTS, keys),
            Self::Expire(expire) => {
                put_words(out, operation::EXPIRE, &[&expire.key]);
                let condition = expire.condition;
                out.push(
                    u8::from(condition.absent)
                        | u8::from(condition.present) << 1
                        | u8::from(condition.later) << 2
                        | u8::from(condition.earlier) << 3,
                );
                put_deadline(out, expire.deadline);
            }
            Self::Clear => out.push(operation::CLEAR),
            Self::ClearDatabase => out.push(operation::CLEAR_DATABASE),
            Self::SwapDatabases([one, other]) => {
                out.extend([operation::SWAP_DATABASES, *one, *other])
            }
            Self::Publish {
                published,
                receivers,
            } => {
                let words = [&published.channel, &published.message];
                put_words(out, operation::PUBLISH, &words);
                out.push(published.is_shard.into());
                put_varint(out, (*receivers).into());
            }
            Self::In { database, command } => {
                out.extend([operation::IN, *database]);
                command.encode_operation(out);
            }
            Self::Scan(scan) => {
                out.push(operation::SCAN);
                put_varint(out, scan.cursor);
                put_varint(out, scan.count);
                put_optional(out, scan.pattern.as_ref());
                put_optional(out, scan.of_type.as_ref());
            }
            Self::Keys(pattern) => put_words(out, operation::KEYS, &[pattern]),
            Self::DbSize => out.push(operation::DB_SIZE),
            Self::Explain { command, as_fields } => {
                out.push(match as_fields {
                    true => operation::EXPLAIN_FIELDS,
                    false => operation::EXPLAIN,
                });
                command.encode_operation(out);
            }
            Self::Call(call) => put_call(out, call),
            Self::Watch(keys) => put_list(out, operation::WATCH, keys),
            Self::Exec(transaction) => put_transaction(out, transaction),
            Self::Rename { .. }
            | Self::Copy { .. }
            | Self::Restore(_)
            | Self::SetIf(_)
            | Self::RandomKey
            | Self::Script(_)
            | Self::ScanRange(_) => put_list(out, operation::WORDS, &self.words()),
        }
    }

    /// The command in `bytes`, which must have nothing else.
    ///
    /// # Errors
    /// `Corrupt`, or `Newer` if a later version wrote them.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let all = Bytes::copy_from_slice(bytes);
        Self::decode_shared(&all, &all)
    }

    /// The same, with keys and values that share the memory of `all`, in which `bytes` lie.
    pub(super) fn decode_shared(all: &Bytes, bytes: &[u8]) -> Result<Self> {
        const DOING: &str = "reading a command";
        let Some((&semantics, rest)) = bytes.split_first() else {
            return Err(Error::corrupt(DOING, "empty payload"));
        };
        if semantics > SEMANTICS {
            return Err(Error::new(
                ErrorKind::Newer,
                DOING,
                format!(
                    "needs command semantics {semantics}, but this version supports up to {SEMANTICS}"
                ),
            ));
        }
        let mut decoder = Words {
            left: Decoder::new(rest),
            all,
        };
        match decode_operation(&mut decoder, 0) {
            Some(command) if semantics != 0 && decoder.is_empty() => Ok(command),
            _ => Err(Error::corrupt(DOING, "malformed payload")),
        }
    }
}

/// The database and, for most commands, the first key of an encoded command. A cheap guess, for a prefetch.
#[inline]
pub(super) fn likely_key(encoded: &[u8]) -> Option<(u8, &[u8])> {
    let (database, operation, fields) = match *encoded {
        [_, operation::IN, database, operation, ref fields @ ..] => (database, operation, fields),
        [_, operation, ref fields @ ..] => (0, operation, fields),
        _ => return None,
    };
    let mut fields = Decoder::new(fields);
    if matches!(
        operation,
        operation::WORDS | operation::DEL | operation::M_SET
    ) {
        fields.varint()?;
    }
    if operation == operation::WORDS {
        fields.bytes()?;
    }
    Some((database, fields.bytes()?))
}

fn put_words(out: &mut Vec<u8>, operation: u8, words: &[&Bytes]) {
    let len: usize = words.iter().map(|word| word.len() + 10).sum();
    out.reserve(len + 24);
    out.push(operation);
    for word in words {
        put_bytes(out, word);
    }
}

fn put_list(out: &mut Vec<u8>, operation: u8, words: &[Bytes]) {
    out.push(operation);
    put_varint(out, words.len() as u64);
    for word in words {
        put_bytes(out, word);
    }
}

/// As [`put_list`] of the command's words.
fn put_call(out: &mut Vec<u8>, call: &Call) {
    let arguments = call.arguments();
    let len: usize = arguments.iter().map(|word| word.len() + 10).sum();
    out.reserve(len + 32);
    out.push(operation::WORDS);
    put_varint(out, arguments.len() as u64 + 1);
    put_bytes(out, call.name().as_bytes());
    for word in arguments {
        put_bytes(out, word);
    }
}

fn put_transaction(out: &mut Vec<u8>, transaction: &Transaction) {
    out.push(operation::EXEC);
    put_varint(out, transaction.watched().len() as u64);
    for Watched {
        database,
        key,
        seen,
    } in transaction.watched()
    {
        put_bytes(out, key);
        out.push(database << 1 | u8::from(seen.is_some()));
        if let Some(seen) = seen {
            put_bytes(out, seen);
        }
    }
    put_varint(out, transaction.commands().len() as u64);
    for command in transaction.commands() {
        command.encode_operation(out);
    }
}

fn put_optional(out: &mut Vec<u8>, word: Option<&Bytes>) {
    match word {
        None => out.push(0),
        Some(word) => {
            out.push(1);
            put_bytes(out, word);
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

    use super::super::testing::{LINES, parse};
    use super::*;

    #[test]
    fn every_command_decodes_to_itself() {
        for line in LINES {
            let command = parse(line).unwrap();
            let mut bytes = Vec::new();
            command.encode(&mut bytes);
            assert_eq!(Command::decode(&bytes).unwrap(), command, "{line}");
        }
    }

    #[test]
    fn a_command_that_older_programs_know_says_so() {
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
            let mut bytes = Vec::new();
            parse(line).unwrap().encode(&mut bytes);
            assert_eq!(bytes[0], semantics, "{line}");
        }
    }

    #[test]
    fn operations_that_are_no_longer_written_are_still_read() {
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
    fn a_plain_set_costs_six_bytes_beyond_its_words() {
        let mut bytes = Vec::new();
        parse("SET key value").unwrap().encode(&mut bytes);
        assert_eq!(bytes.len(), "key".len() + "value".len() + 6);
    }

    #[test]
    fn bytes_cut_anywhere_or_followed_by_more_are_no_command() {
        for line in LINES {
            let mut bytes = Vec::new();
            parse(line).unwrap().encode(&mut bytes);
            for len in 0..bytes.len() {
                assert!(
                    Command::decode(&bytes[..len]).is_err(),
                    "{line} cut at {len}"
                );
            }
            bytes.push(0);
            assert!(Command::decode(&bytes).is_err(), "{line} with a byte more");
        }
    }

    #[test]
    fn newer_semantics_are_told_from_damage() {
        let error = Command::decode(&[SEMANTICS + 1, operation::DB_SIZE]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Newer);
        let error = Command::decode(&[SEMANTICS, 255]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt);
    }

    #[test]
    fn nested_explains_are_refused_before_they_nest() {
        let mut bytes = vec![operation::EXPLAIN; 1_000_000];
        bytes[0] = SEMANTICS;
        assert!(Command::decode(&bytes).is_err());
    }

    proptest! {
        #[test]
        fn any_bytes_decode_or_fail_and_what_decodes_encodes_again(
            mut bytes in proptest::collection::vec(any::<u8>(), 0..64),
            operation in 0u8..31,
        ) {
            if bytes.len() > 1 {
                bytes[0] = SEMANTICS;
                bytes[1] = operation;
            }
            if let Ok(command) = Command::decode(&bytes) {
                let mut again = Vec::new();
                command.encode(&mut again);
                prop_assert_eq!(Command::decode(&again).unwrap(), command);
            }
        }
    }
}
