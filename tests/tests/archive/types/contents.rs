//! Everything that a server holds, in a form in which Trilith and Redis can be compared.

use std::collections::BTreeMap;
use std::io;

use trilith_tests::{Client, Reply};

/// Lines that describe each key, by database and name.
pub type Contents = BTreeMap<(u8, String), Vec<String>>;

/// The fields of XINFO STREAM that are about the content, and that all versions have.
const STREAM_FACTS: [&str; 5] = [
    "length",
    "last-generated-id",
    "max-deleted-entry-id",
    "entries-added",
    "groups",
];

fn show(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) => text.clone(),
        Reply::Error(text) => panic!("{text}"),
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) => bytes.escape_ascii().to_string(),
        Reply::Nil => "nil".to_owned(),
        Reply::Array(items) => items.iter().map(show).collect::<Vec<_>>().join(" "),
    }
}

/// The reply to a line, with one string for each item.
fn ask(client: &mut Client, line: &str) -> io::Result<Vec<String>> {
    Ok(match client.call(&line.split(' ').collect::<Vec<_>>())? {
        Reply::Array(items) => items.iter().map(show).collect(),
        other => vec![show(&other)],
    })
}

/// Groups of `width` items, in order.
fn sorted(items: &[String], width: usize) -> Vec<String> {
    let mut groups: Vec<String> = items.chunks(width).map(|group| group.join(" ")).collect();
    groups.sort();
    groups
}

/// Reads all databases of a server; of a cluster's node, the keys that it leads.
pub fn contents(client: &mut Client) -> io::Result<Contents> {
    // The workload's shortest deadlines pass.
    std::thread::sleep(std::time::Duration::from_millis(5));
    let mut all = Contents::new();
    for database in (0..16).rev() {
        ask(client, &format!("SELECT {database}"))?;
        for key in ask(client, "KEYS *")? {
            let mut lines = ask(client, &format!("TYPE {key}"))?;
            lines.extend(value(client, &lines[0], &key)?);
            lines.extend(ask(client, &format!("PEXPIRETIME {key}"))?);
            all.insert((database, key), lines);
        }
    }
    Ok(all)
}

fn value(client: &mut Client, of: &str, key: &str) -> io::Result<Vec<String>> {
    match of {
        "string" if key.starts_with("{v}") => ask(client, &format!("PFCOUNT {key} {key}")),
        "string" => ask(client, &format!("GET {key}")),
        "list" => ask(client, &format!("LRANGE {key} 0 -1")),
        "set" => Ok(sorted(&ask(client, &format!("SMEMBERS {key}"))?, 1)),
        "hash" => hash(client, key),
        "zset" => {
            let mut lines = ask(client, &format!("ZRANGE {key} 0 -1 WITHSCORES"))?;
            // Redis 7.0 writes the same scores with more digits.
            for score in lines.iter_mut().skip(1).step_by(2) {
                *score = score.parse::<f64>().unwrap().to_string();
            }
            Ok(lines)
        }
        _ => stream(client, key),
    }
}

fn hash(client: &mut Client, key: &str) -> io::Result<Vec<String>> {
    let mut lines = sorted(&ask(client, &format!("HGETALL {key}"))?, 2);
    let Reply::Array(fields) = client.call(&["HKEYS", key])? else {
        panic!("{key} has no fields")
    };
    let count = fields.len().to_string();
    let mut words = Vec::from(["HPEXPIRETIME", key, "FIELDS", &count].map(str::as_bytes));
    words.extend(fields.iter().map(|field| match field {
        Reply::Bulk(name) => &name[..],
        other => panic!("{other:?}"),
    }));
    // Redis 7.0 does not know the command.
    if let Reply::Array(deadlines) = client.call(&words)? {
        let expiring = fields
            .iter()
            .zip(deadlines)
            .filter(|(_, deadline)| *deadline != Reply::Integer(-1));
        lines
            .extend(expiring.map(|(field, deadline)| {
                format!("{} expires at {}", show(field), show(&deadline))
            }));
    }
    lines.sort();
    Ok(lines)
}

/// Leaves out idle times.
fn stream(client: &mut Client, key: &str) -> io::Result<Vec<String>> {
    let mut lines = ask(client, &format!("XRANGE {key} - +"))?;
    let facts = sorted(&ask(client, &format!("XINFO STREAM {key}"))?, 2);
    lines.extend(
        facts
            .into_iter()
            .filter(|fact| STREAM_FACTS.iter().any(|name| fact.starts_with(name))),
    );
    for group in ask(client, &format!("XINFO GROUPS {key}"))? {
        let words: Vec<&str> = group.split(' ').collect();
        lines.push([&words[..4], &words[6..]].concat().join(" "));
        for pending in ask(client, &format!("XPENDING {key} {} - + 9999", words[1]))? {
            let words: Vec<&str> = pending.split(' ').collect();
            lines.push(format!("{} of {}, {} times", words[0], words[1], words[3]));
        }
    }
    Ok(lines)
}

/// Without what the source's own replicas lose: a group's counter of reads, and consumers that never got an entry.
pub fn as_replicated(mut all: Contents) -> Contents {
    for lines in all.values_mut() {
        for line in lines {
            line.truncate(line.find(" entries-read ").unwrap_or(line.len()));
            if let (Some(from), Some(to)) =
                (line.find(" consumers "), line.find(" last-delivered-id "))
            {
                line.replace_range(from..to, "");
            }
        }
    }
    all
}

/// Fails at the first difference, which it names with `what`.
#[track_caller]
pub fn assert_same(found: &Contents, expected: &Contents, what: &str) {
    for key in expected.keys().chain(found.keys()) {
        let (Some(found), Some(expected)) = (found.get(key), expected.get(key)) else {
            panic!(
                "{what}: {key:?} is {:?} instead of {:?}",
                found.get(key),
                expected.get(key)
            );
        };
        for line in 0..found.len().max(expected.len()) {
            assert_eq!(
                found.get(line),
                expected.get(line),
                "{what}: line {line} of {key:?}, a {}",
                expected[0]
            );
        }
    }
    assert!(expected.len() > 10, "{what}: too little to compare");
}
