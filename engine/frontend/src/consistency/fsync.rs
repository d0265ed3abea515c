//! WAITAOF: fsyncs the WAL, which is what makes a write durable here, whatever `appendfsync` and `appendonly` are.
//!
//! An acknowledged write is in the WAL of W members, but the connection does not know which. So all members are asked to
//! fsync, and each that does not confirm it is assumed to be one of the W.

use std::time::Duration;

use bytes::Bytes;
use futures_lite::future::zip;
use trilith_redis::command::{Reply, parse_integer};

use super::Quorums;
use super::{parse_timeout_ms, stored_by};
use crate::Host;
use crate::broadcast::Broadcast;
use crate::wait::timeout;

/// Replies whether one replica is known to have fsynced the connection's writes, and how many others are.
pub async fn wait_aof<H: Host>(
    arguments: &[Bytes],
    quorums: &Quorums,
    host: &H,
) -> Result<Reply, Reply> {
    if !(0..=1).contains(&parse_integer(&arguments[0]).ok_or(Reply::NOT_AN_INTEGER)?) {
        return Err(Reply::error(
            "ERR value is out of range, value must between 0 and 1",
        ));
    }
    if parse_integer(&arguments[1]).is_none_or(|replicas| replicas < 0) {
        return Err(Reply::error("ERR value is out of range, must be positive"));
    }
    let limit = match parse_timeout_ms(&arguments[2])? {
        0 => Duration::MAX,
        ms => Duration::from_millis(ms),
    };
    let view = host.view();
    let stored = usize::from(stored_by(quorums, &view, &host.ranges()));
    let request = Broadcast::Fsync;
    let (own, others) = zip(
        timeout(host, limit, fsync_here(host)),
        timeout(host, limit, request.send(host)),
    )
    .await;
    let replies = own.into_iter().chain(others.unwrap_or_default());
    let confirmed = replies.filter(|reply| *reply == Reply::OK).count();
    let members = view
        .map
        .as_ref()
        .map_or(usize::MAX, |map| map.members.len());
    let synced = stored.saturating_sub(members.saturating_sub(confirmed));
    let counts = [synced.min(1), synced.saturating_sub(1)];
    Ok(Reply::Array(
        counts.map(|count| Reply::Int(count as i64)).into(),
    ))
}

/// Fsyncs this node's WAL.
pub async fn fsync_here<H: Host>(host: &H) -> Reply {
    host.store()
        .db()
        .sync()
        .await
        .map_or_else(Reply::from, |()| Reply::OK)
}
