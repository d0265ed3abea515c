//! WAITAOF: fsyncs the WAL, which is what makes a write durable in Trilith, regardless of `appendfsync` and `appendonly`.
//!
//! An acknowledged write is in the WALs of W members, but the connection does not track which. So all members get an fsync
//! request, and each that does not confirm it is assumed to be one of the W.

use std::time::Duration;

use bytes::Bytes;
use futures_lite::future::zip;
use trilith_redis::command::{Reply, parse_integer};

use super::{Quorums, effective_w, parse_timeout_ms};
use crate::Host;
use crate::broadcast::Broadcast;
use crate::wait::timeout;

/// Executes WAITAOF. The reply has two counts: 1 if some replica has fsynced the connection's writes, and the number of
/// further ones.
pub async fn wait_aof<H: Host>(
    args: &[Bytes],
    quorums: &Quorums,
    host: &H,
) -> Result<Reply, Reply> {
    if !(0..=1).contains(&parse_integer(&args[0]).ok_or(Reply::NOT_AN_INTEGER)?) {
        return Err(Reply::error(
            "ERR value is out of range, value must between 0 and 1",
        ));
    }
    if parse_integer(&args[1]).is_none_or(|replicas| replicas < 0) {
        return Err(Reply::error("ERR value is out of range, must be positive"));
    }
    let limit = match parse_timeout_ms(&args[2])? {
        0 => Duration::MAX,
        ms => Duration::from_millis(ms),
    };
    let view = host.view();
    let stored = usize::from(effective_w(quorums, &view, &host.ranges()));
    let request = Broadcast::Fsync;
    let (local, others) = zip(
        timeout(host, limit, fsync_local(host)),
        timeout(host, limit, request.send(host)),
    )
    .await;
    let replies = local.into_iter().chain(others.unwrap_or_default());
    let confirmed = replies.filter(|reply| *reply == Reply::OK).count();
    let map = view.map.as_ref();
    let members = map.map_or(usize::MAX, |map| map.members.len());
    let synced = stored.saturating_sub(members.saturating_sub(confirmed));
    let counts = [synced.min(1), synced.saturating_sub(1)].map(|count| Reply::Int(count as i64));
    Ok(Reply::Array(counts.into()))
}

/// Fsyncs this node's WAL.
pub async fn fsync_local<H: Host>(host: &H) -> Reply {
    let synced = host.store().db().sync().await;
    synced.map_or_else(Reply::from, |()| Reply::OK)
}
