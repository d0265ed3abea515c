//! What a released version answered about its collections, databases and functions; today's must answer the same.

use std::fs;
use std::io;
use std::path::Path;

use serde_json::{Value, json};
use trilith_tests::{Client, Reply};

use crate::released::held::unpack;

/// A command in a database, and its reply. Bytes are written as code points.
pub type Answer = (u8, Vec<String>, Value);

/// Whether a version has more than strings in database 0.
pub fn has_types(version: &Path) -> bool {
    version.join("answers.tar.xz").exists()
}

/// The answers of a fixture; none for a version without types.
pub fn answers(version: &Path, name: &str) -> io::Result<Vec<Answer>> {
    if !has_types(version) {
        return Ok(Vec::new());
    }
    let root = tempfile::tempdir()?;
    let folder = unpack(version, "answers", root.path());
    let text = fs::read_to_string(folder.join(name).with_extension("jsonl"))?;
    let answers = text.lines().map(serde_json::from_str);
    let answers: Vec<Answer> = answers.collect::<Result<_, _>>()?;
    assert!(!answers.is_empty(), "{name}");
    Ok(answers)
}

fn as_json(reply: Reply) -> Value {
    match reply {
        Reply::Simple(text) => json!(text),
        Reply::Error(text) => json!({ "error": text }),
        Reply::Integer(number) => json!(number),
        Reply::Bulk(bytes) => json!(bytes.into_iter().map(char::from).collect::<String>()),
        Reply::Nil => Value::Null,
        Reply::Array(items) => items.into_iter().map(as_json).collect(),
    }
}

/// A reply without what may differ: the order of hashes and sets, idle times, and how a stream is laid out.
fn comparable(command: &[String], reply: Value) -> Value {
    let Value::Array(mut items) = reply else {
        return reply;
    };
    let sorted = |width: usize| {
        let mut groups: Vec<Value> = items.chunks(width).map(|group| json!(group)).collect();
        groups.sort_by_cached_key(Value::to_string);
        groups
    };
    match (&*command[0], &*command[1]) {
        ("SMEMBERS", _) => items = sorted(1),
        ("HGETALL", _) => items = sorted(2),
        ("XINFO", "STREAM") => {
            items = sorted(2);
            items.retain(|field| !field[0].to_string().contains("radix-tree"));
        }
        ("XPENDING", _) => items.iter_mut().for_each(|entry| entry[2] = Value::Null),
        _ => {}
    }
    Value::Array(items)
}

/// Fails unless a server gives all answers of a fixture.
pub fn assert_answers(client: &mut Client, version: &Path, name: &str) -> io::Result<()> {
    for answers in answers(version, name)?.chunk_by(|one, other| one.0 == other.0) {
        let database = answers[0].0.to_string();
        assert_eq!(client.call(&["SELECT", &database])?, Reply::ok());
        let commands: Vec<_> = answers.iter().map(|answer| answer.1.clone()).collect();
        for ((_, command, expected), found) in answers.iter().zip(client.pipeline(&commands)?) {
            assert_eq!(
                comparable(command, as_json(found)),
                comparable(command, expected.clone()),
                "{name}, database {database}: {command:?}"
            );
        }
    }
    client.call(&["SELECT", "0"]).map(drop)
}
