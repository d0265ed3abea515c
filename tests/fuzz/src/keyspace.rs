//! Targets that run commands on a keyspace in memory: stored records, DUMP payloads, and the payloads of log entries.

use std::sync::LazyLock;

use bytes::Bytes;
use trilith::archive::rdb::{dump_libraries, read_libraries};
use trilith::collection::{Limits, Type};
use trilith::command::{
    BuildIncrement, BuildStamp, Command, CommandMachine, MemoryKeyspace, Parsed, Reply,
    build_increment_payload, command_in, evict_payload, expire_fields_payload, fuzz,
    is_clock_step_back, parse, prune_payload, receipts_in, removes_expired,
};
use trilith::db::{Content, Entry, Machine};
use trilith::slot::{range_of_slot, slot_of};

use crate::input::split_first_byte;

/// The time of every command.
pub const NOW_MS: u64 = 1_700_000_000_000;

/// The earliest deadline of a field in [`KEYSPACES`].
pub const FIELD_DEADLINE_MS: u64 = NOW_MS + 1000;

/// The memory quota of a command. It is smaller than a node's, so that the fuzzer spends little time on large values.
const QUOTA_BYTES: u64 = 4 << 20;

/// A few elements make a tree of several levels, and a long one gets nodes of its own.
pub const TINY: Limits = Limits {
    packed_bytes: 0,
    chunk_bytes: 64,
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

/// Values with optional structures: field deadlines, detached subtrees, an index for CLAIM, and extents that are not split.
/// Each has a row of [`COMMANDS`], commands that add the structure, and commands that use it.
#[rustfmt::skip]
pub const VARIANTS: [(usize, &str, &str); 5] = [
    (4, "HEXPIRE k 1 FIELDS 4 e1 e2 e3 e4; HEXPIRE k 9 FIELDS 9 e5 e6 e7 e8 e11 e12 e13 e14 e15",
        "HLEN k; HTTL k FIELDS 2 e1 e9; HPEXPIRETIME k FIELDS 1 e5; HPEXPIRE k 5 LT FIELDS 2 e2 e9; HPERSIST k FIELDS 1 e6; \
        HGETEX k EX 3 FIELDS 1 e7; HSETEX k FXX KEEPTTL FIELDS 1 e8 v; HGETDEL k FIELDS 1 e3; HEXPIREAT k 1 FIELDS 1 e5"),
    (1, "LTRIM k -20 -1", "LLEN k; LPOP k 2"),
    (3, "ZREMRANGEBYRANK k 8 60", "ZMSCORE k e2 e30; ZADD k 1 e31; ZREM k e32; ZUNION 1 k AGGREGATE COUNT"),
    (5, "XREADGROUP GROUP g d COUNT 2 CLAIM 0 STREAMS k >; XTRIM k MAXLEN 12",
        "XREADGROUP GROUP g e COUNT 3 CLAIM 0 STREAMS k >; XACKDEL k g ACKED IDS 2 4-1 75-1; XDELEX k DELREF IDS 1 76-1; \
        XADD k ACKED MAXLEN 9 * f v; XTRIM k MINID 73 DELREF"),
    (6, "SETRANGE k 9000 x; BITOP NOT k k", "GET k; BITPOS k 0 100 5000; SETRANGE k 4090 abcdefghij; DELEX k IFEQ x"),
];

/// Commands for a key of any type. With another database and a new large collection, they use the census too.
const ANY_TYPE: &str =
    "OBJECT ENCODING k; DUMP k; COPY k {k}c; COPY k k DB 1; RENAME k {k}r; DEL {k}r {k}c; DBSIZE";

/// Commands for both ends of a string, whose cost does not depend on its length.
const LONG_STRING: &str = "GETRANGE k 90 2000; GETRANGE k -2000 -1; BITCOUNT k -5000 -1; SETBIT k 9000 1; \
    BITFIELD k INCRBY u9 1020 1; APPEND k x; OBJECT ENCODING k; RENAME k {k}r; DEL {k}r";

/// For each row of [`COMMANDS`] and then of [`VARIANTS`], a keyspace in which `k` is packed, and one in which it is large.
pub static KEYSPACES: LazyLock<Vec<MemoryKeyspace>> = LazyLock::new(|| {
    let both = |add, count| [filled(add, Limits::default(), 9), filled(add, TINY, count)];
    let plain = COMMANDS.into_iter().flat_map(|(add, _)| both(add, 30));
    let variants = VARIANTS.into_iter().flat_map(|(row, change, _)| {
        both(COMMANDS[row].0, 80).map(|mut keyspace| {
            assert!(run(&mut keyspace, change), "{change}");
            keyspace
        })
    });
    plain.chain(variants).collect()
});

fn filled(add: &str, limits: Limits, count: u32) -> MemoryKeyspace {
    let mut keyspace = MemoryKeyspace::default();
    keyspace.limits = limits;
    for number in 1..=count {
        run(&mut keyspace, &add.replace('#', &number.to_string()));
    }
    let long = add.replace("e#", &"long".repeat(40)).replace('#', "99");
    run(&mut keyspace, &long);
    keyspace
}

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

/// Runs a command on a keyspace that is intact, and asserts that it finds no corruption.
pub(crate) fn run_intact(keyspace: &mut MemoryKeyspace, command: &Command) -> Reply {
    let reply = fuzz::run(keyspace, command, NOW_MS, QUOTA_BYTES);
    assert!(!has_failed(&reply), "{command:?}: {reply:?}");
    reply
}

/// Runs all commands. Returns whether none has found a corrupt record.
fn run(keyspace: &mut MemoryKeyspace, lines: &str) -> bool {
    run_at(keyspace, lines, NOW_MS)
}

fn run_at(keyspace: &mut MemoryKeyspace, lines: &str, now_ms: u64) -> bool {
    let replies = commands(lines).map(|command| fuzz::run(keyspace, &command, now_ms, QUOTA_BYTES));
    replies.filter(has_failed).count() == 0
}

/// The entries that a leader logs for `k` in the background. No command reads detached subtrees.
pub fn upkeep() -> [Bytes; 3] {
    [
        prune_payload(TINY, 0, b"k"),
        expire_fields_payload(TINY, 0, &[(FIELD_DEADLINE_MS, "k".into())]),
        evict_payload(0, &[(0, "k".into())]),
    ]
}

fn apply(keyspace: &mut MemoryKeyspace, payload: &Bytes) -> bool {
    fuzz::apply_entry(keyspace, range(), payload.clone(), FIELD_DEADLINE_MS + 1)
}

/// Whether a key holds a string that is too long to be read whole in every run. A few bytes of input can describe a valid
/// string of 512 MiB, because missing extents are zeros.
pub(crate) fn is_long_string(keyspace: &mut MemoryKeyspace, key: &Bytes) -> bool {
    command(vec!["STRLEN".into(), key.clone()]).is_some_and(
        |strlen| matches!(keyspace.run(&strlen, NOW_MS), Reply::Int(len) if len > 256 << 10),
    )
}

/// Uses `k` in every way that suits a row of [`KEYSPACES`]. Returns whether its records are intact.
fn exercise(mut keyspace: MemoryKeyspace, row: usize) -> bool {
    if is_long_string(&mut keyspace, &"k".into()) {
        return run(&mut keyspace, LONG_STRING);
    }
    let mut is_intact = run(&mut keyspace.clone(), ANY_TYPE);
    let Some(variant) = row.checked_sub(COMMANDS.len()) else {
        return is_intact & run(&mut keyspace, COMMANDS[row].1);
    };
    let (row, _, lines) = VARIANTS[variant];
    let (mut maintained, [prune, expire, evict]) = (keyspace.clone(), upkeep());
    for payload in [&prune, &prune, &prune, &expire, &evict] {
        is_intact &= apply(&mut maintained, payload);
    }
    is_intact &= run(&mut keyspace, lines);
    // Some fields have expired by then.
    is_intact & run_at(&mut keyspace, COMMANDS[row].1, FIELD_DEADLINE_MS + 1)
}

/// In the first byte of an input of [`records`]: the rest is XORed into the record. That yields nearly valid forms of every
/// record, also of those without a seed.
pub const PATCH: u8 = 0x80;

/// Two bytes choose one of [`KEYSPACES`] and one of its records. The rest replaces that record, and commands use it.
pub fn records(data: &[u8]) -> bool {
    let (how, data) = split_first_byte(data);
    let (record, bytes) = split_first_byte(data);
    let which = usize::from(how & !PATCH) % KEYSPACES.len();
    let mut keyspace = KEYSPACES[which].clone();
    let mut records = fuzz::records(&mut keyspace);
    let record = records.swap_remove(usize::from(record) % records.len());
    let mask = bytes.iter().chain(std::iter::repeat(&0));
    *record = match how & PATCH {
        0 => Bytes::copy_from_slice(bytes),
        _ => record
            .iter()
            .zip(mask)
            .map(|(byte, mask)| byte ^ mask)
            .collect(),
    };
    let is_sound = exercise(keyspace, which / 2);
    // Any client can store any string.
    assert!(is_sound || which / 2 != Type::String as usize);
    is_sound
}

/// By the first byte the content of a payload of FUNCTION DUMP or of DUMP, which gets the checksum that it should have.
/// What RESTORE accepts must not damage the store.
pub fn dump(data: &[u8]) -> bool {
    let (how, content) = split_first_byte(data);
    // Those of Redis 7.0 to 7.4, Valkey 9, and Redis 8.8.
    let payload = fuzz::with_dump_footer(content, [10, 11, 12, 80, 14][usize::from(how / 4 % 5)]);
    if how % 4 == 0 {
        let again = |codes: Vec<Bytes>| {
            assert_eq!(read_libraries(&dump_libraries(&codes)).ok(), Some(codes))
        };
        return read_libraries(&payload).map(again).is_ok();
    }
    let mut keyspace = MemoryKeyspace::default();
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
    let mut other = keyspace.clone();
    for (_, _, lines) in VARIANTS {
        assert!(run(&mut other, lines), "{lines}");
    }
    for (_, lines) in COMMANDS {
        assert!(run(&mut keyspace, lines), "{lines}");
    }
    reply == Reply::OK
}

/// The range of the key `k`.
pub fn range() -> u16 {
    range_of_slot(slot_of(b"k"))
}

/// A step of building a value beside `k`.
pub fn build_step(steps: u64) -> Bytes {
    build_increment_payload(&BuildIncrement {
        database: 0,
        id: 2,
        stamp: BuildStamp {
            owner: 7,
            increments: steps,
        },
        chunks: vec![(1, Some("node".into())), (2, None)],
    })
}

/// The payload of a log entry, which is applied to the large form of each of [`VARIANTS`] during a build. A command gets
/// a fixed quota, because its payload may allow it any amount of memory.
pub fn payload(data: &[u8]) -> bool {
    static BUILDING: LazyLock<Vec<MemoryKeyspace>> = LazyLock::new(|| {
        let large = KEYSPACES[2 * COMMANDS.len() + 1..].iter().step_by(2);
        let begin = |mut keyspace| {
            assert!(apply(&mut keyspace, &build_step(0)));
            keyspace
        };
        large.cloned().map(begin).collect()
    });
    let payload = Bytes::copy_from_slice(data);
    inspect(&payload);
    let command = command_in(&payload);
    BUILDING.iter().cloned().all(|mut keyspace| match &command {
        Some(command) => !run_intact(&mut keyspace, command).is_over_quota(),
        None => apply(&mut keyspace, &payload),
    })
}

/// Calls the partial decoders that a replica uses before it applies an entry.
fn inspect(payload: &Bytes) {
    assert!(receipts_in(payload).count() <= payload.len());
    let entry = Entry {
        term: 1,
        index: 1,
        time_ms: NOW_MS,
        seed: 1,
        content: Content::Command(payload.clone()),
    };
    let hash = CommandMachine::likely_hash(range().into(), &entry);
    std::hint::black_box((hash, is_clock_step_back(payload), removes_expired(payload)));
}
