//! DUMP and RESTORE: a value in the format that Redis servers exchange.

use bytes::Bytes;

use super::args::Args;
use super::number::parse_integer;
use super::state::Stop;
use super::words::{fixed, number};
use super::{Command, Deadline, Expiry, Reply, State, Type, Value};
use crate::Result;
use crate::archive::rdb::{NotRestored, dump_value, read_dump};

/// The arguments of RESTORE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The key.
    pub key: Bytes,
    /// Its value, as the store has it.
    pub value: Bytes,
    /// What kind of value it is.
    pub of: Type,
    /// Its deadline.
    pub expiry: Expiry,
    /// Whether it may replace an existing value.
    pub replace: bool,
}

impl Restore {
    /// The oldest semantics of programs that can hold the value.
    pub(super) fn semantics(&self) -> u8 {
        if self.of == Type::String { 2 } else { 3 }
    }

    /// Appends the arguments in text form.
    pub(super) fn add_words(&self, out: &mut Vec<Bytes>) {
        let (ttl_ms, is_absolute) = match self.expiry {
            Expiry::Set(Deadline::In(ms)) => (ms, false),
            Expiry::Set(Deadline::At(ms)) => (ms, true),
            Expiry::Clear | Expiry::Keep => (0, false),
        };
        out.extend([self.key.clone(), number(ttl_ms)]);
        out.push(dump_value(&self.value).into());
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
            // Keys are never evicted, so neither has any effect.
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
    let value = read_dump(&dumped).map_err(not_restored)?.into();
    Ok(Command::Restore(Box::new(Restore {
        key,
        value,
        of: Type::String,
        expiry,
        replace,
    })))
}

fn not_restored(why: NotRestored) -> Reply {
    match why {
        NotRestored::Damaged => Reply::error("ERR DUMP payload version or checksum are wrong"),
        NotRestored::Nonsense => Reply::error("ERR Bad data format"),
        NotRestored::Other(kind) => Reply::Error(
            format!("ERR Bad data format: a value of type {kind}, and only strings are held")
                .into(),
        ),
    }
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
    *value = dump_value(b"").into();
    parse_restore(&mut Args::new("restore", &mut words[1..]))
        .is_ok()
        .then_some(key)
}

pub(super) fn dump(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let value = state.get(&key)?;
    Ok(value.map_or(Reply::Null, |value| {
        Reply::Bulk(dump_value(&value.bytes).into())
    }))
}

pub(super) fn restore(restore: &Restore, state: &mut State<'_>) -> Result<Reply, Stop> {
    if !restore.replace && state.meta(&restore.key)?.is_some() {
        return Ok(KEY_EXISTS);
    }
    let deadline_ms = match restore.expiry {
        Expiry::Set(deadline) => deadline.resolve(state.now_ms()),
        Expiry::Clear | Expiry::Keep => Some(0),
    };
    match deadline_ms {
        Some(deadline_ms) => {
            let value = Value {
                bytes: restore.value.clone(),
                of: restore.of,
                is_large: false,
                deadline_ms,
            };
            state.put(&restore.key, value)?;
        }
        None => state.delete(&restore.key)?,
    }
    Ok(Reply::OK)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Store, words};
    use super::super::{Parsed, apply, table};
    use super::*;
    use crate::archive::rdb::sealed;

    fn run(store: &mut Store, words: &[&[u8]]) -> Reply {
        let mut words: Vec<_> = words
            .iter()
            .map(|word| Bytes::copy_from_slice(word))
            .collect();
        match table::parse(&mut words) {
            Ok(Parsed::Store(command)) => apply(&command, store).unwrap(),
            Ok(other) => panic!("{other:?}"),
            Err(reply) => reply,
        }
    }

    // Dumped by redis-server 7.0.
    const NUMBER: &[u8] = b"\x00\xc0\n\n\x00n\x9f\xf2\x87C\x8a\xfaC";

    #[test]
    fn what_is_dumped_is_restored() {
        let mut store = Store::at(1_000_000);
        store.run("SET n 10");
        let Reply::Bulk(dumped) = run(&mut store, &[b"DUMP", b"n"]) else {
            panic!("no dump");
        };
        assert_eq!(dumped[..3], NUMBER[..3]);
        assert_eq!(
            run(&mut store, &[b"RESTORE", b"m", b"700", &dumped]),
            Reply::OK
        );
        assert_eq!(store.run("GET m"), "$10");
        assert_eq!(store.run("PTTL m"), ":700");
        assert_eq!(
            run(&mut store, &[b"RESTORE", b"m", b"0", &dumped]),
            Reply::error("BUSYKEY Target key name already exists.")
        );
        let again: &[&[u8]] = &[b"RESTORE", b"m", b"0", &dumped, b"REPLACE", b"FREQ", b"7"];
        assert_eq!(run(&mut store, again), Reply::OK);
        assert_eq!(store.run("PTTL m"), ":-1");
        assert_eq!(store.run("DUMP none"), "$-1");
    }

    #[test]
    fn a_key_that_is_there_is_told_before_a_wrong_value() {
        let key = |line: &str| restored_key(&words(line));
        assert_eq!(key("RESTORE k 0 rubbish"), Some(Bytes::from("k")));
        assert_eq!(key("RESTORE k -1 rubbish ABSTTL"), Some(Bytes::from("k")));
        assert_eq!(key("RESTORE k 0 rubbish REPLACE"), None);
        assert_eq!(key("RESTORE k 0 rubbish NOPE"), None);
    }

    #[test]
    fn a_flipped_bit_is_noticed() {
        let mut store = Store::at(1_000_000);
        store.run("SET n word");
        let Reply::Bulk(dumped) = run(&mut store, &[b"DUMP", b"n"]) else {
            panic!("no dump");
        };
        for bit in 0..8 * dumped.len() {
            let mut damaged = dumped.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let reply = run(&mut store, &[b"RESTORE", b"m", b"0", &damaged]);
            assert!(reply.is_error(), "bit {bit}");
        }
    }

    #[test]
    fn what_newer_servers_dump_is_restored() {
        let mut store = Store::at(1_000_000);
        // Redis 8.6 and 8.8, Valkey 9.
        for version in [13, 14, 80] {
            let payload = sealed(b"\x00\x04Bern".to_vec(), version);
            let words: &[&[u8]] = &[b"RESTORE", b"city", b"0", &payload, b"REPLACE"];
            assert_eq!(run(&mut store, words), Reply::OK, "{version}");
            assert_eq!(store.run("GET city"), "$Bern");
        }
        let payload = sealed(b"\x00\x04Bern".to_vec(), 40);
        let reply = run(&mut store, &[b"RESTORE", b"other", b"0", &payload]);
        assert_eq!(
            reply,
            Reply::error("ERR DUMP payload version or checksum are wrong")
        );
    }

    #[test]
    fn a_value_of_another_type_is_refused_by_name() {
        let mut store = Store::at(1_000_000);
        // Type 22 is a hash in Valkey, and 24 is unknown there.
        for (number, version, said) in [(1, 10, "list"), (22, 80, "hash"), (24, 80, "")] {
            let payload = sealed(vec![number, 1, 1, b'a'], version);
            let reply = run(&mut store, &[b"RESTORE", b"k", b"0", &payload]);
            let Reply::Error(reply) = reply else {
                panic!("{reply:?}");
            };
            assert!(reply.starts_with("ERR Bad data format"), "{reply}");
            assert!(reply.contains(said), "{reply}");
            assert_eq!(reply.contains("of type"), !said.is_empty(), "{reply}");
        }
    }
}
