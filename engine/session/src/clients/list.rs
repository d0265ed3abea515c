//! CLIENT LIST.

use bytes::Bytes;
use trilith_redis::command::{Reply, parse_integer};

use super::Clients;

/// Handles CLIENT LIST; `args` follows the subcommand name.
pub fn list(args: &[Bytes], clients: &Clients) -> Result<Reply, Reply> {
    let mut entries = clients.all();
    // Omit connections that are closing.
    entries.retain(|entry| !entry.outbox.is_closed());
    match args {
        [] => {}
        [arg, kind] if arg.eq_ignore_ascii_case(b"type") => {
            let kind = client_type(kind)?;
            entries.retain(|entry| entry.kind() == kind);
        }
        [arg, ids @ ..] if arg.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            let id = |arg: &Bytes| {
                let id = parse_integer(arg).and_then(|id| u64::try_from(id).ok());
                id.filter(|id| *id > 0)
                    .ok_or(Reply::error("ERR Invalid client ID"))
            };
            let ids = ids.iter().map(id).collect::<Result<Vec<_>, _>>()?;
            entries.retain(|entry| ids.contains(&entry.id));
        }
        _ => return Err(Reply::SYNTAX),
    }
    let now_s = clients.now_s();
    let lines = entries.iter().map(|entry| entry.describe(now_s) + "\n");
    Ok(Reply::Verbatim(lines.collect()))
}

/// Parses a client type. `master` is accepted, but matches no client.
pub(super) fn client_type(arg: &Bytes) -> Result<&'static str, Reply> {
    Ok(match arg.to_ascii_lowercase().as_slice() {
        b"normal" => "normal",
        b"pubsub" => "pubsub",
        b"replica" | b"slave" => "replica",
        b"master" => "none",
        _ => {
            let text = format!("ERR Unknown client type '{}'", String::from_utf8_lossy(arg));
            return Err(Reply::Error(text.into()));
        }
    })
}
