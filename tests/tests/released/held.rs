//! The fixtures: what there is, what each holds, and whether a server has it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use trilith_tests::cluster::await_some;
use trilith_tests::{Client, Reply, source};

use crate::released::answers::{answers, assert_answers};

/// A key, its value, and what PEXPIRETIME says of it.
struct Pair {
    key: Vec<u8>,
    value: Vec<u8>,
    deadline_ms: i64,
}

/// The folders of the released versions.
pub fn versions() -> Vec<PathBuf> {
    let entries = fs::read_dir(source::root().join("tests/fixtures")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    found.sort();
    assert!(!found.is_empty());
    found
}

/// Unpacks a fixture into a folder, under its own name there.
pub fn unpack(version: &Path, name: &str, to: &Path) -> PathBuf {
    let archive = version.join(name).with_extension("tar.xz");
    let mut tar = Command::new("tar");
    let status = tar.arg("-C").arg(to).arg("-xJf").arg(&archive).status();
    assert!(status.unwrap().success(), "{}", archive.display());
    to.join(name)
}

/// What a fixture held when it was made.
fn held(version: &Path, name: &str) -> Vec<Pair> {
    let text = fs::read_to_string(version.join(name).with_extension("jsonl")).unwrap();
    let pairs: Vec<Pair> = text.lines().map(pair).collect();
    assert!(pairs.len() > 100, "{} in {name}", pairs.len());
    pairs
}

fn pair(line: &str) -> Pair {
    let (key, value, deadline_ms): (String, String, i64) = serde_json::from_str(line).unwrap();
    // Bytes are written as code points.
    let bytes = |text: String| {
        let chars = text.chars();
        chars.map(|char| u8::try_from(char).unwrap()).collect()
    };
    Pair {
        key: bytes(key),
        value: bytes(value),
        deadline_ms,
    }
}

/// Whether its time has come since the fixture was made.
fn is_gone(pair: &Pair) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    (0..=now.as_millis() as i64).contains(&pair.deadline_ms)
}

/// What a server answers to a command for each key.
fn ask(client: &mut Client, command: &str, pairs: &[Pair]) -> io::Result<Vec<Reply>> {
    let keys = pairs.iter().map(|pair| pair.key.clone());
    let commands: Vec<Vec<Vec<u8>>> = keys.map(|key| vec![command.into(), key]).collect();
    client.pipeline(&commands)
}

/// Waits until a server has an answer for each key: in a cluster, until all ranges have leaders.
pub fn await_answers(client: &mut Client, version: &Path, name: &str) -> io::Result<()> {
    let pairs = held(version, name);
    await_some("answers for all keys", Duration::from_secs(60), || {
        let replies = ask(client, "GET", &pairs).ok()?;
        let is_error = |reply: &Reply| matches!(reply, Reply::Error(_));
        (!replies.iter().any(is_error)).then_some(())
    })
}

/// Fails unless a server answers all that a fixture held, but for what has expired since.
pub fn assert_has(client: &mut Client, version: &Path, name: &str) -> io::Result<()> {
    let pairs = held(version, name);
    let values = ask(client, "GET", &pairs)?;
    let deadlines = ask(client, "PEXPIRETIME", &pairs)?;
    for (pair, found) in pairs.iter().zip(values.into_iter().zip(deadlines)) {
        let expected = match is_gone(pair) {
            true => (Reply::Nil, Reply::Integer(-2)),
            false => (Reply::bulk(&pair.value), Reply::Integer(pair.deadline_ms)),
        };
        let key = pair.key.escape_ascii();
        assert!(found == expected, "{name}, {key}: {found:?}");
    }
    assert_answers(client, version, name)
}

/// The same of a server that is alone, which has no other keys.
pub fn assert_has_only(client: &mut Client, version: &Path, name: &str) -> io::Result<()> {
    assert_has(client, version, name)?;
    let pairs = held(version, name).into_iter();
    let mut counts = [0; 16];
    counts[0] = pairs.filter(|pair| !is_gone(pair)).count();
    for (database, command, _) in answers(version, name)? {
        counts[usize::from(database)] += usize::from(command[0] == "TYPE");
    }
    for (database, count) in counts.into_iter().enumerate().rev() {
        client.call(&["SELECT", &database.to_string()])?;
        let keys = client.call(&["KEYS", "*"])?;
        let is_all = matches!(&keys, Reply::Array(keys) if keys.len() == count);
        assert!(is_all, "{name}, database {database}: {keys:?}");
    }
    Ok(())
}

/// Fails unless a server has the fixtures' user, with its password and its rights.
pub fn assert_has_user(client: &mut Client) -> io::Result<()> {
    let login = ["AUTH", "reader", "a reader's password"];
    assert_eq!(client.call(&login)?, Reply::ok());
    assert_eq!(client.call(&["GET", "user:000"])?, Reply::bulk("name of 0"));
    let refused = client.call(&["SET", "user:000", ""])?;
    assert!(matches!(refused, Reply::Error(text) if text.starts_with("NOPERM")));
    Ok(())
}
