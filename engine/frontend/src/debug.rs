//! DEBUG: what the test suites of clients, and of Redis, ask of a server.

use std::time::Duration;

use bytes::Bytes;
use trilith_redis::collection::Limits;
use trilith_redis::command::{Reply, parse_integer, subcommand};

use crate::Host;
use crate::wait::sleep;

/// The least size of a collection's node that tests may ask for.
const NODE_BYTES_MIN: usize = 64;

/// The reply to DEBUG; `words` are all of it.
pub async fn answer<H: Host>(words: &[Bytes], host: &H) -> Reply {
    let row = match subcommand(words) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    match (row.name, &words[2..]) {
        ("collection-limits", [packed, node]) => match limits(packed, node) {
            Some(limits) => {
                host.store().set_limits(limits);
                Reply::OK
            }
            None => Reply::NOT_AN_INTEGER,
        },
        ("log", [message]) => {
            tracing::info!(message = %String::from_utf8_lossy(message), "DEBUG LOG");
            Reply::OK
        }
        ("set-active-expire", [switch]) => match &switch[..] {
            b"0" | b"1" => {
                host.set_active_expiry(**switch == *b"1");
                Reply::OK
            }
            _ => Reply::SYNTAX,
        },
        ("sleep", [seconds]) => {
            let seconds = std::str::from_utf8(seconds)
                .ok()
                .and_then(|text| text.parse().ok());
            let time = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            let Some(time) = time else {
                return Reply::error("ERR value is not a valid float");
            };
            sleep(host, time).await;
            Reply::OK
        }
        _ => row.help(),
    }
}

/// Limits between the least and the defaults: they are lowered to test large collections with little data.
fn limits(packed: &[u8], node: &[u8]) -> Option<Limits> {
    let size = |word, least, most| {
        let bytes = usize::try_from(parse_integer(word)?).ok()?;
        (least..=most).contains(&bytes).then_some(bytes)
    };
    let most = Limits::default();
    Some(Limits {
        packed_bytes: size(packed, 0, most.packed_bytes)?,
        chunk_bytes: size(node, NODE_BYTES_MIN, most.chunk_bytes)?,
    })
}
