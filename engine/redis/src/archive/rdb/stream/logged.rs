//! Rewrites the forms of stream commands that occur only in an AOF or a replication stream.
//!
//! The records of idempotent producers are dropped, as they are from an RDB value. XNACK is left unchanged, because no
//! other command has its effect: an import rejects it by name, and `follow` copies its key again.

use bytes::Bytes;

use super::commands::{Argv, SKIP_CHECK_OPTIONS, command};

/// Rewrites a logged stream command as one that has the same effect when a client sends it. Other commands are unchanged.
pub fn rewrite_logged(args: &mut Vec<Bytes>) {
    let [name, key, _, ..] = &args[..] else {
        return;
    };
    let is_command = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
    if is_command("xadd") || is_command("xtrim") {
        rewrite_options(args);
    } else if is_command("xcfgset") || is_command("xidmprecord") {
        *args = no_op(key);
    } else if is_command("xsetid") {
        args.splice(3..3, SKIP_CHECK_OPTIONS.map(Bytes::from));
    }
}

fn rewrite_options(args: &mut Argv) {
    let (mut at, mut is_idempotent) = (2, false);
    while let [option, next, rest @ ..] = args.get(at..).unwrap_or_default() {
        match &option.to_ascii_lowercase()[..] {
            b"nomkstream" | b"keepref" | b"delref" | b"acked" => at += 1,
            b"maxlen" | b"minid" if next == "=" || next == "~" => at += 3,
            b"maxlen" | b"minid" => at += 2,
            // Redis logs an approximate trim as the resulting exact trim, and then ignores its LIMIT.
            b"limit" => drop(args.drain(at..at + 2)),
            name @ (b"idmp" | b"idmpauto") if !rest.is_empty() => {
                is_idempotent = true;
                args.drain(at..at + if name == b"idmp" { 3 } else { 2 });
            }
            // Redis also logs suppressed duplicates, which are the only logged commands without an explicit ID.
            b"*" if is_idempotent => return *args = no_op(&args[1]),
            _ => return,
        }
    }
}

/// Returns a no-op write command for `key`.
fn no_op(key: &Bytes) -> Argv {
    command("XTRIM", key, ["MINID", "0"].map(Bytes::from))
}
