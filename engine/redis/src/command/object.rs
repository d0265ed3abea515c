//! OBJECT: how a value is stored.

use bytes::Bytes;

use super::args::Args;
use super::number::parse_integer;
use super::state::Stop;
use super::{Command, Reply, State, Value, subcommand};
use crate::collection::{Collection, Hash, List, Set, SortedSet, Stream, Type};
use trilith_store::Result;

/// What OBJECT returns about a value.
#[derive(Clone, Copy)]
pub(super) enum ObjectAspect {
    /// BYTES: its size, which MEMORY USAGE builds on.
    Bytes,
    /// ENCODING: the name of the encoding that Redis would use.
    Encoding,
    /// FREQ: how often it is used, which is not recorded.
    Frequency,
    /// IDLETIME: how long it has not been used, which is not recorded.
    IdleTime,
    /// REFCOUNT: the number of references to it.
    References,
}

impl ObjectAspect {
    const ALL: [(Self, &'static str); 5] = [
        (Self::Bytes, "BYTES"),
        (Self::Encoding, "ENCODING"),
        (Self::Frequency, "FREQ"),
        (Self::IdleTime, "IDLETIME"),
        (Self::References, "REFCOUNT"),
    ];
}

/// Redis allocates a string separately if it and its key are longer than this together.
const EMBEDDED_BYTES_MAX: usize = 41;
/// The elements of a list that fit into one listpack of 8 KiB.
const LISTPACK_LIST_BYTES_MAX: usize = 8185;
/// Redis's default limits of a listpack: fields of a hash, members of a set or sorted set, and bytes of an element.
const LISTPACK_FIELDS_MAX: u64 = 512;
const LISTPACK_MEMBERS_MAX: u64 = 128;
const LISTPACK_ELEMENT_BYTES_MAX: usize = 64;

/// `OBJECT BYTES key`, which answers the size of the key's value, or null.
pub fn memory_usage(key: Bytes) -> Command {
    Command::call("object", [Bytes::from_static(b"bytes"), key])
}

pub(super) fn read_object(args: &mut Args<'_>) -> Result<(Bytes, ObjectAspect), Reply> {
    let mut words = vec![Bytes::from_static(b"object")];
    words.extend(args.rest());
    let row = subcommand(&words)?;
    let aspect = ObjectAspect::ALL
        .into_iter()
        .find(|(_, name)| name.eq_ignore_ascii_case(row.name));
    match (aspect, words.pop()) {
        (Some((aspect, _)), Some(key)) => Ok((key, aspect)),
        _ => Err(row.help()),
    }
}

pub(super) fn object(
    (key, aspect): (Bytes, ObjectAspect),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some(value) = state.get(&key)? else {
        return Ok(Reply::Null);
    };
    Ok(match aspect {
        ObjectAspect::Bytes => Reply::Int(bytes(&key, &value, state)? as i64),
        ObjectAspect::Encoding => Reply::fixed(encoding(&key, &value, state)?),
        ObjectAspect::Frequency => Reply::error(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
        ),
        ObjectAspect::IdleTime => {
            // Redis refuses this, in these words, under a policy that does not record it.
            Reply::error("ERR idle time not tracked: no maxmemory policy records access times")
        }
        ObjectAspect::References => Reply::Int(1),
    })
}

fn bytes(key: &Bytes, value: &Value, state: &mut State<'_>) -> Result<u64, Stop> {
    Ok(match value.of {
        Type::String => state.string_of(state.home(key), value.clone())?.len(),
        Type::List => state.open::<List>(key)?.bytes(),
        Type::Set => state.open::<Set>(key)?.bytes(),
        Type::SortedSet => state.open::<SortedSet>(key)?.bytes(),
        Type::Hash => state.open::<Hash>(key)?.bytes(),
        Type::Stream => state.open::<Stream>(key)?.bytes(),
    })
}

/// The encoding that Redis would choose for a new key with the value. What the value was earlier is not recorded.
fn encoding(key: &Bytes, value: &Value, state: &mut State<'_>) -> Result<&'static str, Stop> {
    let is_short = |element: &Bytes| element.len() <= LISTPACK_ELEMENT_BYTES_MAX;
    Ok(match value.of {
        Type::String if value.is_large => "raw",
        Type::String if parse_integer(&value.bytes).is_some() => "int",
        Type::String if key.len() + value.bytes.len() <= EMBEDDED_BYTES_MAX => "embstr",
        Type::String => "raw",
        Type::List => {
            let list = state.open::<List>(key)?;
            let is_compact = may_be_compact(&*list, LISTPACK_LIST_BYTES_MAX as u64)
                && list
                    .range(state, 0..list.len())?
                    .iter()
                    .map(Bytes::len)
                    .sum::<usize>()
                    <= LISTPACK_LIST_BYTES_MAX;
            if is_compact { "listpack" } else { "quicklist" }
        }
        Type::Stream => "stream",
        Type::Set => {
            let set = state.open::<Set>(key)?;
            if !may_be_compact(&*set, Set::ORDERED_LEN_MAX) {
                return Ok("hashtable");
            }
            let members = set.all(state)?;
            if members.iter().all(|member| parse_integer(member).is_some()) {
                "intset"
            } else if set.len() <= LISTPACK_MEMBERS_MAX && members.iter().all(is_short) {
                "listpack"
            } else {
                "hashtable"
            }
        }
        Type::Hash => {
            let fields = state.open_live_part(key)?;
            let hash = fields.hash();
            let is_compact = may_be_compact(hash, LISTPACK_FIELDS_MAX)
                && fields
                    .all(state)?
                    .iter()
                    .all(|(field, value)| is_short(field) && is_short(value));
            match hash.first_deadline_ms() {
                _ if !is_compact => "hashtable",
                Some(_) => "listpackex",
                None => "listpack",
            }
        }
        Type::SortedSet => {
            let set = state.open::<SortedSet>(key)?;
            let is_compact = may_be_compact(&*set, LISTPACK_MEMBERS_MAX)
                && set
                    .range(state, 0..set.len())?
                    .iter()
                    .all(|(member, _)| is_short(member));
            if is_compact { "listpack" } else { "skiplist" }
        }
    })
}

/// Whether the elements have to be read to tell. A few hundred short ones are far below a megabyte.
fn may_be_compact(collection: &impl Collection, len_max: u64) -> bool {
    collection.len() <= len_max && collection.bytes() < 1 << 20
}

#[cfg(test)]
mod tests {
    use super::super::testing::Store;

    #[test]
    fn what_is_not_tracked_is_refused_with_the_policy_that_is_why() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v");
        let idle = store.run("OBJECT IDLETIME k");
        assert!(
            idle.contains("maxmemory policy") && idle.contains("idle time not tracked"),
            "{idle}"
        );
        let frequency = store.run("OBJECT FREQ k");
        assert!(frequency.starts_with("-ERR An LFU maxmemory policy is not selected"));
        for subcommand in ["IDLETIME", "FREQ"] {
            assert_eq!(store.run(&format!("OBJECT {subcommand} none")), "$-1");
        }
    }

    #[test]
    fn collections_change_their_encoding_at_the_thresholds_of_redis() {
        for (add, most, compact, general) in [
            ("HSET k # v", 512, "$listpack", "$hashtable"),
            ("SADD k #", 512, "$intset", "$hashtable"),
            ("ZADD k 1 #", 128, "$listpack", "$skiplist"),
            ("SADD k m#", 128, "$listpack", "$hashtable"),
        ] {
            let mut store = Store::at(1_000_000);
            for number in 0..most {
                store.run(&add.replace('#', &(1_000_000_000 + number).to_string()));
            }
            assert_eq!(store.run("OBJECT ENCODING k"), compact);
            store.run(&add.replace('#', "1"));
            assert_eq!(store.run("OBJECT ENCODING k"), general);
            let bytes: i32 = store.run("OBJECT BYTES k")[1..].parse().unwrap();
            assert!((10 * most..50 * most).contains(&bytes), "{add}: {bytes}");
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
        for (key, encoding) in [("n", "int"), ("w", "embstr"), ("s", "raw")] {
            assert_eq!(
                store.run(&format!("OBJECT encoding {key}")),
                format!("${encoding}")
            );
        }
        assert_eq!(store.run("OBJECT REFCOUNT n"), ":1");
        assert_eq!(store.run("OBJECT REFCOUNT w"), ":1");
        assert_eq!(store.run("OBJECT ENCODING none"), "$-1");
        assert_eq!(
            store.run("OBJECT ENCODING"),
            "-ERR wrong number of arguments for 'object|encoding' command"
        );
        assert_eq!(
            store.run("OBJECT COLOUR w"),
            "-ERR unknown subcommand 'COLOUR'. Try OBJECT HELP."
        );
    }
}
