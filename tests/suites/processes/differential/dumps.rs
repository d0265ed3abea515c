//! DUMP and RESTORE of strings between the two servers.

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, Reply, ServerOptions};

use crate::differential::with_servers;
use crate::support::ClientExt;

/// String values that cover the different encodings.
const VALUES: [&str; 18] = [
    "",
    "0",
    "1",
    "-1",
    "42",
    "9999",
    "9223372036854775807",
    "-9223372036854775808",
    "3.0e3",
    "10.5",
    "0.1",
    "-0",
    "1e-18",
    "foobar",
    "ohmytext",
    "mynewtext",
    "\u{0}\u{ff}\u{80}",
    "a somewhat longer value, longer than Redis embeds",
];

#[test]
fn restore_reports_an_existing_key_before_an_invalid_payload() {
    let directory = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let server = options.start(&directory.path().join("store")).unwrap();
    let mut client = server.connect().unwrap();
    client.call(&["SET", "there", "1"]).unwrap();
    let mut error_of = |line| match client.execute(line) {
        Reply::Error(text) => text,
        other => panic!("{other:?}"),
    };
    let busy = "BUSYKEY Target key name already exists.";
    let invalid = "ERR DUMP payload version or checksum are wrong";
    assert_eq!(error_of("RESTORE there 0 rubbish"), busy);
    assert_eq!(error_of("RESTORE other 0 rubbish"), invalid);
    assert_eq!(error_of("RESTORE there 0 rubbish REPLACE"), invalid);
}

fn dump_and_restore(from: &mut Client, to: &mut Client, value: &str) {
    from.call(&["SET", "key", value]).unwrap();
    let Reply::Bulk(payload) = from.call(&["DUMP", "key"]).unwrap() else {
        panic!("no dump of {value:?}");
    };
    let restore: [&[u8]; 5] = [b"RESTORE", b"key", b"0", &payload, b"REPLACE"];
    assert_eq!(to.call(&restore).unwrap(), Reply::ok(), "{value:?}");
    assert_eq!(to.call(&["GET", "key"]).unwrap(), Reply::bulk(value));
}

#[test]
fn each_server_restores_the_dumps_of_the_other() {
    with_servers(Oracle::Redis, |[mut oracle, mut client]| {
        let long = ["ab".repeat(10_000), "0123456789".repeat(7)];
        for value in VALUES.into_iter().chain(long.iter().map(String::as_str)) {
            dump_and_restore(&mut oracle, &mut client, value);
            dump_and_restore(&mut client, &mut oracle, value);
        }
    });
}
