//! Tests of DUMP and RESTORE on an in-memory store.

use super::*;
use crate::command::testing::{Store, parse, split_args};
use crate::command::{Parsed, Quota, Transaction, table};

fn run(store: &mut Store, args: &[&[u8]]) -> Reply {
    let mut args: Vec<_> = args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
    match table::parse(&mut args) {
        Ok(Parsed::Store(command)) => store.apply(&command),
        Ok(other) => panic!("{other:?}"),
        Err(reply) => reply,
    }
}

fn dump_of(store: &mut Store, key: &[u8]) -> Bytes {
    let Reply::Bulk(payload) = run(store, &[b"DUMP", key]) else {
        panic!("no dump");
    };
    payload
}

// Dumped by redis-server 7.0.
const INTEGER_PAYLOAD: &[u8] = b"\x00\xc0\n\n\x00n\x9f\xf2\x87C\x8a\xfaC";

#[test]
fn dump_and_restore_round_trip() {
    let mut store = Store::at(1_000_000);
    store.run("SET n 10");
    let payload = dump_of(&mut store, b"n");
    assert_eq!(payload[..3], INTEGER_PAYLOAD[..3]);
    let reply = run(&mut store, &[b"RESTORE", b"m", b"700", &payload]);
    assert_eq!(reply, Reply::OK);
    assert_eq!(store.run("GET m"), "$10");
    assert_eq!(store.run("PTTL m"), ":700");
    assert_eq!(
        run(&mut store, &[b"RESTORE", b"m", b"0", &payload]),
        Reply::error("BUSYKEY Target key name already exists.")
    );
    let replace_args: &[&[u8]] = &[b"RESTORE", b"m", b"0", &payload, b"REPLACE", b"FREQ", b"7"];
    assert_eq!(run(&mut store, replace_args), Reply::OK);
    assert_eq!(store.run("PTTL m"), ":-1");
    assert_eq!(store.run("DUMP none"), "$-1");
}

#[test]
fn busykey_takes_precedence_over_an_invalid_ttl_or_payload() {
    let key = |line: &str| restore_target_key(&split_args(line));
    assert_eq!(key("RESTORE k 0 rubbish"), Some(Bytes::from("k")));
    assert_eq!(key("RESTORE k -1 rubbish ABSTTL"), Some(Bytes::from("k")));
    assert_eq!(key("RESTORE k 0 rubbish REPLACE"), None);
    assert_eq!(key("RESTORE k 0 rubbish NOPE"), None);
}

#[test]
fn a_flipped_bit_is_detected() {
    let mut store = Store::at(1_000_000);
    store.run("SET n word");
    let payload = dump_of(&mut store, b"n");
    for bit in 0..8 * payload.len() {
        let mut corrupt = payload.to_vec();
        corrupt[bit / 8] ^= 1 << (bit % 8);
        let reply = run(&mut store, &[b"RESTORE", b"m", b"0", &corrupt]);
        assert!(reply.is_error(), "bit {bit}");
    }
}

#[test]
fn payloads_from_newer_servers_are_restored() {
    let mut store = Store::at(1_000_000);
    // Redis 8.6 and 8.8, Valkey 9.
    for version in [13, 14, 80] {
        let payload = with_footer(b"\x00\x04Bern".to_vec(), version);
        let args: &[&[u8]] = &[b"RESTORE", b"city", b"0", &payload, b"REPLACE"];
        assert_eq!(run(&mut store, args), Reply::OK, "{version}");
        assert_eq!(store.run("GET city"), "$Bern");
    }
    let payload = with_footer(b"\x00\x04Bern".to_vec(), 40);
    let reply = run(&mut store, &[b"RESTORE", b"other", b"0", &payload]);
    let expected = Reply::error("ERR DUMP payload version or checksum are wrong");
    assert_eq!(reply, expected);
}

#[test]
fn unsupported_or_malformed_payloads_are_rejected_without_changes() {
    let mut store = Store::at(1_000_000);
    store.run("SET k before");
    for (value, version, detail) in [
        (&b"\x1c\x01\x01a"[..], 14, ": type array is not supported"),
        (
            b"\x23deadline\x01\x01\x01a",
            17,
            ": TTLs on set members are not supported",
        ),
        // A type unknown to Valkey; no elements; too few elements; too many; a duplicate.
        (b"\x18\x01\x01a", 80, ""),
        (b"\x01\x00", 10, ""),
        (b"\x01\x02\x01a", 10, ""),
        (b"\x01\x01\x01a\x01b", 10, ""),
        (b"\x02\x02\x01a\x01a", 10, ""),
    ] {
        let payload = with_footer(value.to_vec(), version);
        let reply = run(&mut store, &[b"RESTORE", b"k", b"0", &payload, b"REPLACE"]);
        let expected = format!("ERR Bad data format{detail}");
        assert_eq!(reply, Reply::Error(expected.into()));
    }
    assert_eq!(store.run("GET k"), "$before");
}

#[test]
fn a_restored_collection_replaces_the_key_in_the_aof_too() {
    let mut store = Store::at(1_000_000);
    store.run("RPUSH from a 7; RPUSH to b");
    let payload = dump_of(&mut store, b"from");
    let args: &[&[u8]] = &[b"RESTORE", b"to", b"700", &payload, b"REPLACE"];
    run(&mut store, args);
    let journal = store.journal();
    assert_eq!(journal, "DEL to; RPUSH to a 7; PEXPIREAT to 1000700");
    assert_eq!(store.events(), "g restore to");
    assert_eq!(store.run("LRANGE to 0 -1; PTTL to"), "[[$a $7] :700]");
}

/// Builds a DUMP payload from `header` followed by one compressed string.
fn compressed(header: &[u8], string: &[u8]) -> Vec<u8> {
    let mut value = header.to_vec();
    StringEncoder::new(true).put(&mut value, string);
    with_footer(value, 10)
}

fn restore_command(payload: &[u8]) -> Command {
    let mut args = ["RESTORE", "k", "0", "", "REPLACE"].map(Bytes::from);
    args[3] = Bytes::copy_from_slice(payload);
    match table::parse(&mut args) {
        Ok(Parsed::Store(command)) => command,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_highly_compressed_payload_is_built_incrementally_or_charged_to_the_quota() {
    let long = vec![b'x'; 4 << 20];
    for header in [&b"\0"[..], b"\x01\x01"] {
        let (payload, mut store) = (compressed(header, &long), Store::at(1));
        let restore = restore_command(&payload);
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
    let reply = Store::at(1).apply(&restore_command(&payload));
    assert_eq!(reply, Reply::error("ERR Bad data format"));
}

#[test]
fn older_entries_count_a_string_as_decompressed() {
    let restore = restore_command(&compressed(b"\0", &[b'x'; 5000])).in_database(1);
    let exec = Command::Exec(Transaction::new(Vec::new(), vec![restore; 2]).into());
    assert_eq!(exec.decompressed_argument_bytes(), 2 * 5001);
}

#[test]
fn a_string_from_a_newer_server_is_logged_with_the_oldest_payload_version() {
    let restore = restore_command(&with_footer(b"\x00\x04Bern".to_vec(), 80));
    assert_eq!(restore.to_args()[3], dump_string(b"Bern"));
}

#[test]
fn the_aof_has_dummy_entries_for_deleted_pending_messages() {
    let mut store = Store::at(1);
    store.run("XADD s 1 f 1; XADD s 2 f 2; XADD s 3 f 3; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >");
    store.run("XTRIM s MAXLEN 2; XDEL s 3");
    let payload = dump_of(&mut store, b"s");
    let expected = store.run("XINFO STREAM s FULL");
    for command in [parse("COPY s k").unwrap(), restore_command(&payload)] {
        store.apply(&command);
        let (journal, mut loaded) = (store.journal(), Store::at(1));
        loaded.load_journal_of(&store);
        let entries = "XADD k 1-0 deleted 1; XADD k 2-0 f 2; XADD k 3-0 deleted 1;";
        assert!(journal.contains(entries), "{journal}");
        for store in [&mut store, &mut loaded] {
            assert_eq!(store.run("XINFO STREAM k FULL"), expected);
        }
    }
}
