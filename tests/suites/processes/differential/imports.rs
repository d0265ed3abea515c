//! Imports AOFs in which Redis and Valkey have logged their newer commands.

use std::io;

use trilith_tests::client::encode;
use trilith_tests::redis::Oracle;
use trilith_tests::{Reply, Server};

use crate::support::{ClientExt, CommandExt, cli, split_args};

/// Commands that both Redis and Valkey support. The keys are single letters.
const COMMON_COMMANDS: &str = "MSETEX 3 a 1 b 2 c 3 NX EX 9000; SET a v IFEQ 1 KEEPTTL GET; SET b 5 IFEQ 2 EX 800; SET c 6 IFEQ 3;
    MSETEX 2 b 7 d 8 KEEPTTL; MSETEX 2 e 1 f 2; MSETEX 1 e 3 PXAT 1 XX";

/// Runs the commands on the reference server, imports its AOF, and compares the keys. The AOF starts with keys whose TTL
/// has long passed, but was removed in time by a later command.
fn assert_imported(oracle: Oracle, commands: &str) -> io::Result<()> {
    if !oracle.is_installed() {
        return Ok(());
    }
    let (from, into) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let preamble = ["MSETEX 2 p 1 q 2 PXAT 1000", "PERSIST p", "SET q 3 IFEQ 2"];
    let preamble = preamble.map(|line| encode(&split_args(line)));
    std::fs::write(from.path().join("appendonly.aof"), preamble.concat())?;
    let args = ["--appendonly", "yes", "--appendfsync", "always"];
    let source = oracle.start(from.path(), &args)?;
    let mut source_client = source.connect()?;
    assert_eq!(source_client.execute("EXISTS p q"), Reply::Integer(2));
    for line in COMMON_COMMANDS.split(';').chain(commands.split(';')) {
        let reply = source_client.call(&Vec::from_iter(line.split_whitespace()))?;
        assert!(
            !matches!(reply, Reply::Error(_) | Reply::Nil | Reply::Integer(0)),
            "{line}: {reply:?}"
        );
    }
    let store = into.path().join("store");
    cli::import(from.path(), &store).succeeds();
    let target = Server::start(&store)?;
    let mut target_client = target.connect()?;
    for key in ('a'..='z').map(String::from) {
        let reads = [
            vec!["GET", &key],
            vec!["PEXPIRETIME", &key],
            vec!["ZRANGE", &key, "0", "-1", "WITHSCORES"],
        ];
        let imported = target_client.pipeline(&reads)?;
        assert_eq!(imported, source_client.pipeline(&reads)?, "{key}");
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
