//! The invariants that relate a replica's state after an input to its state before.

use super::super::{Replica, Role};
use super::{Check, require};
use crate::ring::effect::{HardState, Record};
use crate::ring::entry::EntryExt as _;
use crate::ring::ids::{Index, LogId};

/// The parts of a replica's state that are compared before and after an input.
#[derive(Debug)]
pub(super) struct StateSummary {
    state: HardState,
    hard_state_append_seq: u64,
    pub(super) last: LogId,
    stored: Index,
    commit: LogId,
    applying: LogId,
    applied: LogId,
    config_index: Index,
    is_leader: bool,
    is_candidate: bool,
    are_writes_paused: bool,
    has_requested_handover: bool,
    is_installing: bool,
    is_terminated: bool,
}

impl StateSummary {
    pub(super) fn of(replica: &Replica) -> Self {
        let log = &replica.log;
        let id_at = |index| log.id_at(index).unwrap_or(LogId { term: 0, index });
        Self {
            state: replica.state,
            hard_state_append_seq: replica.hard_state_append_seq,
            last: log.last(),
            stored: replica.appends.stored(),
            commit: id_at(replica.commit),
            applying: id_at(replica.applying),
            applied: replica.applied,
            config_index: log.config_index(),
            is_leader: replica.is_leader(),
            is_candidate: replica.is_candidate(),
            are_writes_paused: replica.are_writes_paused(),
            has_requested_handover: replica.campaigning_successor().is_some(),
            is_installing: replica.follower_state.is_installing(),
            is_terminated: replica.is_terminated,
        }
    }
}

pub(super) fn check(before: &StateSummary, replica: &Replica) -> Check {
    let (old, new) = (before.state, replica.state);
    require(new.term >= old.term, "the term never decreases")?;
    require(
        new.term > old.term || old.vote.is_none() || old.vote == new.vote,
        "a vote stands for its term",
    )?;
    require(
        replica.is_terminated || !before.is_terminated,
        "a replica that has ended stays so",
    )?;
    if before.is_installing && !replica.follower_state.is_installing() {
        // A snapshot has replaced the log and the state, possibly by older ones (rule 13).
        return Ok(());
    }
    require(
        new == old || replica.is_terminated || is_hard_state_recorded(before, replica),
        "a change of the term, the vote or a flag is logged",
    )?;
    require(
        new.has_diverged || !old.has_diverged || replica.recovery_request.is_some(),
        "only a snapshot or a recovery repairs a diverged replica",
    )?;
    check_log(before, replica)?;
    check_leader(before, replica)
}

fn is_hard_state_recorded(before: &StateSummary, replica: &Replica) -> bool {
    let mut records = replica.records.iter().rev();
    let buffered = records.find_map(|record| match record {
        Record::HardState(state) => Some(*state),
        _ => None,
    });
    match buffered {
        Some(state) => state == replica.state,
        None => replica.hard_state_append_seq > before.hard_state_append_seq,
    }
}

/// Whether an entry is still in the log, or was trimmed after it was applied.
fn is_retained(replica: &Replica, id: LogId) -> bool {
    id.index < replica.log.base().index || replica.log.id_at(id.index) == Some(id)
}

fn check_log(before: &StateSummary, replica: &Replica) -> Check {
    require(
        replica.applied.index >= before.applied.index
            && replica.applying >= before.applying.index
            && is_retained(replica, before.applying),
        "applied entries are never undone",
    )?;
    let is_extended = is_retained(replica, before.last);
    require(
        is_extended || replica.follower_state.leader().is_some(),
        "only a leader's entries truncate a log",
    )?;
    require(
        !is_extended || replica.appends.stored() >= before.stored,
        "durable entries stay durable",
    )?;
    // See `revoke_commit`. Only a later term's leader can revoke a committed entry.
    let holds = match is_retained(replica, before.commit) {
        true => replica.commit >= before.commit.index,
        false => before.commit.term < replica.state.term,
    };
    require(holds, "only a later leader's entries revoke a commit")
}

fn check_leader(before: &StateSummary, replica: &Replica) -> Check {
    let Role::Leader(leadership) = &replica.role else {
        return Ok(());
    };
    require(
        (before.is_leader || before.is_candidate) && before.state.term == replica.state.term,
        "a leader was a candidate in its term",
    )?;
    let (log, last) = (&replica.log, replica.log.last());
    require(
        !before.has_requested_handover
            || replica.campaigning_successor().is_none()
            || last == before.last,
        "a leader appends nothing while its successor campaigns",
    )?;
    let has_just_requested =
        !before.has_requested_handover && replica.campaigning_successor().is_some();
    require(
        !has_just_requested || leadership.writes.is_empty() || replica.disk.is_stalled,
        "only a stalled leader hands over with pending writes",
    )?;
    // Entries that the driver has logged for an owned range are not in memory, and are commands.
    let may_be_command = |index| log.entry(index).is_none_or(|entry| entry.is_command());
    let stayed_paused = before.are_writes_paused && replica.are_writes_paused();
    require(
        !stayed_paused || !(before.last.index + 1..=last.index).any(may_be_command),
        "no write passes a closed write gate",
    )?;
    if replica.commit == before.commit.index {
        return Ok(());
    }
    // A sole member that cannot persist its election commits its older entries: see `set_read_only`.
    require(
        log.term_at(replica.commit) == Some(replica.state.term)
            || (replica.is_read_only && replica.is_sole_voter()),
        "a leader commits only up to an entry of its own term",
    )?;
    let stored = |member| replica.durable_index_of(leadership, member, replica.appends.stored());
    require(
        log.config_index() != before.config_index
            || replica.commit <= log.configuration().committed_index(stored),
        "a leader commits only what a quorum has stored",
    )
}
