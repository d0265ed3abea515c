//! WAITAOF: fsyncs the WAL, which is what makes a write durable here, whatever `appendfsync` and `appendonly` are.
//!
//! An acknowledged write is in the WAL of W members, but the connection does not know which. So all members are asked to
//! fsync, and each that does not confirm it is assumed to be one of the W.

use std::time::Duration;

use bytes::Bytes;
use trilith::command::{Reply, parse_integer};

use super::ClusterSession;
use super::words::{parse_timeout_ms, stored_by};
use crate::server::Member;
use crate::server::peers::Broadcast;

/// Replies whether one replica is known to have fsynced the connection's writes, and how many others are.
pub async fn wait_aof(
    arguments: &[Bytes],
    cluster_session: &ClusterSession,
    member: &Member,
) -> Result<Reply, Reply> {
    if !(0..=1).contains(&parse_integer(&arguments[0]).ok_or(Reply::NOT_AN_INTEGER)?) {
        return Err(Reply::error(
            "ERR value is out of range, value must between 0 and 1",
        ));
    }
    if parse_integer(&arguments[1]).is_none_or(|replicas| replicas < 0) {
        return Err(Reply::error("ERR value is out of range, must be positive"));
    }
    let timeout = match parse_timeout_ms(&arguments[2])? {
        0 => Duration::MAX,
        ms => Duration::from_millis(ms),
    };
    let view = member.view();
    let stored = usize::from(stored_by(cluster_session, &view, &member.ranges()));
    let request = Broadcast::Fsync;
    let (own, others) = tokio::join!(
        tokio::time::timeout(timeout, fsync_here(member)),
        tokio::time::timeout(timeout, request.send(member))
    );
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
pub async fn fsync_here(member: &Member) -> Reply {
    member
        .store()
        .db()
        .sync()
        .await
        .map_or_else(Reply::from, |()| Reply::OK)
}
