//! CLIENT LIST.

use bytes::Bytes;
use trilith_redis::command::{Reply, parse_integer};

use super::Clients;

/// Answers what is known of the connections that `words` choose: those behind LIST.
pub fn list(words: &[Bytes], clients: &Clients) -> Result<Reply, Reply> {
    let mut entries = clients.all();
    // Those that have been told to end count as gone.
    entries.retain(|entry| !entry.outbox.is_cut());
    match words {
        [] => {}
        [word, kind] if word.eq_ignore_ascii_case(b"type") => {
            let kind = client_type(kind)?;
            entries.retain(|entry| entry.kind() == kind);
        }
        [word, ids @ ..] if word.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            let id = |word: &Bytes| {
                let id = parse_integer(word).and_then(|id| u64::try_from(id).ok());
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

/// A kind of clients by its name. There are no masters among them.
pub(super) fn client_type(word: &Bytes) -> Result<&'static str, Reply> {
    Ok(match word.to_ascii_lowercase().as_slice() {
        b"normal" => "normal",
        b"pubsub" => "pubsub",
        b"replica" | b"slave" => "replica",
        b"master" => "none",
        _ => {
            let shown = String::from_utf8_lossy(word).into_owned();
            return Err(Reply::Error(
                format!("ERR Unknown client type '{shown}'").into(),
            ));
        }
    })
}
