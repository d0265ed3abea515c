//! Imports the forms in which Redis and Valkey log their newer commands.

use std::io;
use std::process::Command;

use trilith_tests::client::encode;
use trilith_tests::redis::Oracle;
use trilith_tests::{Reply, Server, server};

/// The keys are single letters.
const COMMON: &str = "MSETEX 3 a 1 b 2 c 3 NX EX 9000; SET a v IFEQ 1 KEEPTTL GET; SET b 5 IFEQ 2 EX 800; SET c 6 IFEQ 3;
    MSETEX 2 b 7 d 8 KEEPTTL; MSETEX 2 e 1 f 2; MSETEX 1 e 3 PXAT 1 XX";

/// Imports the AOF after these commands, and after a log of keys that were changed before their TTL ran out.
fn assert_imported(oracle: Oracle, commands: &str) -> io::Result<()> {
    if !oracle.is_installed() {
        return Ok(());
    }
    let (from, into) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let earlier = ["MSETEX 2 p 1 q 2 PXAT 1000", "PERSIST p", "SET q 3 IFEQ 2"];
    let earlier = earlier.map(|line| encode(&Vec::from_iter(line.split(' '))));
    std::fs::write(from.path().join("appendonly.aof"), earlier.concat())?;
    let source = oracle.start(
        from.path(),
        &["--appendonly", "yes", "--appendfsync", "always"],
    )?;
    let mut theirs = source.connect()?;
    assert_eq!(theirs.call(&["EXISTS", "p", "q"])?, Reply::Integer(2));
    for line in COMMON.split(';').chain(commands.split(';')) {
        let reply = theirs.call(&Vec::from_iter(line.split_whitespace()))?;
        assert!(
            !matches!(reply, Reply::Error(_) | Reply::Nil | Reply::Integer(0)),
            "{line}: {reply:?}"
        );
    }
    let store = into.path().join("store");
    let output = Command::new(server::binary()?)
        .arg("import")
        .arg(from.path())
        .arg("--into")
        .arg(&store)
        .output()?;
    assert!(output.status.success(), "{output:?}");
    let target = Server::start(&store)?;
    let mut ours = target.connect()?;
    for key in ('a'..='z').map(String::from) {
        let reads = [
            vec!["GET", &key],
            vec!["PEXPIRETIME", &key],
            vec!["ZRANGE", &key, "0", "-1", "WITHSCORES"],
        ];
        assert_eq!(ours.pipeline(&reads)?, theirs.pipeline(&reads)?, "{key}");
    }
    Ok(())
}

#[test]
fn newer_commands_of_redis_are_imported() -> io::Result<()> {
    assert_imported(
        Oracle::Redis,
        "SET a w IFDEQ f7042be43fb80714; SET g 1 IFNE 1; SET h 1 IFDNE f7042be43fb80714; DELEX f; DELEX d IFNE 1;
         INCREX i BYINT 5 EX 900; INCREX i BYFLOAT 1.5; BITOP DIFF j a b; BITOP DIFF1 k c a; BITOP ANDOR l a b c;
         BITOP ONE m a b i; ZADD y 0.1 a 7 b; ZUNIONSTORE z 2 y y WEIGHTS 2 0.1 AGGREGATE COUNT",
    )
}

#[test]
fn newer_commands_of_valkey_are_imported() -> io::Result<()> {
    assert_imported(Oracle::Valkey, "DELIFEQ f 2")
}
