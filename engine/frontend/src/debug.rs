//! The DEBUG subcommands that the test suites of Redis and of its clients need.

use std::time::Duration;

use bytes::Bytes;
use trilith_redis::collection::Limits;
use trilith_redis::command::{Reply, parse_integer, subcommand};

use crate::Host;
use crate::wait::sleep;

/// The smallest chunk size that tests may set.
const MIN_CHUNK_BYTES: usize = 64;

/// Executes DEBUG. `args` includes the command name.
pub async fn execute<H: Host>(args: &[Bytes], host: &H) -> Reply {
    let spec = match subcommand(args) {
        Ok(spec) => spec,
        Err(reply) => return reply,
    };
    match (spec.name, &args[2..]) {
        ("collection-limits", [packed, chunk]) => match parse_limits(packed, chunk) {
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
        ("set-active-expire", [enabled]) => match &enabled[..] {
            b"0" | b"1" => {
                host.set_active_expiry(**enabled == *b"1");
                Reply::OK
            }
            _ => Reply::SYNTAX,
        },
        ("sleep", [seconds]) => {
            let seconds = str::from_utf8(seconds)
                .ok()
                .and_then(|text| text.parse().ok());
            let time = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            let Some(time) = time else {
                return Reply::error("ERR value is not a valid float");
            };
            sleep(host, time).await;
            Reply::OK
        }
        _ => spec.help(),
    }
}

/// Parses collection limits, which may only be lowered from the defaults, to test large collections with little data.
fn parse_limits(packed: &[u8], chunk: &[u8]) -> Option<Limits> {
    let size = |arg, min, max| {
        let bytes = usize::try_from(parse_integer(arg)?).ok()?;
        (min..=max).contains(&bytes).then_some(bytes)
    };
    let defaults = Limits::default();
    Some(Limits {
        packed_bytes: size(packed, 0, defaults.packed_bytes)?,
        chunk_bytes: size(chunk, MIN_CHUNK_BYTES, defaults.chunk_bytes)?,
    })
}
