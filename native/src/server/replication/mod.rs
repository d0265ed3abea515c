//! Redis's replication protocol, as a primary speaks it: SYNC, PSYNC and REPLCONF.
//!
//! A *replica* here is a client of that protocol. It is no member of the cluster and counts towards no quorum. Every
//! synchronization is a full one. The snapshot and the stream come from the archiver, and `connection::replica` sends them.

pub mod fence;
mod handshake;
mod registry;
mod supervise;

use trilith::archiver::StreamPosition;
use trilith::command::Reply;
use trilith::ring::Mode;

use super::Member;
use super::cluster::Figures;
use super::leaderless::misses_messages;
use super::shared::Shared;

pub use handshake::{Handshake, acknowledged_offset};
pub use registry::{Replica, Replicas};
pub use supervise::{keep_alive, max_backlog_bytes, supervise};

const SHARDED: Reply = Reply::error(
    "ERR cannot replicate from a cluster of several nodes in cluster mode, because no node orders all writes: use \
     `trilith backup`",
);

/// Redis retries after this error code, instead of falling back to SYNC.
pub const NOT_CURRENT: Reply = Reply::error(
    "NOMASTERLINK cannot replicate from this node: it is joining, drained, or not receiving writes; try again, or use \
     another node",
);

/// Fails unless this node applies every write of the cluster.
fn check_source(member: &Member) -> Result<(), Reply> {
    let members = member.view().map.as_ref().ok_or(NOT_CURRENT)?.members.len();
    match member.mode() {
        Mode::Cluster if members > 1 => Err(SHARDED),
        Mode::Standalone if !member.holds(0) || misses_messages(member) => Err(NOT_CURRENT),
        _ => Ok(()),
    }
}

/// Waits until this node has every acknowledged change of keys and function libraries.
pub async fn await_current(member: &Member) -> Result<(), Reply> {
    check_source(member)?;
    for range in member.mode().ranges() {
        if !member.await_applied(range).await {
            return Err(NOT_CURRENT);
        }
    }
    if member.is_standalone_cluster() && !member.confirm_map().await {
        return Err(NOT_CURRENT);
    }
    Ok(())
}

/// The replication ID of the history that a position belongs to.
pub fn replication_id(shared: &Shared, position: StreamPosition) -> String {
    format!("{:016x}{:024x}", shared.run_id, position.history)
}

/// REPLCONF POSITION. Unlike INFO, it waits until the offset includes every acknowledged write.
pub async fn exact_position(shared: &Shared, member: &Member) -> Result<Reply, Reply> {
    await_current(member).await?;
    let position = member.store().archiver().exact_stream_position().await?;
    Ok(Reply::text(format!(
        "master_replid:{}\r\nmaster_repl_offset:{}\r\n",
        replication_id(shared, position),
        position.offset
    )))
}

fn position(shared: &Shared) -> StreamPosition {
    let of = |member: &Member| member.store().archiver().stream_position();
    shared.member.get().map(of).unwrap_or_default()
}

/// The reply to ROLE. Every node accepts writes, so each is a `master`.
pub fn role(shared: &Shared) -> Reply {
    Reply::Array(vec![
        Reply::fixed("master"),
        Reply::Int(position(shared).offset.cast_signed()),
        Reply::Array(shared.replicas.for_role()),
    ])
}

/// The Replication section of INFO.
pub fn info(shared: &Shared, cluster: &Figures) -> Vec<(&'static str, String)> {
    let (replicas, position) = (shared.replicas.for_info(), position(shared));
    let mut lines = vec![
        ("role", "master".into()),
        ("connected_slaves", replicas.len().to_string()),
    ];
    lines.extend(replicas);
    lines.push(("master_repl_offset", position.offset.to_string()));
    lines.extend(cluster.replication());
    lines.extend([
        ("master_replid", replication_id(shared, position)),
        // Without partial resynchronization there is neither a second history nor a backlog.
        ("master_replid2", "0".repeat(40)),
        ("second_repl_offset", "-1".into()),
        ("repl_backlog_active", "0".into()),
        ("repl_backlog_size", "0".into()),
        ("repl_backlog_first_byte_offset", "0".into()),
        ("repl_backlog_histlen", "0".into()),
        ("master_failover_state", "no-failover".into()),
        ("writes_fenced", u8::from(shared.fence.is_up()).to_string()),
    ]);
    lines
}
