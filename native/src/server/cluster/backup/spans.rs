//! RING BACKUP SPLIT, SEEK and OPEN KEPT: a large range is read as spans of keys, so that its backup can be resumed.
//!
//! All spans must come from one state, or a key that is renamed in between could be missing from all of them. Once a span
//! is complete, the backup's state therefore outlives its connection for some minutes. A node retains one such state.

use bytes::Bytes;
use trilith_redis::command::Reply;

use super::{ClusterSession, NOT_OPEN, parse_range, rejection};
use crate::server::Member;

/// Ends the current span, and replies with the boundary at which the next one starts, or null if a span cannot end here.
pub(super) fn split(session: &mut ClusterSession, member: &Member) -> Reply {
    let Some(open) = &mut session.backup else {
        return NOT_OPEN;
    };
    let Some(boundary) = open.backup.boundary() else {
        return Reply::Null;
    };
    open.backup = open.backup.starting_at(&boundary);
    let whole_range = open.backup.starting_at(&[]);
    member.backups.resume.save(open.range, whole_range);
    let digits = boundary.iter().map(|byte| format!("{byte:02x}"));
    Reply::text(digits.collect::<String>())
}

/// Continues the open backup at a boundary.
pub(super) fn seek(boundary: &[u8], session: &mut ClusterSession) -> Reply {
    let Some(open) = &mut session.backup else {
        return NOT_OPEN;
    };
    let parse_byte = |digits: &[u8]| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    let boundary: Option<Vec<u8>> = boundary.chunks(2).map(parse_byte).collect();
    let Some(boundary) = boundary else {
        return rejection("invalid boundary: pass a reply of RING BACKUP SPLIT");
    };
    open.backup = open.backup.starting_at(&boundary);
    Reply::OK
}

pub(super) fn open_retained(range: &Bytes, session: &mut ClusterSession, member: &Member) -> Reply {
    session.backup = None;
    let range = match parse_range(range) {
        Ok(range) => range,
        Err(reply) => return reply,
    };
    let Some(backup) = member.backups.resume.get(range) else {
        let reason = "this node keeps no unfinished backup of the range; open it without KEPT";
        return rejection(reason);
    };
    match member.backups.try_acquire() {
        Ok(permit) => {
            let open = member.backups.open(permit, range, backup);
            session.backup.insert(open).header()
        }
        Err(error) => rejection(error.to_string()),
    }
}
