//! Tests that chunked strings behave like unchunked ones, and that an edit's cost depends only on the bytes that it
//! changes.

use trilith_store::random::Random;

use crate::archive::rdb::{DumpedValue, read_dump};
use crate::collection::Limits;
use crate::command::testing::{Store, parse, tiny_limits};
use crate::command::{Command, Quota, Reply};

const TINY: Limits = tiny_limits(16);

/// Limits under which no string in these tests is chunked.
const UNCHUNKED: Limits = Limits {
    packed_bytes: 1 << 20,
    chunk_bytes: 1 << 20,
};

fn random_line(random: &mut Random) -> String {
    let mut key = || ["{k}a", "{k}b", "c"][random.index(3)];
    let (key, other) = (key(), key());
    let text: String = (0..=random.below(3000) >> random.below(10))
        .map(|_| ['a', 'b', '\0'][random.index(3)])
        .collect();
    let (at, bit, bit_value) = (random.below(6000), random.below(48_000), random.below(2));
    let from = random.below(8000) as i64 - 3000;
    let to = random.below(8000) as i64 - 3000;
    match random.below(22) {
        0 => format!("SET {key} {text} GET"),
        1 => format!("APPEND {key} {text}"),
        2..5 => format!("SETRANGE {key} {at} {text}"),
        5 => format!("SETBIT {key} {bit} {bit_value}; GETBIT {key} {bit}; STRLEN {key}"),
        6 => format!("BITFIELD {key} INCRBY i61 {bit} {to} GET u9 {at} SET u7 {bit} {bit_value}"),
        7 => format!("GETRANGE {key} {from} {to}"),
        8 => format!("BITCOUNT {key} {from} {to}; BITCOUNT {key} {from} {bit} BIT"),
        9 => format!("BITPOS {key} {bit_value} {from}; BITPOS {key} {bit_value} {from} {bit} BIT"),
        10 => format!("BITOP XOR {key} {key} {other}"),
        11 => format!("RENAME {key} {other}"),
        12 => format!("COPY {key} {other} REPLACE"),
        13 => format!("PEXPIRE {key} 1{at}"),
        14 => format!("GETEX {key} PERSIST"),
        15 => format!("MGET {key} {other}; OBJECT ENCODING {key}; INCR {key}"),
        16 => format!("GETDEL {key}"),
        17 => format!("PFADD sketch {bit}; PFCOUNT sketch"),
        _ => {
            (0..random.below(60)).fold("PFADD sketch".into(), |line, n| format!("{line} {bit}-{n}"))
        }
    }
}

#[test]
fn chunked_strings_and_their_journal_agree_with_whole_ones() {
    let mut random = Random::new(1);
    let [mut chunked, mut whole, mut loaded] =
        [TINY, UNCHUNKED, UNCHUNKED].map(|limits| Store::at(1).with_limits(limits));
    for _ in 0..2000 {
        let line = random_line(&mut random);
        assert_eq!(chunked.run(&line), whole.run(&line), "{line}");
        assert_eq!(chunked.events(), whole.events(), "{line}");
        loaded.load_journal_of(&chunked);
        assert_eq!(chunked.keyspace.keys(), whole.keyspace.keys(), "{line}");
        assert_eq!(loaded.keyspace.keys(), whole.keyspace.keys(), "{line}");
    }
    assert_eq!(chunked.run("STRLEN sketch"), ":12304");
    assert!(chunked.keyspace.records.len() > 1000);
}

#[test]
fn edit_cost_is_independent_of_string_size() {
    for len in [1 << 20, 10 << 20] {
        let mut store = Store::at(1);
        store.run(&format!("SET {{k}} {}", "x".repeat(len)));
        store.run("SETRANGE {k} 70000 y");
        assert!(store.written_bytes() < 80 << 10);
        for line in [
            "SETBIT {k} 600000 1",
            "SETRANGE {k} 80000 y",
            "APPEND {k} y",
            "EXPIRE {k} 9",
            "RENAME {k} {k}2",
        ] {
            store.run(line);
            assert!((1..3000).contains(&store.written_bytes()), "{line}");
        }
    }
}

#[test]
fn chunked_strings_survive_dump_and_restore() {
    let mut random = Random::new(2);
    let noise: String = (0..5000)
        .map(|_| char::from(b'<' + random.below(64) as u8))
        .collect();
    for (offset, text) in [(0, &noise[..]), (50_000, &noise[..]), (9000, "x")] {
        let mut store = Store::at(1).with_limits(TINY);
        store.run(&format!("SETRANGE k {offset} {text}"));
        let Reply::Bulk(dumped) = store.apply(&Command::call("dump", ["k".into()])) else {
            panic!()
        };
        assert!(dumped.len() < 7000);
        let Ok(DumpedValue::String(value)) = read_dump(&dumped) else {
            panic!()
        };
        assert_eq!(value, [&vec![0; offset], text.as_bytes()].concat());
    }
}

#[test]
fn reads_are_charged_for_what_they_allocate() {
    let mut store = Store::at(1);
    let value = "x".repeat(5000);
    for key in 0..100 {
        store.run(&format!("SET {key} {value} EX 9; EXPIRE {key} 10"));
    }
    store.run("SETBIT sparse 4000000000 1");
    store.quota = Quota::Memory(600_000);
    let mget = (0..100).fold("MGET".to_owned(), |line, key| format!("{line} {key}"));
    assert!(store.run(&mget).len() > 500_000);
    assert!(store.run("INCR sparse").contains("not an integer"));
    for line in ["SET sparse 1 GET", "GETEX sparse"] {
        assert!(parse(line).unwrap().needs_params(store.quota));
        assert!(store.run(line).contains("KiB of memory"));
    }
}
