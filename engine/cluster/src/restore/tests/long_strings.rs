//! Strings that are loaded in parts.

use crate::restore::testing::{MapSink, load_into};
use trilith_redis::archive::aof::encode;
use trilith_redis::archive::rdb::{EncodeOptions, Encoder, KeyCounts, dump_string};

const LONG_STRING_LEN: usize = 3 << 20;

/// One byte of data between zeros.
fn sparse_string() -> Vec<u8> {
    let mut string = vec![0; LONG_STRING_LEN];
    string[1 << 20] = b'x';
    string
}

fn load_sink(file: &[u8]) -> MapSink {
    let mut sink = MapSink::at(100);
    load_into(&mut sink, file, false).unwrap();
    sink
}

#[test]
fn a_sparse_string_stays_sparse_and_replaces_its_key() {
    let (mut snapshot, mut set, mut restore) = (Vec::new(), Vec::new(), Vec::new());
    let mut encoder = Encoder::new(EncodeOptions::default()).unwrap();
    encoder.header(&mut snapshot, &[], KeyCounts::default());
    encoder.entry(&mut snapshot, b"k", b"before", 0);
    encoder.entry(&mut snapshot, b"k", &sparse_string(), 200);
    encoder.end(&mut snapshot);
    encode::command(&mut set, &["RPUSH", "k", "before"]);
    encode::set(&mut set, b"k", &sparse_string(), 200);
    encode::command(&mut restore, &["SET", "k", "before"]);
    let payload = dump_string(&sparse_string());
    let args: [&[u8]; 6] = [b"RESTORE", b"k", b"200", &payload, b"REPLACE", b"ABSTTL"];
    encode::command(&mut restore, &args);
    for file in [snapshot, set, restore] {
        let mut sink = load_sink(&file);
        let reads = "STRLEN k; BITCOUNT k; GETRANGE k 1048576 1048576; PEXPIRETIME k";
        assert_eq!(
            sink.store.run(reads),
            format!("[:{LONG_STRING_LEN} :4 $x :200]")
        );
        assert!(sink.command_count < 10, "zeros were written");
    }
}

#[test]
fn set_with_a_long_value_honours_its_options_and_replay_continues() {
    let value = vec![b'v'; LONG_STRING_LEN];
    for (option, expected) in [
        (None, "[:3145729 :-1]"),
        (Some("NX"), "[:2 :200]"),
        (Some("KEEPTTL"), "[:3145729 :200]"),
    ] {
        let mut file = Vec::new();
        encode::set(&mut file, b"k", b"a", 200);
        let mut set = vec![&b"SET"[..], b"k", &value];
        set.extend(option.map(str::as_bytes));
        encode::command(&mut file, &set);
        encode::command(&mut file, &["APPEND", "k", "z"]);
        let mut sink = load_sink(&file);
        assert_eq!(sink.store.run("STRLEN k; PEXPIRETIME k"), expected);
    }
}

#[test]
fn a_torn_set_command_with_a_long_value_is_not_loaded() {
    let mut file = Vec::new();
    encode::set(&mut file, b"k", &sparse_string(), 200);
    for missing in [1, 15, 22, LONG_STRING_LEN / 2] {
        let sink = load_sink(&file[..file.len() - missing]);
        assert!(sink.store.is_empty(), "{missing}");
    }
}
