//! DUMP and RESTORE of strings between the two servers.

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, Reply, ServerOptions};

/// Values of all kinds.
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
fn a_key_that_is_there_is_told_before_a_wrong_payload() {
    let directory = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let ours = options.start(&directory.path().join("store")).unwrap();
    let mut ours = ours.connect().unwrap();
    ours.call(&["SET", "there", "1"]).unwrap();
    let mut refused = |words: &[&str]| match ours.call(words).unwrap() {
        Reply::Error(text) => text,
        other => panic!("{other:?}"),
    };
    let busy = "BUSYKEY Target key name already exists.";
    let wrong = "ERR DUMP payload version or checksum are wrong";
    assert_eq!(refused(&["RESTORE", "there", "0", "rubbish"]), busy);
    assert_eq!(refused(&["RESTORE", "other", "0", "rubbish"]), wrong);
    assert_eq!(
        refused(&["RESTORE", "there", "0", "rubbish", "REPLACE"]),
        wrong
    );
}

fn pass_on(from: &mut Client, to: &mut Client, value: &str) {
    from.call(&["SET", "key", value]).unwrap();
    let Reply::Bulk(dumped) = from.call(&["DUMP", "key"]).unwrap() else {
        panic!("no dump of {value:?}");
    };
    let restore: [&[u8]; 5] = [b"RESTORE", b"key", b"0", &dumped, b"REPLACE"];
    assert_eq!(to.call(&restore).unwrap(), Reply::ok(), "{value:?}");
    assert_eq!(to.call(&["GET", "key"]).unwrap(), Reply::bulk(value));
}

#[test]
fn a_value_that_one_server_dumps_the_other_restores() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let theirs = Oracle::Redis
        .start(directory.path(), &["--appendonly", "no"])
        .unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let ours = options.start(&directory.path().join("store")).unwrap();
    let mut theirs = theirs.connect().unwrap();
    let mut ours = ours.connect().unwrap();
    let long = ["ab".repeat(10_000), "0123456789".repeat(7)];
    for value in VALUES.into_iter().chain(long.iter().map(String::as_str)) {
        pass_on(&mut theirs, &mut ours, value);
        pass_on(&mut ours, &mut theirs, value);
    }
}
