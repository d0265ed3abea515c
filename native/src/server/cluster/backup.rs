//! RING BACKUP: a range at one index, read part by part over the connection that has asked for it.
//!
//! On a lone node transactions span ranges, so PIN holds all of them at one moment, and OPEN with PINNED reads from that.

mod spans;

use bytes::Bytes;
use trilith::Error;
use trilith::command::Reply;

use super::ClusterSession;
use super::operate::{range, refused};
use crate::server::Member;

const NOT_OPEN: Reply = Reply::error(
    "ERR no backup is open on this connection; run RING BACKUP OPEN range first (a backup expires after 60 seconds \
     idle)",
);

/// Answers RING BACKUP; `words` are what follows.
pub async fn answer(
    words: &[Bytes],
    cluster_session: &mut ClusterSession,
    member: &Member,
) -> Reply {
    let is = |word: &Bytes, name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let reply = match words {
        [word] if is(word, "pin") => pin(cluster_session, member).await,
        [word, name] if is(word, "open") => open(name, cluster_session, member).await,
        [word, name, from] if is(word, "open") && is(from, "pinned") => {
            open_pinned(name, cluster_session)
        }
        [word, name, from] if is(word, "open") && is(from, "kept") => {
            spans::open_kept(name, cluster_session, member)
        }
        [word] if is(word, "split") => spans::split(cluster_session, member),
        [word, boundary] if is(word, "seek") => spans::seek(boundary, cluster_session),
        [word] if is(word, "next") || is(word, "rdb") => {
            next_part(is(word, "rdb"), cluster_session, member).await
        }
        [word] if is(word, "close") => {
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

/// Answers 1 if all ranges are pinned, and 0 if the cluster has other members.
async fn pin(cluster_session: &mut ClusterSession, member: &Member) -> Reply {
    (cluster_session.backup, cluster_session.pinned) = (None, None);
    let pinning = async {
        let permit = member.backups.permit()?;
        let backup = member.backup_all().await?;
        Ok::<_, Error>(backup.map(|backup| member.backups.hold(permit, backup)))
    };
    match pinning.await {
        Ok(pinned) => {
            cluster_session.pinned = pinned;
            Reply::Int(cluster_session.pinned.is_some().into())
        }
        Err(error) => refused(format!("cannot pin the ranges ({error}); try again")),
    }
}

async fn open(name: &Bytes, cluster_session: &mut ClusterSession, member: &Member) -> Reply {
    cluster_session.backup = None;
    let range = match range(name) {
        Ok(range) => range,
        Err(reply) => return reply,
    };
    let opening = async {
        let permit = member.backups.permit()?;
        let backup = member.backup(range).await?;
        Ok::<_, Error>(member.backups.open(permit, range, backup))
    };
    match opening.await {
        Ok(open) => cluster_session.backup.insert(open).head(),
        Err(error) => refused(format!(
            "cannot read range {range} on this node ({error}); try another node that has a replica (see RING \
             RANGES)"
        )),
    }
}

fn open_pinned(name: &Bytes, cluster_session: &mut ClusterSession) -> Reply {
    cluster_session.backup = None;
    let Some(pinned) = &cluster_session.pinned else {
        return refused(
            "no ranges are pinned on this connection; run RING BACKUP PIN first (a pin expires after 60 seconds \
             idle)",
        );
    };
    match range(name).map(|range| pinned.open(range)) {
        Ok(Ok(open)) => cluster_session.backup.insert(open).head(),
        Ok(Err(error)) => refused(error.to_string()),
        Err(reply) => reply,
    }
}

async fn next_part(as_rdb: bool, cluster_session: &mut ClusterSession, member: &Member) -> Reply {
    let view = member.view();
    let moving = view.map.as_ref().map(|map| map.moving);
    let rate = moving.map_or(u64::MAX, |moving| moving.bytes_per_second);
    let Some(open) = &mut cluster_session.backup else {
        return NOT_OPEN;
    };
    let part = open.part(as_rdb, rate).await;
    match part {
        Ok((reply, false)) => reply,
        Ok((reply, true)) => {
            member.backups.kept.release(open.backup.position());
            cluster_session.backup = None;
            reply
        }
        Err(error) => {
            cluster_session.backup = None;
            refused(format!("cannot continue reading the range: {error}"))
        }
    }
}

#[cfg(test)]
mod tests;
