//! Lists and unpacks the fixtures, and compares a server's data with their expected contents.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, Reply, source};

use crate::released::replies::{assert_recorded_replies, recorded_replies};
use crate::support::{is_error, now_ms};

/// A key, its value and its PEXPIRETIME.
struct Record {
    key: Vec<u8>,
    value: Vec<u8>,
    deadline_ms: i64,
}

/// The fixture directories of the released versions.
pub fn versions() -> Vec<PathBuf> {
    let entries = fs::read_dir(source::root().join("tests/fixtures")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    found.sort();
    assert!(!found.is_empty());
    found
}

/// Unpacks a fixture into `to`, and returns the path of its subdirectory there.
pub fn unpack(version: &Path, name: &str, to: &Path) -> PathBuf {
    let archive = version.join(name).with_extension("tar.xz");
    let mut tar = Command::new("tar");
    let status = tar.arg("-C").arg(to).arg("-xJf").arg(&archive).status();
    assert!(status.unwrap().success(), "{}", archive.display());
    to.join(name)
}

/// The records that a fixture contained when it was created.
fn load_records(version: &Path, name: &str) -> Vec<Record> {
    let text = fs::read_to_string(version.join(name).with_extension("jsonl")).unwrap();
    let records: Vec<Record> = text.lines().map(parse_record).collect();
    assert!(records.len() > 100, "{} in {name}", records.len());
    records
}

fn parse_record(line: &str) -> Record {
    let (key, value, deadline_ms): (String, String, i64) = serde_json::from_str(line).unwrap();
    // Bytes are written as code points.
    let bytes = |text: String| {
        let chars = text.chars();
        chars.map(|char| u8::try_from(char).unwrap()).collect()
    };
    Record {
        key: bytes(key),
        value: bytes(value),
        deadline_ms,
    }
}

/// Whether the key has expired since the fixture was created.
fn is_expired(record: &Record) -> bool {
    (0..=now_ms() as i64).contains(&record.deadline_ms)
}

/// Runs the command on each key, and returns the replies.
fn query_each(client: &mut Client, command: &str, records: &[Record]) -> io::Result<Vec<Reply>> {
    let keys = records.iter().map(|record| record.key.clone());
    let commands: Vec<Vec<Vec<u8>>> = keys.map(|key| vec![command.into(), key]).collect();
    client.pipeline(&commands)
}

/// Waits until every key can be read without an error: in a cluster, until all ranges have leaders.
pub fn await_readable(client: &mut Client, version: &Path, name: &str) -> io::Result<()> {
    let records = load_records(version, name);
    poll_for("all keys to be readable", Duration::from_secs(60), || {
        let replies = query_each(client, "GET", &records).ok()?;
        (!replies.iter().any(is_error)).then_some(())
    })
}

/// Asserts that a server has all of a fixture's data, except keys that have since expired.
pub fn assert_has_data(client: &mut Client, version: &Path, name: &str) -> io::Result<()> {
    let records = load_records(version, name);
    let values = query_each(client, "GET", &records)?;
    let deadlines = query_each(client, "PEXPIRETIME", &records)?;
    for (record, found) in records.iter().zip(values.into_iter().zip(deadlines)) {
        let expected = match is_expired(record) {
            true => (Reply::Nil, Reply::Integer(-2)),
            false => (
                Reply::bulk(&record.value),
                Reply::Integer(record.deadline_ms),
            ),
        };
        let key = record.key.escape_ascii();
        assert!(found == expected, "{name}, {key}: {found:?}");
    }
    assert_recorded_replies(client, version, name)
}

/// Asserts that a single node has a fixture's data and no other keys.
pub fn assert_has_exact_data(client: &mut Client, version: &Path, name: &str) -> io::Result<()> {
    assert_has_data(client, version, name)?;
    let records = load_records(version, name).into_iter();
    let mut counts = [0; 16];
    counts[0] = records.filter(|record| !is_expired(record)).count();
    for (database, command, _) in recorded_replies(version, name)? {
        counts[usize::from(database)] += usize::from(command[0] == "TYPE");
    }
    for (database, count) in counts.into_iter().enumerate().rev() {
        client.call(&["SELECT", &database.to_string()])?;
        let keys = client.call(&["KEYS", "*"])?;
        let count_matches = matches!(&keys, Reply::Array(keys) if keys.len() == count);
        assert!(count_matches, "{name}, database {database}: {keys:?}");
    }
    Ok(())
}

/// Asserts that a server has the fixtures' user, with its password and permissions.
pub fn assert_has_user(client: &mut Client) -> io::Result<()> {
    let login = ["AUTH", "reader", "a reader's password"];
    assert_eq!(client.call(&login)?, Reply::ok());
    assert_eq!(client.call(&["GET", "user:000"])?, Reply::bulk("name of 0"));
    let reply = client.call(&["SET", "user:000", ""])?;
    assert!(matches!(reply, Reply::Error(text) if text.starts_with("NOPERM")));
    Ok(())
}
