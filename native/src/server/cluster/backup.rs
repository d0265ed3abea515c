//! RING BACKUP: streams a range as of one log index, part by part, over the requesting connection.
//!
//! On a single node, transactions can span ranges, so PIN takes one snapshot of all ranges, and OPEN with PINNED reads from
//! it.

mod spans;

use bytes::Bytes;
use trilith::Error;
use trilith_redis::command::Reply;

use super::ClusterSession;
use super::ring_command::{parse_range, rejection};
use crate::server::Member;

const NOT_OPEN: Reply = Reply::error(
    "ERR no backup is open on this connection; run RING BACKUP OPEN range first (a backup expires after 60 seconds \
     idle)",
);

/// Handles RING BACKUP. `args` are the arguments after BACKUP.
pub async fn handle(
    args: &[Bytes],
    cluster_session: &mut ClusterSession,
    member: &Member,
) -> Reply {
    let is_keyword = |arg: &Bytes, keyword: &str| arg.eq_ignore_ascii_case(keyword.as_bytes());
    let reply = match args {
        [arg] if is_keyword(arg, "pin") => pin(cluster_session, member).await,
        [arg, range_arg] if is_keyword(arg, "open") => {
            open(range_arg, cluster_session, member).await
        }
        [arg, range_arg, source] if is_keyword(arg, "open") && is_keyword(source, "pinned") => {
            open_pinned(range_arg, cluster_session)
        }
        [arg, range_arg, source] if is_keyword(arg, "open") && is_keyword(source, "kept") => {
            spans::open_kept(range_arg, cluster_session, member)
        }
        [arg] if is_keyword(arg, "split") => spans::split(cluster_session, member),
        [arg, boundary] if is_keyword(arg, "seek") => spans::seek(boundary, cluster_session),
        [arg] if is_keyword(arg, "next") || is_keyword(arg, "rdb") => {
            next_part(is_keyword(arg, "rdb"), cluster_session, member).await
        }
        [arg] if is_keyword(arg, "close") => {
            cluster_session.backup = None;
            Reply::OK
        }
        _ => Reply::SYNTAX,
    };
    if let Some(pinned) = &mut cluster_session.pinned {
        pinned.renew();
    }
    reply
}

/// Pins all ranges and replies 1, or replies 0 if the cluster has other members.
async fn pin(cluster_session: &mut ClusterSession, member: &Member) -> Reply {
    (cluster_session.backup, cluster_session.pinned) = (None, None);
    let pinning = async {
        let permit = member.backups.try_acquire()?;
        let backup = member.backup_all().await?;
        Ok::<_, Error>(backup.map(|backup| member.backups.pin(permit, backup)))
    };
    match pinning.await {
        Ok(pinned) => {
            cluster_session.pinned = pinned;
            Reply::Int(cluster_session.pinned.is_some().into())
        }
        Err(error) => rejection(format!("cannot pin the ranges ({error}); try again")),
    }
}

async fn open(range_arg: &Bytes, cluster_session: &mut ClusterSession, member: &Member) -> Reply {
    cluster_session.backup = None;
    let range = match parse_range(range_arg) {
        Ok(range) => range,
        Err(reply) => return reply,
    };
    let opening = async {
        let permit = member.backups.try_acquire()?;
        let backup = member.backup(range).await?;
        Ok::<_, Error>(member.backups.open(permit, range, backup))
    };
    match opening.await {
        Ok(open) => cluster_session.backup.insert(open).header(),
        Err(error) => rejection(format!(
            "cannot read range {range} on this node ({error}); try another node that has a replica (see RING \
             RANGES)"
        )),
    }
}

fn open_pinned(range_arg: &Bytes, cluster_session: &mut ClusterSession) -> Reply {
    cluster_session.backup = None;
    let Some(pinned) = &cluster_session.pinned else {
        return rejection(
            "no ranges are pinned on this connection; run RING BACKUP PIN first (a pin expires after 60 seconds \
             idle)",
        );
    };
    match parse_range(range_arg).map(|range| pinned.open(range)) {
        Ok(Ok(open)) => cluster_session.backup.insert(open).header(),
        Ok(Err(error)) => rejection(error.to_string()),
        Err(reply) => reply,
    }
}

async fn next_part(as_rdb: bool, cluster_session: &mut ClusterSession, member: &Member) -> Reply {
    let view = member.view();
    let rebalancing = view.map.as_ref().map(|map| map.moving);
    let rate = rebalancing.map_or(u64::MAX, |rebalancing| rebalancing.bytes_per_second);
    let Some(open) = &mut cluster_session.backup else {
        return NOT_OPEN;
    };
    let part = open.next_part(as_rdb, rate).await;
    match part {
        Ok((reply, false)) => reply,
        Ok((reply, true)) => {
            member.backups.resume.release(open.backup.position());
            cluster_session.backup = None;
            reply
        }
        Err(error) => {
            cluster_session.backup = None;
            rejection(format!("cannot continue reading the range: {error}"))
        }
    }
}

#[cfg(test)]
mod tests;
