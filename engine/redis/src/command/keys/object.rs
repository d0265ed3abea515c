//! OBJECT: reports how a value is stored.

use bytes::Bytes;

use crate::collection::{Collection, Hash, List, Set, SortedSet, Stream, Type};
use crate::command::parse::args::Args;
use crate::command::{Command, Reply, State, Stop, Value, parse_integer, subcommand};

/// An OBJECT subcommand.
#[derive(Clone, Copy)]
pub(crate) enum ObjectSubcommand {
    /// BYTES: the value's size, on which MEMORY USAGE is based.
    Bytes,
    /// ENCODING: the name of the encoding that Redis would use.
    Encoding,
    /// FREQ: the access frequency, which is not tracked.
    Frequency,
    /// IDLETIME: the time since the last access, which is not tracked.
    IdleTime,
    /// REFCOUNT: always 1.
    RefCount,
}

impl ObjectSubcommand {
    const ALL: [(Self, &'static str); 5] = [
        (Self::Bytes, "BYTES"),
        (Self::Encoding, "ENCODING"),
        (Self::Frequency, "FREQ"),
        (Self::IdleTime, "IDLETIME"),
        (Self::RefCount, "REFCOUNT"),
    ];
}

/// The maximum combined length of a key and its string for which Redis uses `embstr`.
const MAX_EMBSTR_BYTES: usize = 41;
/// The total size of the list elements that fit in one 8 KiB listpack.
const MAX_LISTPACK_LIST_BYTES: usize = 8185;
/// Redis's default listpack limits: fields of a hash, members of a set or sorted set, and bytes of an element.
const MAX_LISTPACK_FIELDS: u64 = 512;
const MAX_LISTPACK_MEMBERS: u64 = 128;
const MAX_LISTPACK_ELEMENT_BYTES: usize = 64;

/// Builds `OBJECT BYTES key`, which returns the size of the key's value, or null.
pub fn memory_usage(key: Bytes) -> Command {
    Command::call("object", [Bytes::from_static(b"bytes"), key])
}

pub(crate) fn parse_object(args: &mut Args<'_>) -> Result<(Bytes, ObjectSubcommand), Reply> {
    let mut argv = vec![Bytes::from_static(b"object")];
    argv.extend(args.rest());
    let row = subcommand(&argv)?;
    let query = ObjectSubcommand::ALL
        .into_iter()
        .find(|(_, name)| name.eq_ignore_ascii_case(row.name));
    match (query, argv.pop()) {
        (Some((query, _)), Some(key)) => Ok((key, query)),
        _ => Err(row.help()),
    }
}

pub(crate) fn object(
    (key, query): (Bytes, ObjectSubcommand),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some(value) = state.get(&key)? else {
        return Ok(Reply::Null);
    };
    Ok(match query {
        ObjectSubcommand::Bytes => Reply::Int(value_size(&key, &value, state)? as i64),
        ObjectSubcommand::Encoding => Reply::fixed(encoding(&key, &value, state)?),
        ObjectSubcommand::Frequency => Reply::error(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
        ),
        ObjectSubcommand::IdleTime => {
            // Redis also rejects this, with the phrase "idle time not tracked", under a policy that does not record it.
            Reply::error("ERR idle time not tracked: no maxmemory policy records access times")
        }
        ObjectSubcommand::RefCount => Reply::Int(1),
    })
}

fn value_size(key: &Bytes, value: &Value, state: &mut State<'_>) -> Result<u64, Stop> {
    Ok(match value.kind {
        Type::String => state.string_of(state.namespace(key), value.clone())?.len(),
        Type::List => state.open::<List>(key)?.bytes(),
        Type::Set => state.open::<Set>(key)?.bytes(),
        Type::SortedSet => state.open::<SortedSet>(key)?.bytes(),
        Type::Hash => state.open::<Hash>(key)?.bytes(),
        Type::Stream => state.open::<Stream>(key)?.bytes(),
    })
}

/// Returns the encoding that Redis would choose for a new key with this value. The value's history is not recorded.
fn encoding(key: &Bytes, value: &Value, state: &mut State<'_>) -> Result<&'static str, Stop> {
    let is_short = |element: &Bytes| element.len() <= MAX_LISTPACK_ELEMENT_BYTES;
    Ok(match value.kind {
        Type::String if value.is_large => "raw",
        Type::String if parse_integer(&value.bytes).is_some() => "int",
        Type::String if key.len() + value.bytes.len() <= MAX_EMBSTR_BYTES => "embstr",
        Type::String => "raw",
        Type::List => {
            let list = state.open::<List>(key)?;
            if !may_be_compact(&*list, MAX_LISTPACK_LIST_BYTES as u64) {
                return Ok("quicklist");
            }
            let elements = list.range(state, 0..list.len())?;
            match elements.iter().map(Bytes::len).sum::<usize>() {
                ..=MAX_LISTPACK_LIST_BYTES => "listpack",
                _ => "quicklist",
            }
        }
        Type::Stream => "stream",
        Type::Set => {
            let set = state.open::<Set>(key)?;
            if !may_be_compact(&*set, Set::MAX_ORDERED_LEN) {
                return Ok("hashtable");
            }
            let members = set.all(state)?;
            if members.iter().all(|member| parse_integer(member).is_some()) {
                "intset"
            } else if set.len() <= MAX_LISTPACK_MEMBERS && members.iter().all(is_short) {
                "listpack"
            } else {
                "hashtable"
            }
        }
        Type::Hash => {
            let fields = state.open_live_part(key)?;
            let hash = fields.hash();
            let is_short_pair =
                |(field, value): &(Bytes, Bytes)| is_short(field) && is_short(value);
            let is_compact = may_be_compact(hash, MAX_LISTPACK_FIELDS)
                && fields.all(state)?.iter().all(is_short_pair);
            match hash.first_deadline_ms() {
                _ if !is_compact => "hashtable",
                Some(_) => "listpackex",
                None => "listpack",
            }
        }
        Type::SortedSet => {
            let set = state.open::<SortedSet>(key)?;
            if !may_be_compact(&*set, MAX_LISTPACK_MEMBERS) {
                return Ok("skiplist");
            }
            let members = set.range(state, 0..set.len())?;
            let is_compact = members.iter().all(|(member, _)| is_short(member));
            if is_compact { "listpack" } else { "skiplist" }
        }
    })
}

/// Whether the collection is small enough that its elements must be read to decide. A few hundred short ones are far below
/// 1 MiB.
fn may_be_compact(collection: &impl Collection, max_len: u64) -> bool {
    collection.len() <= max_len && collection.bytes() < 1 << 20
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn idletime_and_freq_are_rejected_citing_the_maxmemory_policy() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v");
        let idle = store.run("OBJECT IDLETIME k");
        assert!(idle.contains("maxmemory policy"), "{idle}");
        assert!(idle.contains("idle time not tracked"), "{idle}");
        let frequency = store.run("OBJECT FREQ k");
        assert!(frequency.starts_with("-ERR An LFU maxmemory policy is not selected"));
        for subcommand in ["IDLETIME", "FREQ"] {
            assert_eq!(store.run(&format!("OBJECT {subcommand} none")), "$-1");
        }
    }

    #[test]
    fn collections_change_their_encoding_at_the_thresholds_of_redis() {
        for (add, max_len, compact, general) in [
            ("HSET k # v", 512, "$listpack", "$hashtable"),
            ("SADD k #", 512, "$intset", "$hashtable"),
            ("ZADD k 1 #", 128, "$listpack", "$skiplist"),
            ("SADD k m#", 128, "$listpack", "$hashtable"),
        ] {
            let mut store = Store::at(1_000_000);
            for number in 0..max_len {
                store.run(&add.replace('#', &(1_000_000_000 + number).to_string()));
            }
            assert_eq!(store.run("OBJECT ENCODING k"), compact);
            store.run(&add.replace('#', "1"));
            assert_eq!(store.run("OBJECT ENCODING k"), general);
            let bytes: i32 = store.run("OBJECT BYTES k")[1..].parse().unwrap();
            let plausible = 10 * max_len..50 * max_len;
            assert!(plausible.contains(&bytes), "{add}: {bytes}");
            store.run("DEL k");
            store.run(&add.replace('#', &"x".repeat(65)));
            assert_eq!(store.run("OBJECT ENCODING k"), general);
        }
    }

    #[test]
    fn a_list_is_a_listpack_up_to_eight_kibibytes() {
        let mut store = Store::at(1);
        store.run(&format!("RPUSH k {}", "x".repeat(8185)));
        assert_eq!(store.run("OBJECT ENCODING k"), "$listpack");
        store.run("RPUSH k x");
        assert_eq!(store.run("OBJECT ENCODING k"), "$quicklist");
    }

    #[test]
    fn encodings_have_redis_names() {
        let mut store = Store::at(1_000_000);
        store.run(&format!("MSET n 12 w word s {}", "x".repeat(45)));
        for (key, encoding) in [("n", "$int"), ("w", "$embstr"), ("s", "$raw")] {
            assert_eq!(store.run(&format!("OBJECT encoding {key}")), encoding);
        }
        store.assert_replies(&[
            "OBJECT REFCOUNT n => :1",
            "OBJECT REFCOUNT w => :1",
            "OBJECT ENCODING none => $-1",
            "OBJECT ENCODING => -ERR wrong number of arguments for 'object|encoding' command",
            "OBJECT COLOUR w => -ERR unknown subcommand 'COLOUR'. Try OBJECT HELP.",
        ]);
    }
}
