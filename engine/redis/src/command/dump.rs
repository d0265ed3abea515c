//! DUMP and RESTORE: a value in the format that Redis servers exchange.

use bytes::Bytes;

use super::args::Args;
use super::build::RESTORE_EXPANSION;
use super::number::parse_integer;
use super::state::{Computed, Stop};
use super::words::{fixed, number};
use super::{Command, Deadline, Expiry, Reply, State, Type, Value};
use crate::archive::rdb::{
    Dumped, NotRestored, Piece, Strings, dump_string, dump_version, may_have_newer_encoding,
    owned_pieces, read_dump, sealed,
};
use crate::collection::{
    Context, Dump, Fill, Hash, List, Nodes, Page, PageByPage, Set, SortedSet, Stored, Stream,
};
use crate::collection::{LiveFields, Pager, dump_fields};
use trilith_store::record::VALUE_BYTES_MAX;
use trilith_store::{Error, Result};

const TOO_LARGE: Reply = Reply::error(
    "ERR value exceeds the 512 MiB limit of DUMP and RESTORE; transfer it with `trilith backup` and `trilith import`",
);

/// The arguments of RESTORE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The key.
    pub key: Bytes,
    /// A string as it is; a collection as DUMP has returned it.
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
        match self.of {
            Type::String => 2,
            _ if may_have_newer_encoding(&self.value) => 4,
            _ => 3,
        }
    }

    /// Appends the arguments in text form.
    pub(super) fn add_words(&self, out: &mut Vec<Bytes>) {
        let (ttl_ms, is_absolute) = match self.expiry {
            Expiry::Set(Deadline::In(ms)) => (ms, false),
            Expiry::Set(Deadline::At(ms)) => (ms, true),
            Expiry::Clear | Expiry::Keep => (0, false),
        };
        out.extend([self.key.clone(), number(ttl_ms)]);
        out.push(match self.of {
            Type::String => dump_string(&self.value).into(),
            _ => self.value.clone(),
        });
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
    let (of, value) = checked(&dumped).map_err(not_restored)?;
    Ok(Command::Restore(Box::new(Restore {
        key,
        value,
        of,
        expiry,
        replace,
    })))
}

/// The type of a payload and what [`Restore`] keeps of it, if all of it can be decoded.
fn checked(dumped: &Bytes) -> Result<(Type, Bytes), NotRestored> {
    let mut pieces = match read_dump(dumped)? {
        Dumped::String(value) => return Ok((Type::String, value)),
        Dumped::Collection(pieces) => pieces,
    };
    // Only a stream may be empty, and it has a piece for its counters.
    let of = match pieces.next_piece()?.ok_or(NotRestored::Nonsense)? {
        Piece::List(_) => Type::List,
        Piece::Set(_) => Type::Set,
        Piece::SortedSet(_) => Type::SortedSet,
        Piece::Hash(_) => Type::Hash,
        Piece::Stream(_) => Type::Stream,
    };
    while pieces.next_piece()?.is_some() {}
    Ok((of, dumped.clone()))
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
    if dump.bytes() > VALUE_BYTES_MAX as u64 {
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
    if out.len() > VALUE_BYTES_MAX {
        return Ok(TOO_LARGE);
    }
    let version = dump_version(out[0]);
    Ok(Reply::Bulk(sealed(out, version).into()))
}

pub(super) fn restore(restore: &Restore, state: &mut State<'_>) -> Result<Reply, Stop> {
    if !restore.replace && state.meta(&restore.key)?.is_some() {
        return Ok(KEY_EXISTS);
    }
    let deadline_ms = match restore.expiry {
        Expiry::Set(deadline) => deadline.resolve(state.now_ms()),
        Expiry::Clear | Expiry::Keep => Some(0),
    };
    let Some(deadline_ms) = deadline_ms else {
        state.put_expired(&restore.key)?;
        return Ok(Reply::OK);
    };
    match restore.of {
        Type::String => state.put(
            &restore.key,
            Value::string(restore.value.clone(), deadline_ms),
        )?,
        Type::List => rebuild::<List>(restore, deadline_ms, state)?,
        Type::Set => rebuild::<Set>(restore, deadline_ms, state)?,
        Type::SortedSet => rebuild::<SortedSet>(restore, deadline_ms, state)?,
        Type::Hash => rebuild::<Hash>(restore, deadline_ms, state)?,
        Type::Stream => rebuild::<Stream>(restore, deadline_ms, state)?,
    }
    Ok(Reply::OK)
}

/// Makes a collection of a payload's pieces.
fn rebuild<C: Fill>(
    restore: &Restore,
    deadline_ms: u64,
    state: &mut State<'_>,
) -> Result<(), Stop> {
    let mut next_piece = owned_pieces(restore.value.clone());
    if let Some(sources) =
        state.large_sources(restore.value.len() as u64 * RESTORE_EXPANSION, &[])?
    {
        // The payload was decoded once when the command was parsed.
        let pages = move |_: &dyn Nodes| match next_piece() {
            Ok(piece) => Ok(piece.map(Page::Elements)),
            Err(why) => Err(Error::corrupt("restoring a value", why.to_string()).into()),
        };
        let computed = Computed {
            of: C::TYPE,
            parameters: &restore.value,
            pages,
            merge: None,
        };
        return state
            .store_computed(&restore.key, deadline_ms, sources, computed)
            .map(drop);
    }
    let mut collection = state.create::<C>(&restore.key);
    collection.expire_at(deadline_ms);
    while let Some(piece) = next_piece().map_err(not_restored)? {
        // An entry from before semantics 4 has no quota to stop a compressed payload.
        if collection.bytes() > VALUE_BYTES_MAX as u64 {
            return Err(TOO_LARGE.into());
        }
        if !collection.fill(state, &Page::Elements(piece))? {
            return Err(not_restored(NotRestored::Nonsense).into());
        }
    }
    state.save(collection)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Store, words};
    use super::super::{Parsed, table};
    use super::*;

    fn run(store: &mut Store, words: &[&[u8]]) -> Reply {
        let mut words: Vec<_> = words
            .iter()
            .map(|word| Bytes::copy_from_slice(word))
            .collect();
        match table::parse(&mut words) {
            Ok(Parsed::Store(command)) => store.apply(&command),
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
    fn what_is_not_held_is_refused_by_name_and_changes_nothing() {
        let mut store = Store::at(1_000_000);
        store.run("SET k before");
        for (value, version, said) in [
            (&b"\x1c\x01\x01a"[..], 14, ": type array is not supported"),
            (
                b"\x23deadline\x01\x01\x01a",
                17,
                ": TTLs on set members are not supported",
            ),
            // A type that Valkey does not have; no elements; too few; too many; one twice.
            (b"\x18\x01\x01a", 80, ""),
            (b"\x01\x00", 10, ""),
            (b"\x01\x02\x01a", 10, ""),
            (b"\x01\x01\x01a\x01b", 10, ""),
            (b"\x02\x02\x01a\x01a", 10, ""),
        ] {
            let payload = sealed(value.to_vec(), version);
            let reply = run(&mut store, &[b"RESTORE", b"k", b"0", &payload, b"REPLACE"]);
            assert_eq!(
                reply,
                Reply::Error(format!("ERR Bad data format{said}").into())
            );
        }
        assert_eq!(store.run("GET k"), "$before");
    }

    #[test]
    fn a_restored_collection_replaces_the_key_in_the_aof_too() {
        let mut store = Store::at(1_000_000);
        store.run("RPUSH from a 7; RPUSH to b");
        let Reply::Bulk(dumped) = run(&mut store, &[b"DUMP", b"from"]) else {
            panic!("no dump");
        };
        run(
            &mut store,
            &[b"RESTORE", b"to", b"700", &dumped, b"REPLACE"],
        );
        assert_eq!(
            store.journal(),
            "DEL to; RPUSH to a 7; PEXPIREAT to 1000700"
        );
        assert_eq!(store.events(), "g restore to");
        assert_eq!(store.run("LRANGE to 0 -1; PTTL to"), "[[$a $7] :700]");
    }
}
