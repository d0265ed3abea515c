//! Tests of commands that access expired fields before the sweep has removed them.

use crate::collection::Limits;
use crate::command::testing::{Store, format_reply, parse, tiny_limits};
use crate::command::{Command, Quota, Reply};

const TINY_LIMITS: Limits = tiny_limits(16);

/// Runs each line 1 ms after `setup`, on packed and on chunked hashes, and checks its reply and events.
fn assert_after_expiry(setup: &str, lines: &[(&str, &str, &str)]) {
    for limits in [Limits::default(), TINY_LIMITS] {
        for &(line, reply, events) in lines {
            let mut store = Store::at(1_000_000).with_limits(limits);
            store.run(setup);
            store.now_ms += 1;
            assert_eq!(store.run(line), reply, "{line}");
            let emitted = store.events();
            let names = emitted
                .split(", ")
                .filter_map(|event| event.split(' ').nth(1));
            assert_eq!(Vec::from_iter(names).join(" "), events, "{line}");
        }
    }
}

#[test]
#[rustfmt::skip]
fn a_write_that_reads_an_expired_field_reports_it() {
    assert_after_expiry("HSET h keep 1; HSETEX h PX 1 FIELDS 1 f 5", &[
        ("HINCRBY h f 1", ":1", "hexpired hincrby"),
        ("HINCRBYFLOAT h f 1", "$1", "hexpired hincrbyfloat"),
        ("HSETNX h f 1", ":1", "hexpired hset"),
        ("HSETEX h FNX FIELDS 1 f 1", ":1", "hexpired hset"),
        ("HSETEX h FXX FIELDS 1 f 1", ":0", "hexpired"),
        ("HGETEX h EX 9 FIELDS 2 f keep", "[$-1 $1]", "hexpired hexpire"),
        ("HGETDEL h FIELDS 2 f keep", "[$-1 $1]", "hexpired hdel del"),
        ("HGET h f; HSET h f 1", "[$-1 :1]", "hexpired hset"),
        ("HSET h f 1", ":1", "hset"),
        ("HINCRBY h keep 1", ":2", "hincrby"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_hash_expires_with_its_last_field() {
    assert_after_expiry("HSETEX h PX 1 FIELDS 2 f 5 g 6; EXPIRE h 100; SET s v", &[
        ("EXISTS h", ":0", ""),
        ("TYPE h", "+none", ""),
        ("TTL h", ":-2", ""),
        ("GET h", "$-1", ""),
        ("STRLEN h", ":0", ""),
        ("DUMP h", "$-1", ""),
        ("OBJECT ENCODING h", "$-1", ""),
        ("DEL h", ":0", ""),
        ("EXPIRE h 9", ":0", ""),
        ("COPY h other", ":0", ""),
        ("RENAME h other", "-ERR no such key", ""),
        ("SET h 1 XX", "$-1", ""),
        ("SET h 1 NX", "+OK", "hexpired del set"),
        ("INCR h", ":1", "hexpired del incrby"),
        ("RPUSH h a", ":1", "hexpired del rpush"),
        ("HINCRBY h f 1", ":1", "hexpired del hincrby"),
        ("HSET h new 1; TTL h; HGETALL h", "[:1 :-1 {$new=$1}]", "hexpired del hset"),
    ]);
    assert_after_expiry("HSETEX h PX 1 FIELDS 1 f 5; HSETEX h PX 2 FIELDS 1 g 6", &[
        ("EXISTS h", ":1", ""),
        ("SET h 1 NX", "$-1", ""),
    ]);
}

#[test]
fn a_second_write_does_not_read_new_chunks_through_a_stale_header() {
    assert_after_expiry(
        "HSETEX h EX 9 FIELDS 3 a 1 b 2 c 3; HSETEX h PX 1 FIELDS 1 f 5",
        &[
            ("HDEL h a; HDEL h b", "[:1 :1]", "hdel hdel"),
            ("HGETDEL h FIELDS 2 f a", "[$-1 $1]", "hexpired hdel"),
        ],
    );
}

/// Commands that read or modify the hash `h`, whose fields `a` and `b` may be live, and whose fields `x` and `y` have
/// expired.
const HASH_COMMANDS: &str = "HSET h a 9, HSET h x 9, HSET h new 9, HSETNX h x 9, HINCRBY h x 1, HINCRBY h a 1, HDEL h a, \
    HDEL h b x, HDEL h a b, HGETDEL h FIELDS 2 x a, HGETEX h PERSIST FIELDS 2 y b, HGETEX h EX 99 FIELDS 2 x a, \
    HSETEX h FNX EX 99 FIELDS 1 x 9, HSETEX h EX 1 FIELDS 2 a 9 b 9, HEXPIRE h 0 FIELDS 1 b, HPERSIST h FIELDS 2 x a, \
    HLEN h, HGET h a, EXISTS h, EXPIRE h 99, DEL h, RENAME h other, RENAME other h, COPY h other, COPY other h REPLACE, \
    SET h 1 NX, RPUSH h 1";

#[test]
fn a_transaction_over_expired_fields_equals_its_commands_one_by_one() {
    let expired = "HSETEX h PX 1 FIELDS 2 x 1 y 2; HSETEX other PX 1 FIELDS 1 x 1";
    let live_setups = [
        "HSETEX h EX 9 FIELDS 2 a 1 b 2; HSETEX other EX 9 FIELDS 2 a 3 b 4",
        "HSETEX h EX 9 FIELDS 1 a 1; HSET h b 2",
        "SET unrelated 1",
    ];
    let commands = || HASH_COMMANDS.split(", ");
    let pairs = || commands().flat_map(|first| commands().map(move |second| (first, second)));
    for (limits, live) in [Limits::default(), TINY_LIMITS]
        .into_iter()
        .flat_map(|limits| live_setups.map(|live| (limits, live)))
    {
        let outcome = |run: &dyn Fn(&mut Store) -> String| {
            let mut store = Store::at(1_000_000).with_limits(limits);
            store.run(&format!("{live}; {expired}"));
            store.now_ms += 1;
            let replies = run(&mut store);
            let final_state = ["h", "other"].map(|key| {
                let fields = "FIELDS 5 a b x y new";
                store.run(&format!(
                    "TTL {key}; HLEN {key}; HTTL {key} {fields}; HMGET {key} a b x y new"
                ))
            });
            (replies, final_state)
        };
        for (first, second) in pairs() {
            assert_eq!(
                outcome(&|store| store.run(&format!("{first}; {second}"))),
                outcome(&|store| format!("[{} {}]", store.run(first), store.run(second))),
                "{live}; {first}; {second}"
            );
        }
    }
}

#[test]
fn the_aof_removes_an_expired_hash_before_its_key_is_used_again() {
    for (line, journal) in [
        ("HSET h g 1", "DEL h; HSET h g 1"),
        ("RPUSH h a", "DEL h; RPUSH h a"),
    ] {
        let mut store = Store::at(1_000_000);
        store.run("HSETEX h PX 1 FIELDS 1 f 5");
        store.now_ms += 1;
        store.run(line);
        assert_eq!(store.journal(), journal);
    }
}

#[test]
fn an_entry_of_older_semantics_still_finds_a_hash_without_live_fields() {
    let mut store = Store::at(1_000_000);
    store.run("HSETEX h PX 1 FIELDS 1 f 5");
    (store.now_ms, store.quota) = (store.now_ms + 1, Quota::SavedBytes(1 << 20));
    assert_eq!(store.run("SET h 1 NX"), "$-1");
    assert_eq!(store.run("HINCRBY h f 1"), ":1");
    assert_eq!(store.events(), "h hincrby h");
}

#[test]
fn reads_are_not_charged_for_expired_fields() {
    // If a live field has no deadline, the hash table is scanned; otherwise the deadline tree is read.
    for (live, ttl) in [
        ("HSET h live 1", "[:-1]"),
        ("HSETEX h EX 9 FIELDS 1 live 1", "[:9]"),
    ] {
        let mut store = Store::at(1_000_000).with_limits(TINY_LIMITS);
        store.run(live);
        let value = "v".repeat(500);
        for field in 0..300 {
            store.run(&format!("HSETEX h PX 1 FIELDS 1 {field} {value}"));
        }
        (store.now_ms, store.quota) = (store.now_ms + 1, Quota::Memory(20_000));
        for (line, reply) in [
            ("HGETALL h", "{$live=$1}"),
            ("HVALS h", "[$1]"),
            ("HRANDFIELD h", "$live"),
            ("HRANDFIELD h -2", "[$live $live]"),
            ("HSCAN h 0 COUNT 1000", "[$0 [$live $1]]"),
            ("COPY h copy; HGETALL copy", "[:1 {$live=$1}]"),
            ("HTTL copy FIELDS 1 live", ttl),
        ] {
            assert_eq!(store.run(line), reply, "{line}");
        }
        let Reply::Bulk(payload) = store.apply(&parse("DUMP h").unwrap()) else {
            panic!("DUMP failed");
        };
        let reply = store.apply(&restore("restored", payload));
        assert_eq!(format_reply(&reply), "+OK");
        assert_eq!(store.run("HTTL restored FIELDS 1 live"), ttl);
    }
}

fn restore(key: &'static str, payload: bytes::Bytes) -> Command {
    match crate::command::parse(&mut ["RESTORE".into(), key.into(), "0".into(), payload]) {
        Ok(crate::command::Parsed::Store(command)) => command,
        _ => panic!("the payload is invalid"),
    }
}
