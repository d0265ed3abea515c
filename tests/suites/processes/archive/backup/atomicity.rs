//! A single node's backup is a consistent snapshot of all ranges, despite concurrent writes.

use std::io;
use std::thread;

use trilith_tests::{Client, Reply, ServerOptions};

use crate::support::{CommandExt, cli};

const KEYS: usize = 40;

fn keys(prefix: &str) -> impl Iterator<Item = String> {
    (0..KEYS).map(move |number| format!("{prefix}:{number}"))
}

/// Increments all counters in one transaction, and moves the one job to the next list.
fn write_round(client: &mut Client, round: usize) -> io::Result<()> {
    let list = |number: usize| format!("list:{}", number % KEYS);
    let split = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let mut commands = vec![split("MULTI")];
    commands.extend(keys("counter").map(|key| vec!["INCR".to_owned(), key]));
    commands.push(split("EXEC"));
    let (from, to) = (list(round), list(round + 1));
    commands.push(split(&format!("LMOVE {from} {to} LEFT LEFT")));
    let moved = client.pipeline(&commands)?.pop();
    assert_eq!(moved, Some(Reply::bulk("job")));
    Ok(())
}

fn query_all(client: &mut Client, command: &str, prefix: &str) -> io::Result<Vec<Reply>> {
    let commands: Vec<_> = keys(prefix).map(|key| vec![command.into(), key]).collect();
    client.pipeline(&commands)
}

#[test]
fn a_single_node_backup_keeps_transactions_and_lmove_atomic() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let [data, backup, into] = ["data", "backup", "into"].map(|name| root.path().join(name));
    let options = ServerOptions::default().appendfsync("everysec");
    let server = options.start(&data)?;
    let mut client = server.connect()?;
    client.call(&["RPUSH", "list:0", "job"])?;
    write_round(&mut client, 0)?;
    thread::scope(|scope| {
        let tool = scope.spawn(|| cli::backup(server.address(), &backup).succeeds());
        let mut rounds = (1..).take_while(|_| !tool.is_finished());
        rounds.try_for_each(|round| write_round(&mut client, round))
    })?;

    cli::restore(&backup, &into).succeeds();
    let restored = options.start(&into)?;
    let mut client = restored.connect()?;
    let mut counters = query_all(&mut client, "GET", "counter")?;
    counters.dedup();
    assert!(matches!(counters[..], [Reply::Bulk(_)]), "{counters:?}");
    let mut lengths = query_all(&mut client, "LLEN", "list")?;
    lengths.retain(|length| *length != Reply::Integer(0));
    assert_eq!(lengths, [Reply::Integer(1)]);
    Ok(())
}
