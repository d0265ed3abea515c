//! Stream commands in the forms that only an AOF or a replication stream has.
//!
//! The records of idempotent producers are dropped, as they are from an RDB value. XNACK is left alone, because no other
//! command has its effect: an import rejects it by name, and `follow` copies its key again.

use bytes::Bytes;

use super::commands::{UNCHECKED, Words, command};

/// Rewrites a logged stream command as one that has the same effect when a client sends it. Other commands are unchanged.
pub fn rewrite_logged(words: &mut Vec<Bytes>) {
    let [name, key, _, ..] = &words[..] else {
        return;
    };
    let is = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
    if is("xadd") || is("xtrim") {
        rewrite_options(words);
    } else if is("xcfgset") || is("xidmprecord") {
        *words = without_effect(key);
    } else if is("xsetid") {
        words.splice(3..3, UNCHECKED.map(Bytes::from));
    }
}

fn rewrite_options(words: &mut Words) {
    let (mut at, mut is_idempotent) = (2, false);
    while let [option, next, rest @ ..] = words.get(at..).unwrap_or_default() {
        match &option.to_ascii_lowercase()[..] {
            b"nomkstream" | b"keepref" | b"delref" | b"acked" => at += 1,
            b"maxlen" | b"minid" if next == "=" || next == "~" => at += 3,
            b"maxlen" | b"minid" => at += 2,
            // Redis logs an approximate trim as the exact one that it came to, and then ignores its LIMIT.
            b"limit" => drop(words.drain(at..at + 2)),
            name @ (b"idmp" | b"idmpauto") if !rest.is_empty() => {
                is_idempotent = true;
                words.drain(at..at + if name == b"idmp" { 3 } else { 2 });
            }
            // Redis also logs a duplicate that it has suppressed. Only that has no ID.
            b"*" if is_idempotent => return *words = without_effect(&words[1]),
            _ => return,
        }
    }
}

/// A write that changes nothing.
fn without_effect(key: &Bytes) -> Words {
    command("XTRIM", key, ["MINID", "0"].map(Bytes::from))
}
