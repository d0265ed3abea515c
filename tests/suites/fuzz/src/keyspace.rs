//! Targets that run commands on a keyspace in memory: stored records, DUMP payloads, and the payloads of log entries.

use std::sync::LazyLock;

use bytes::Bytes;
use trilith_redis::archive::rdb::{dump_libraries, read_libraries};
use trilith_redis::collection::{Limits, Type};
use trilith_redis::command::{
    BuildIncrement, BuildProgress, Command, CommandMachine, MemoryKeyspace, Parsed, Reply,
    build_increment_payload, command_in, evict_payload, expire_fields_payload, fuzz,
    is_clock_step_back, parse, prune_payload, receipts_in, removes_expired,
};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::db::{Content, Entry};
use trilith_store::ranges::Machine;

use crate::input::split_first_byte;

/// The timestamp at which commands run.
pub const NOW_MS: u64 = 1_700_000_000_000;

/// The earliest expiry time of a hash field in [`KEYSPACES`].
pub const FIELD_DEADLINE_MS: u64 = NOW_MS + 1000;

/// The memory quota of a command. It is smaller than a node's, so that the fuzzer spends little time on large values.
const QUOTA_BYTES: u64 = 4 << 20;

/// Limits so small that a few elements form a multi-level tree, and a long element gets its own chunks.
pub const TINY_LIMITS: Limits = Limits {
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

/// Values with optional structures: field TTLs, subtrees that await garbage collection, the index for XREADGROUP CLAIM, and
/// unsplit string extents. Each entry has an index into [`COMMANDS`], commands that add the structure, and ones that use it.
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

/// Commands for a key of any type. The COPY commands also exercise the per-database key counts and collection id allocation.
const ANY_TYPE_COMMANDS: &str =
    "OBJECT ENCODING k; DUMP k; COPY k {k}c; COPY k k DB 1; RENAME k {k}r; DEL {k}r {k}c; DBSIZE";

/// Commands that access only the two ends of a string, so that their cost does not depend on its length.
const LONG_STRING_COMMANDS: &str = "GETRANGE k 90 2000; GETRANGE k -2000 -1; BITCOUNT k -5000 -1; SETBIT k 9000 1; \
    BITFIELD k INCRBY u9 1020 1; APPEND k x; OBJECT ENCODING k; RENAME k {k}r; DEL {k}r";

/// Two keyspaces for each row of [`COMMANDS`] and then of [`VARIANTS`]: one with `k` in the packed (single-record) encoding,
/// and one with `k` in the large (chunked) encoding.
pub static KEYSPACES: LazyLock<Vec<MemoryKeyspace>> = LazyLock::new(|| {
    let packed_and_large = |add, count| {
        [
            filled_keyspace(add, Limits::default(), 9),
            filled_keyspace(add, TINY_LIMITS, count),
        ]
    };
    let plain = COMMANDS.map(|(add, _)| packed_and_large(add, 30));
    let variants = VARIANTS.into_iter().flat_map(|(row, change, _)| {
        packed_and_large(COMMANDS[row].0, 80).map(|mut keyspace| {
            assert!(run(&mut keyspace, change), "{change}");
            keyspace
        })
    });
    plain.into_iter().flatten().chain(variants).collect()
});

fn filled_keyspace(add: &str, limits: Limits, count: u32) -> MemoryKeyspace {
    let mut keyspace = MemoryKeyspace::default();
    keyspace.limits = limits;
    for number in 1..=count {
        run(&mut keyspace, &add.replace('#', &number.to_string()));
    }
    let long = add.replace("e#", &"long".repeat(40)).replace('#', "99");
    run(&mut keyspace, &long);
    keyspace
}

/// Parses commands that are separated by `; `.
pub fn parse_commands(lines: &str) -> impl Iterator<Item = Command> {
    lines.split("; ").map(|line| {
        let args = line.split(' ').map(|arg| arg.as_bytes().to_vec().into());
        parse_command(args.collect()).unwrap_or_else(|| panic!("{line} is not a command"))
    })
}

fn parse_command(mut args: Vec<Bytes>) -> Option<Command> {
    match parse(&mut args) {
        Ok(Parsed::Store(command)) => Some(command),
        _ => None,
    }
}

/// Whether the reply reports a corrupt record, which would stop a store.
fn is_corruption(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("ERR Failed"))
}

/// Runs a command on a keyspace that is intact, and asserts that it finds no corruption.
pub(crate) fn run_intact(keyspace: &mut MemoryKeyspace, command: &Command) -> Reply {
    let reply = fuzz::run(keyspace, command, NOW_MS, QUOTA_BYTES);
    assert!(!is_corruption(&reply), "{command:?}: {reply:?}");
    reply
}

/// Runs all commands. Returns false if any of them found a corrupt record.
fn run(keyspace: &mut MemoryKeyspace, lines: &str) -> bool {
    run_at(keyspace, lines, NOW_MS)
}

fn run_at(keyspace: &mut MemoryKeyspace, lines: &str, now_ms: u64) -> bool {
    let replies =
        parse_commands(lines).map(|command| fuzz::run(keyspace, &command, now_ms, QUOTA_BYTES));
    replies.filter(is_corruption).count() == 0
}

/// Returns the background maintenance entries for `k`: garbage collection, field expiry and eviction. They reach records that
/// no command reads.
pub fn maintenance_payloads() -> [Bytes; 3] {
    [
        prune_payload(TINY_LIMITS, 0, b"k"),
        expire_fields_payload(TINY_LIMITS, 0, &[(FIELD_DEADLINE_MS, "k".into())]),
        evict_payload(0, &[(0, "k".into())]),
    ]
}

fn apply(keyspace: &mut MemoryKeyspace, payload: &Bytes) -> bool {
    fuzz::apply_entry(
        keyspace,
        range_of_k(),
        payload.clone(),
        FIELD_DEADLINE_MS + 1,
    )
}

/// Whether a key holds a string that is too long to read whole in each fuzz iteration. A few bytes of input can describe a
/// valid sparse string of 512 MiB, because missing extents read as zeros.
pub(crate) fn is_long_string(keyspace: &mut MemoryKeyspace, key: &Bytes) -> bool {
    let strlen = parse_command(vec!["STRLEN".into(), key.clone()]);
    let reply = strlen.map(|strlen| keyspace.run(&strlen, NOW_MS));
    matches!(reply, Some(Reply::Int(len)) if len > 256 << 10)
}

/// Runs all commands for one row of [`KEYSPACES`] on `k`. Returns whether the key's records are intact.
fn run_row_commands(mut keyspace: MemoryKeyspace, row: usize) -> bool {
    if is_long_string(&mut keyspace, &"k".into()) {
        return run(&mut keyspace, LONG_STRING_COMMANDS);
    }
    let mut is_intact = run(&mut keyspace.clone(), ANY_TYPE_COMMANDS);
    let Some(variant) = row.checked_sub(COMMANDS.len()) else {
        return is_intact & run(&mut keyspace, COMMANDS[row].1);
    };
    let (row, _, lines) = VARIANTS[variant];
    let (mut maintained, [prune, expire, evict]) = (keyspace.clone(), maintenance_payloads());
    for payload in [&prune, &prune, &prune, &expire, &evict] {
        is_intact &= apply(&mut maintained, payload);
    }
    is_intact &= run(&mut keyspace, lines);
    // Some fields have expired by then.
    is_intact & run_at(&mut keyspace, COMMANDS[row].1, FIELD_DEADLINE_MS + 1)
}

/// Flag in the first byte of a [`records`] input: the remaining bytes are XORed into the record instead of replacing it.
/// This yields nearly valid forms of every record, including those that no seed file covers.
pub const PATCH_FLAG: u8 = 0x80;

/// Replaces one record of one of [`KEYSPACES`] with the input, and runs commands on the result. The first two bytes select
/// the keyspace and the record.
pub fn records(data: &[u8]) -> bool {
    let (selector, data) = split_first_byte(data);
    let (record_index, bytes) = split_first_byte(data);
    let index = usize::from(selector & !PATCH_FLAG) % KEYSPACES.len();
    let mut keyspace = KEYSPACES[index].clone();
    let mut records = fuzz::records(&mut keyspace);
    let record = records.swap_remove(usize::from(record_index) % records.len());
    let mask = bytes.iter().chain(std::iter::repeat(&0));
    let patched = record.iter().zip(mask).map(|(byte, mask)| byte ^ mask);
    *record = match selector & PATCH_FLAG {
        0 => Bytes::copy_from_slice(bytes),
        _ => patched.collect(),
    };
    let is_intact = run_row_commands(keyspace, index / 2);
    // Any bytes are a valid string, so a string record must never be reported as corrupt.
    assert!(is_intact || index / 2 != Type::String as usize);
    is_intact
}

/// Decodes a FUNCTION DUMP or DUMP payload, depending on the first byte, after adding a valid checksum. A payload that
/// RESTORE accepts must not corrupt the store.
pub fn dump(data: &[u8]) -> bool {
    let (selector, content) = split_first_byte(data);
    // The RDB versions of Redis 7.0 to 7.4, Valkey 9, and Redis 8.8.
    let version = [10, 11, 12, 80, 14][usize::from(selector / 4 % 5)];
    let payload = fuzz::with_dump_footer(content, version);
    if selector % 4 == 0 {
        let check_round_trip = |codes: Vec<Bytes>| {
            assert_eq!(read_libraries(&dump_libraries(&codes)).ok(), Some(codes))
        };
        return read_libraries(&payload).map(check_round_trip).is_ok();
    }
    let mut keyspace = MemoryKeyspace::default();
    if selector % 4 == 1 {
        keyspace.limits = TINY_LIMITS;
    }
    let args = vec!["RESTORE".into(), "k".into(), "0".into(), payload.into()];
    let Some(restore) = parse_command(args) else {
        return false;
    };
    let reply = keyspace.run(&restore, NOW_MS);
    assert!(!is_corruption(&reply), "{reply:?}");
    assert!(run(&mut keyspace.clone(), ANY_TYPE_COMMANDS));
    let mut other = keyspace.clone();
    for (_, _, lines) in VARIANTS {
        assert!(run(&mut other, lines), "{lines}");
    }
    for (_, lines) in COMMANDS {
        assert!(run(&mut keyspace, lines), "{lines}");
    }
    reply == Reply::OK
}

/// Returns the number of the range that holds the key `k`.
pub fn range_of_k() -> u16 {
    range_of_slot(slot_of(b"k"))
}

/// Returns the payload of a log entry that writes one part of a large value, in the range of `k`.
pub fn sample_build_increment(increment_count: u64) -> Bytes {
    build_increment_payload(&BuildIncrement {
        database: 0,
        id: 2,
        progress: BuildProgress {
            owner: 7,
            increment_count,
        },
        chunks: vec![(1, Some("node".into())), (2, None)],
    })
}

/// Applies the input, as a log entry's payload, to the large encoding of each of [`VARIANTS`] while another large value is
/// partly written. Commands get a fixed memory quota, because a payload can specify any amount.
pub fn payload(data: &[u8]) -> bool {
    static PARTIAL_WRITE_KEYSPACES: LazyLock<Vec<MemoryKeyspace>> = LazyLock::new(|| {
        let large = KEYSPACES[2 * COMMANDS.len() + 1..].iter().step_by(2);
        let begin = |mut keyspace| {
            assert!(apply(&mut keyspace, &sample_build_increment(0)));
            keyspace
        };
        large.cloned().map(begin).collect()
    });
    let payload = Bytes::copy_from_slice(data);
    run_partial_decoders(&payload);
    let command = command_in(&payload);
    PARTIAL_WRITE_KEYSPACES
        .iter()
        .cloned()
        .all(|mut keyspace| match &command {
            Some(command) => !run_intact(&mut keyspace, command).is_over_quota(),
            None => apply(&mut keyspace, &payload),
        })
}

/// Calls the decoders with which a replica peeks at parts of an entry before applying it.
fn run_partial_decoders(payload: &Bytes) {
    assert!(receipts_in(payload).count() <= payload.len());
    let entry = Entry {
        term: 1,
        index: 1,
        time_ms: NOW_MS,
        seed: 1,
        content: Content::Command(payload.clone()),
    };
    let hash = CommandMachine::predicted_key_hash(range_of_k().into(), &entry);
    std::hint::black_box((hash, is_clock_step_back(payload), removes_expired(payload)));
}
