//! RING BACKUP SPLIT, SEEK and OPEN KEPT: a large range is read as spans of keys, so that its backup can be resumed.
//!
//! All spans must come from one state, or a key that is renamed meanwhile could be in none of them. So the state of a
//! backup that has completed a span outlives its connection for some minutes. A node keeps one such state.

use bytes::Bytes;
use trilith::command::Reply;

use super::{ClusterSession, NOT_OPEN, range, refused};
use crate::server::Member;

/// Ends a span, and replies with the boundary at which the next begins; null if no span can end here.
pub(super) fn split(session: &mut ClusterSession, member: &Member) -> Reply {
    let Some(open) = &mut session.backup else {
        return NOT_OPEN;
    };
    let Some(boundary) = open.backup.boundary() else {
        return Reply::Null;
    };
    open.backup = open.backup.starting_at(&boundary);
    member
        .backups
        .kept
        .keep(open.range, open.backup.starting_at(&[]));
    Reply::text(
        boundary
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<String>(),
    )
}

/// Continues the open backup at a boundary.
pub(super) fn seek(boundary: &[u8], session: &mut ClusterSession) -> Reply {
    let Some(open) = &mut session.backup else {
        return NOT_OPEN;
    };
    let byte = |digits: &[u8]| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    let Some(boundary) = boundary.chunks(2).map(byte).collect::<Option<Vec<u8>>>() else {
        return refused("invalid boundary: pass a reply of RING BACKUP SPLIT");
    };
    open.backup = open.backup.starting_at(&boundary);
    Reply::OK
}

pub(super) fn open_kept(name: &Bytes, session: &mut ClusterSession, member: &Member) -> Reply {
    session.backup = None;
    let range = match range(name) {
        Ok(range) => range,
        Err(reply) => return reply,
    };
    let Some(backup) = member.backups.kept.of(range) else {
        return refused("this node keeps no unfinished backup of the range; open it without KEPT");
    };
    match member.backups.permit() {
        Ok(permit) => {
            let open = member.backups.open(permit, range, backup);
            session.backup.insert(open).head()
        }
        Err(error) => refused(error.to_string()),
    }
}
