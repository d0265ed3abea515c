//! The backup of a lone node is one state of all ranges, whatever clients do meanwhile.

use std::io;
use std::thread;

use trilith_tests::{Client, Reply, ServerOptions};

use crate::archive::files::{succeeds, text};

const KEYS: usize = 40;

fn keys(stem: &str) -> impl Iterator<Item = String> {
    (0..KEYS).map(move |number| format!("{stem}:{number}"))
}

/// Increments all counters in one transaction, and moves the one job to the next list.
fn step(client: &mut Client, round: usize) -> io::Result<()> {
    let list = |number: usize| format!("list:{}", number % KEYS);
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let mut commands = vec![words("MULTI")];
    commands.extend(keys("counter").map(|key| vec!["INCR".to_owned(), key]));
    commands.push(words("EXEC"));
    let (from, to) = (list(round), list(round + 1));
    commands.push(words(&format!("LMOVE {from} {to} LEFT LEFT")));
    let moved = client.pipeline(&commands)?.pop();
    assert_eq!(moved, Some(Reply::bulk("job")));
    Ok(())
}

fn ask_all(client: &mut Client, command: &str, stem: &str) -> io::Result<Vec<Reply>> {
    let commands: Vec<_> = keys(stem).map(|key| vec![command.into(), key]).collect();
    client.pipeline(&commands)
}

#[test]
fn the_backup_of_a_lone_node_tears_no_transaction_and_no_lmove() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let [data, backup, into] = ["data", "backup", "into"].map(|name| root.path().join(name));
    let options = ServerOptions::default().appendfsync("everysec");
    let server = options.start(&data)?;
    let mut client = server.connect()?;
    client.call(&["RPUSH", "list:0", "job"])?;
    step(&mut client, 0)?;
    let at = server.address().to_string();
    thread::scope(|scope| {
        let tool = scope.spawn(|| succeeds(&["backup", "--at", &at, "--to", text(&backup)]));
        let mut rounds = (1..).take_while(|_| !tool.is_finished());
        rounds.try_for_each(|round| step(&mut client, round))
    })?;

    succeeds(&["restore", "--from", text(&backup), "--into", text(&into)]);
    let restored = options.start(&into)?;
    let mut client = restored.connect()?;
    let mut counters = ask_all(&mut client, "GET", "counter")?;
    counters.dedup();
    assert!(matches!(counters[..], [Reply::Bulk(_)]), "{counters:?}");
    let mut lengths = ask_all(&mut client, "LLEN", "list")?;
    lengths.retain(|length| *length != Reply::Integer(0));
    assert_eq!(lengths, [Reply::Integer(1)]);
    Ok(())
}
