//! The primary's side of Redis's replication protocol: SYNC, PSYNC and REPLCONF.
//!
//! A *replica* here is a client of that protocol. It is not a member of the cluster, and counts only for WAIT, not towards
//! any quorum. Every synchronisation is a full one. The archiver produces the snapshot and the stream, and
//! `connection::replica` sends them.

mod acknowledge;
mod field_ttls;
mod supervise;

use trilith_cluster::ring::Mode;
use trilith_redis::archiver::StreamPosition;
use trilith_redis::command::Reply;

use crate::access::confirm_map;
use crate::leaderless::misses_messages;
use crate::stats::InfoFields;
use crate::{Host, Shared};

pub use acknowledge::{await_acknowledgements, offset_of_writes};
pub use field_ttls::FieldTtlWarning;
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
fn check_sync_source<H: Host>(host: &H) -> Result<(), Reply> {
    let members = host.view().map.as_ref().ok_or(NOT_CURRENT)?.members.len();
    match host.mode() {
        Mode::Cluster if members > 1 => Err(SHARDED),
        Mode::Standalone if !host.has_replica(0) || misses_messages(host) => Err(NOT_CURRENT),
        _ => Ok(()),
    }
}

/// Waits until this node has every acknowledged change of keys and function libraries.
pub async fn await_current<H: Host>(host: &H) -> Result<(), Reply> {
    check_sync_source(host)?;
    for range in host.mode().ranges() {
        if !host.await_applied(range).await {
            return Err(NOT_CURRENT);
        }
    }
    if host.is_standalone_cluster() && !confirm_map(host).await {
        return Err(NOT_CURRENT);
    }
    Ok(())
}

/// The replication ID of the history that a position belongs to.
pub fn replication_id<H: Host>(shared: &Shared<H>, position: StreamPosition) -> String {
    format!("{:016x}{:024x}", shared.run_id, position.history)
}

/// REPLCONF POSITION. Unlike INFO, it waits until the offset includes every acknowledged write.
pub async fn exact_position<H: Host>(shared: &Shared<H>, host: &H) -> Result<Reply, Reply> {
    await_current(host).await?;
    let position = host.store().archiver().exact_stream_position().await?;
    let (id, offset) = (replication_id(shared, position), position.offset);
    let text = format!("master_replid:{id}\r\nmaster_repl_offset:{offset}\r\n");
    Ok(Reply::text(text))
}

/// The reply to ROLE. Every node accepts writes, so each is a `master`.
pub fn role<H: Host>(shared: &Shared<H>, host: &H) -> Reply {
    let position = host.store().archiver().stream_position();
    Reply::Array(vec![
        Reply::fixed("master"),
        Reply::Int(position.offset.cast_signed()),
        Reply::Array(shared.replicas.role_entries()),
    ])
}

/// The Replication section of INFO.
pub fn info<H: Host>(shared: &Shared<H>, host: &H, cluster: InfoFields) -> InfoFields {
    let replicas = shared.replicas.info_fields();
    let position = host.store().archiver().stream_position();
    let mut lines = vec![
        ("role", "master".into()),
        ("connected_slaves", replicas.len().to_string()),
    ];
    lines.extend(replicas);
    lines.push(("master_repl_offset", position.offset.to_string()));
    lines.extend(cluster);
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
