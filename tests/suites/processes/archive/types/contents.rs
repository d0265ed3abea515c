//! A server's contents, normalised so that Trilith and Redis can be compared.

use std::collections::BTreeMap;
use std::io;

use trilith_tests::{Client, Reply};

use crate::support::split_args;

/// Lines that describe each key, by database and name.
pub type Contents = BTreeMap<(u8, String), Vec<String>>;

/// The fields of XINFO STREAM that describe the content and exist in all versions.
const STREAM_FIELDS: [&str; 5] = [
    "length",
    "last-generated-id",
    "max-deleted-entry-id",
    "entries-added",
    "groups",
];

fn format_reply(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) => text.clone(),
        Reply::Error(text) => panic!("{text}"),
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) => bytes.escape_ascii().to_string(),
        Reply::Nil => "nil".to_owned(),
        Reply::Array(items) => items.iter().map(format_reply).collect::<Vec<_>>().join(" "),
    }
}

/// Sends a command line and returns the reply, as one string per item.
fn fetch(client: &mut Client, line: &str) -> io::Result<Vec<String>> {
    Ok(match client.call(&split_args(line))? {
        Reply::Array(items) => items.iter().map(format_reply).collect(),
        other => vec![format_reply(&other)],
    })
}

/// Joins the items into groups of `width`, and sorts the groups.
fn sorted_groups(items: &[String], width: usize) -> Vec<String> {
    let mut groups: Vec<String> = items.chunks(width).map(|group| group.join(" ")).collect();
    groups.sort();
    groups
}

/// Reads all databases of a server. A cluster node returns only the keys of the ranges that it leads.
pub fn contents(client: &mut Client) -> io::Result<Contents> {
    // Let the workload's shortest TTLs expire.
    std::thread::sleep(std::time::Duration::from_millis(5));
    let mut all = Contents::new();
    for database in (0..16).rev() {
        fetch(client, &format!("SELECT {database}"))?;
        for key in fetch(client, "KEYS *")? {
            let mut lines = fetch(client, &format!("TYPE {key}"))?;
            lines.extend(read_value(client, &lines[0], &key)?);
            lines.extend(fetch(client, &format!("PEXPIRETIME {key}"))?);
            all.insert((database, key), lines);
        }
    }
    Ok(all)
}

fn read_value(client: &mut Client, key_type: &str, key: &str) -> io::Result<Vec<String>> {
    match key_type {
        "string" if key.starts_with("{v}") => fetch(client, &format!("PFCOUNT {key} {key}")),
        "string" => fetch(client, &format!("GET {key}")),
        "list" => fetch(client, &format!("LRANGE {key} 0 -1")),
        "set" => fetch(client, &format!("SMEMBERS {key}")).map(|all| sorted_groups(&all, 1)),
        "hash" => read_hash(client, key),
        "zset" => {
            let mut lines = fetch(client, &format!("ZRANGE {key} 0 -1 WITHSCORES"))?;
            // Redis 7.0 writes the same scores with more digits.
            for score in lines.iter_mut().skip(1).step_by(2) {
                *score = score.parse::<f64>().unwrap().to_string();
            }
            Ok(lines)
        }
        _ => read_stream(client, key),
    }
}

fn read_hash(client: &mut Client, key: &str) -> io::Result<Vec<String>> {
    let mut lines = sorted_groups(&fetch(client, &format!("HGETALL {key}"))?, 2);
    let Reply::Array(fields) = client.call(&["HKEYS", key])? else {
        panic!("{key} has no fields")
    };
    let count = fields.len().to_string();
    let mut args = Vec::from(["HPEXPIRETIME", key, "FIELDS", &count].map(str::as_bytes));
    args.extend(fields.iter().map(|field| match field {
        Reply::Bulk(name) => &name[..],
        other => panic!("{other:?}"),
    }));
    // Redis 7.0 lacks this command.
    if let Reply::Array(deadlines) = client.call(&args)? {
        for (field, deadline) in fields.iter().zip(&deadlines) {
            if *deadline != Reply::Integer(-1) {
                let [field, deadline] = [field, deadline].map(format_reply);
                lines.push(format!("{field} expires at {deadline}"));
            }
        }
    }
    lines.sort();
    Ok(lines)
}

/// Reads a stream and its consumer groups, omitting idle times.
fn read_stream(client: &mut Client, key: &str) -> io::Result<Vec<String>> {
    let mut lines = fetch(client, &format!("XRANGE {key} - +"))?;
    let info = sorted_groups(&fetch(client, &format!("XINFO STREAM {key}"))?, 2);
    let is_content = |field: &String| STREAM_FIELDS.iter().any(|name| field.starts_with(name));
    lines.extend(info.into_iter().filter(is_content));
    for group in fetch(client, &format!("XINFO GROUPS {key}"))? {
        let fields: Vec<&str> = group.split(' ').collect();
        lines.push([&fields[..4], &fields[6..]].concat().join(" "));
        for pending in fetch(client, &format!("XPENDING {key} {} - + 9999", fields[1]))? {
            let fields: Vec<&str> = pending.split(' ').collect();
            let (id, owner, deliveries) = (fields[0], fields[1], fields[3]);
            lines.push(format!("{id} of {owner}, {deliveries} times"));
        }
    }
    Ok(lines)
}

/// Removes state that Redis's own replication loses: a group's read counter, and consumers that never received an entry.
pub fn strip_unreplicated(mut all: Contents) -> Contents {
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

/// Panics at the first difference, with `label` in the message.
#[track_caller]
pub fn assert_same(found: &Contents, expected: &Contents, label: &str) {
    for key in expected.keys().chain(found.keys()) {
        let (found, expected) = (found.get(key), expected.get(key));
        let (Some(found), Some(expected)) = (found, expected) else {
            panic!("{label}: {key:?} is {found:?} instead of {expected:?}");
        };
        for line in 0..found.len().max(expected.len()) {
            assert_eq!(
                found.get(line),
                expected.get(line),
                "{label}: line {line} of {key:?}, a {}",
                expected[0]
            );
        }
    }
    assert!(expected.len() > 10, "{label}: too little to compare");
}
