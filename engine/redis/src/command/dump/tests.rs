//! DUMP and RESTORE on a store in memory.

use super::super::testing::{Store, parse, words};
use super::super::{Parsed, Quota, Transaction, table};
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

/// The payload of a value of this type that consists of `head` and one compressed string.
fn compressed(head: &[u8], string: &[u8]) -> Vec<u8> {
    let mut value = head.to_vec();
    Strings::new(true).put(&mut value, string);
    sealed(value, 10)
}

fn restore_of(payload: &[u8]) -> Command {
    let mut words = ["RESTORE", "k", "0", "", "REPLACE"].map(Bytes::from);
    words[3] = Bytes::copy_from_slice(payload);
    match table::parse(&mut words) {
        Ok(Parsed::Store(command)) => command,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_payload_that_expands_is_built_in_steps_or_charged() {
    let long = vec![b'x'; 4 << 20];
    for head in [&b"\0"[..], b"\x01\x01"] {
        let (payload, mut store) = (compressed(head, &long), Store::at(1));
        let restore = restore_of(&payload);
        assert_eq!(restore.argument_bytes(), 1 + payload.len());
        assert!(restore.may_build(Limits::default()));
        store.quota = Quota::Memory(1 << 20);
        assert!(store.apply(&restore).is_over_quota());
        assert!(store.is_empty());
        store.quota = Quota::Memory(32 << 20);
        assert_eq!(store.apply(&restore), Reply::OK);
    }
}

#[test]
fn a_payload_is_checked_beyond_a_large_element() {
    let payload = compressed(b"\x01\x02", &vec![b'x'; 4 << 20]);
    let reply = Store::at(1).apply(&restore_of(&payload));
    assert_eq!(reply, Reply::error("ERR Bad data format"));
}

#[test]
fn older_entries_count_a_string_as_decompressed() {
    let restore = restore_of(&compressed(b"\0", &[b'x'; 5000])).in_database(1);
    let both = Command::Exec(Transaction::new(Vec::new(), vec![restore.clone(), restore]).into());
    assert_eq!(both.decompressed_argument_bytes(), 2 * 5001);
}

#[test]
fn the_string_of_a_newer_server_is_logged_in_a_version_that_every_release_reads() {
    let restore = restore_of(&sealed(b"\x00\x04Bern".to_vec(), 80));
    assert_eq!(restore.words()[3], dump_string(b"Bern"));
}

#[test]
fn the_aof_has_stand_ins_for_deleted_messages_that_are_pending() {
    let mut store = Store::at(1);
    store.run("XADD s 1 f 1; XADD s 2 f 2; XADD s 3 f 3; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >");
    store.run("XTRIM s MAXLEN 2; XDEL s 3");
    let Reply::Bulk(payload) = run(&mut store, &[b"DUMP", b"s"]) else {
        panic!("no dump");
    };
    let expected = store.run("XINFO STREAM s FULL");
    for command in [parse("COPY s k").unwrap(), restore_of(&payload)] {
        store.apply(&command);
        let (journal, mut loaded) = (store.journal(), Store::at(1));
        loaded.load_journal_of(&store);
        assert!(
            journal.contains("XADD k 1-0 deleted 1; XADD k 2-0 f 2; XADD k 3-0 deleted 1;"),
            "{journal}"
        );
        for store in [&mut store, &mut loaded] {
            assert_eq!(store.run("XINFO STREAM k FULL"), expected);
        }
    }
}
