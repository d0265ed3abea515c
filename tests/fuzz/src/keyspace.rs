//! Targets that run commands on a keyspace in memory: stored records, DUMP payloads, and the payloads of log entries.

use std::sync::LazyLock;

use bytes::Bytes;
use trilith::archive::rdb::{dump_libraries, read_libraries};
use trilith::collection::{Limits, Type};
use trilith::command::{Command, Parsed, Reply, Volatile, command_in, fuzz, parse};
use trilith::slot::{range_of_slot, slot_of};

use crate::input::split_first_byte;

/// The time of every command.
pub const NOW_MS: u64 = 1_700_000_000_000;

/// A few elements make a tree of several levels, and a long one gets nodes of its own.
const TINY: Limits = Limits {
    packed_bytes: 0,
    node_bytes: 64,
};

/// For each type: the commands that add element number `#` to the key `k`, and commands that read and change it.
#[rustfmt::skip]
pub const COMMANDS: [(&str, &str); 7] = [
    ("PFADD k e#", "PFCOUNT k; PFADD k a b c; PFMERGE {k}m k; PFCOUNT k {k}m"),
    ("RPUSH k e#", "LRANGE k 0 -1; LINDEX k 7; LPOS k e9 RANK -1; LSET k 3 x; LINSERT k BEFORE e8 y; LPUSH k a b; \
        LREM k -2 e5; LMOVE k k LEFT RIGHT; RPOP k 3; SORT k ALPHA; LTRIM k 2 -3"),
    ("SADD k e#", "SMEMBERS k; SISMEMBER k e3; SSCAN k 0 COUNT 5; SRANDMEMBER k -3; SADD k a b c; SREM k e1 e2; \
        SPOP k 4; SINTERSTORE {k}s k k"),
    ("ZADD k # e#", "ZRANGE k 0 -1 WITHSCORES; ZRANK k e7; ZCOUNT k (2 9; ZRANGE k [e1 (e5 BYLEX; ZSCAN k 0; \
        ZRANDMEMBER k 3; GEOPOS k e3; ZINCRBY k 2.5 e4; ZREM k e6; ZPOPMAX k 3; ZUNIONSTORE {k}z 1 k WEIGHTS 2; \
        ZREMRANGEBYRANK k 1 5"),
    ("HSET k e# #", "HGETALL k; HGET k e3; HSCAN k 0 COUNT 5; HRANDFIELD k 3 WITHVALUES; HINCRBY k e2 1; \
        HSET k a 1 b 2; HDEL k e1 e4 e5 e6 e7"),
    ("XADD k #-1 f e#; XGROUP CREATE k g 0; XREADGROUP GROUP g c COUNT 1 STREAMS k >",
        "XRANGE k - +; XREVRANGE k + - COUNT 3; XINFO STREAM k FULL; XINFO GROUPS k; XINFO CONSUMERS k g; \
        XPENDING k g; XPENDING k g - + 10 c; XADD k * f v; XREADGROUP GROUP g d STREAMS k >; \
        XREADGROUP GROUP g c STREAMS k 0; XCLAIM k g d 0 2-1; XDEL k 3-1; XAUTOCLAIM k g e 0 0 COUNT 5; XACK k g 1-1; \
        XTRIM k MAXLEN 4; XGROUP DELCONSUMER k g c; XGROUP DESTROY k g"),
    ("SETRANGE k #00 e#", "STRLEN k; GETRANGE k 90 2000; BITCOUNT k 0 5000; SETBIT k 9000 1; BITFIELD k INCRBY u9 1020 1; APPEND k x"),
];

/// Commands for a key of any type. With another database and a new large collection, they use the census too.
const ANY_TYPE: &str =
    "OBJECT ENCODING k; DUMP k; COPY k {k}c; COPY k k DB 1; RENAME k {k}r; DEL {k}r {k}c; DBSIZE";

/// For each type a keyspace in which `k` is packed, and one in which it is large.
pub static KEYSPACES: LazyLock<Vec<Volatile>> = LazyLock::new(|| {
    let filled = |add: &str, limits, count| {
        let mut keyspace = Volatile::default();
        keyspace.limits = limits;
        for number in 1..=count {
            run(&mut keyspace, &add.replace('#', &number.to_string()));
        }
        run(
            &mut keyspace,
            &add.replace("e#", &"long".repeat(40)).replace('#', "99"),
        );
        keyspace
    };
    let both = |(add, _)| [filled(add, Limits::default(), 9), filled(add, TINY, 30)];
    COMMANDS.into_iter().flat_map(both).collect()
});

/// The commands in a text, with `; ` between them.
pub fn commands(lines: &str) -> impl Iterator<Item = Command> {
    lines.split("; ").map(|line| {
        let words = line.split(' ').map(|word| word.as_bytes().to_vec().into());
        command(words.collect()).unwrap_or_else(|| panic!("{line} is no command"))
    })
}

fn command(mut words: Vec<Bytes>) -> Option<Command> {
    match parse(&mut words) {
        Ok(Parsed::Store(command)) => Some(command),
        _ => None,
    }
}

/// Whether a command has found a damaged record, which would stop a store.
fn has_failed(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("ERR Failed"))
}

/// Runs all commands. Returns whether none has found a damaged record.
fn run(keyspace: &mut Volatile, lines: &str) -> bool {
    let replies = commands(lines).map(|command| keyspace.run(&command, NOW_MS));
    replies.filter(has_failed).count() == 0
}

/// Two bytes choose one of [`KEYSPACES`] and one of its records. The rest replaces that record, and commands use it.
pub fn records(data: &[u8]) -> bool {
    let (which, data) = split_first_byte(data);
    let (record, bytes) = split_first_byte(data);
    let which = usize::from(which) % KEYSPACES.len();
    let mut keyspace = KEYSPACES[which].clone();
    let mut records = fuzz::records(&mut keyspace);
    let record = usize::from(record) % records.len();
    *records[record] = Bytes::copy_from_slice(bytes);
    let is_sound = run(&mut keyspace.clone(), ANY_TYPE) & run(&mut keyspace, COMMANDS[which / 2].1);
    // Any client can store any string.
    assert!(is_sound || which / 2 != Type::String as usize);
    is_sound
}

/// By the first byte the content of a payload of FUNCTION DUMP or of DUMP, which gets the checksum that it should have.
/// What RESTORE accepts must not damage the store.
pub fn dump(data: &[u8]) -> bool {
    let (how, content) = split_first_byte(data);
    // Those of Redis 7.0 to 7.4, and Valkey 9.
    let payload = fuzz::sealed(content, [10, 11, 12, 80][usize::from(how / 4 % 4)]);
    if how % 4 == 0 {
        let again = |codes: Vec<Bytes>| {
            assert_eq!(read_libraries(&dump_libraries(&codes)).ok(), Some(codes))
        };
        return read_libraries(&payload).map(again).is_ok();
    }
    let mut keyspace = Volatile::default();
    if how % 4 == 1 {
        keyspace.limits = TINY;
    }
    let Some(restore) = command(vec![
        "RESTORE".into(),
        "k".into(),
        "0".into(),
        payload.into(),
    ]) else {
        return false;
    };
    let reply = keyspace.run(&restore, NOW_MS);
    assert!(!has_failed(&reply), "{reply:?}");
    assert!(run(&mut keyspace.clone(), ANY_TYPE));
    for (_, lines) in COMMANDS {
        assert!(run(&mut keyspace, lines), "{lines}");
    }
    reply == Reply::OK
}

/// The range of the key `k`.
pub fn range() -> u16 {
    range_of_slot(slot_of(b"k"))
}

/// The payload of a log entry. A command is only decoded, because it may take as much memory as the payload allows it;
/// any other is applied.
pub fn payload(data: &[u8]) -> bool {
    let payload = Bytes::copy_from_slice(data);
    let large_list = &KEYSPACES[2 * Type::List as usize + 1];
    command_in(&payload).is_some() || fuzz::apply_entry(large_list, range(), payload, NOW_MS)
}
