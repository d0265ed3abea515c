//! The invariants of a replica's state between two inputs.

use super::super::leadership::{FollowerProgress, Leadership, ReplicationMode};
use super::super::{Replica, Role};
use super::{Check, require};
use crate::ring::effect::Input;
use crate::ring::entry::EntryExt as _;
use crate::ring::ids::LogId;

/// A log of up to this many entries is checked in full. In a longer log only new entries are checked, to avoid quadratic
/// time.
const MAX_RESCANNED_ENTRIES: u64 = 16;

/// Checks a replica whose log ended with `last_checked` at the previous check.
pub(super) fn check(replica: &Replica, last_checked: LogId) -> Check {
    check_indexes(replica)?;
    check_log(replica, last_checked)?;
    check_flags(replica)?;
    check_requests(replica)?;
    let (state, me) = (replica.state, replica.me.node);
    match &replica.role {
        Role::Follower => require(
            replica.follower_state.leader() != Some(me),
            "a follower does not follow itself",
        ),
        Role::Candidate(tally) => {
            require(
                tally.term == state.term + u64::from(tally.is_pre_vote),
                "a candidate counts the votes of its term, or the pre-votes of the next",
            )?;
            require(
                tally.is_pre_vote || state.vote == Some(me),
                "a candidate has voted for itself",
            )?;
            require(
                replica.follower_state.leader().is_none(),
                "a candidate follows no leader",
            )
        }
        Role::Leader(leadership) => {
            check_leader(replica, leadership)?;
            check_writes(replica, leadership)?;
            check_write_pause(replica, leadership)?;
            let mut followers = leadership.followers.values();
            followers.try_for_each(|follower| check_progress(replica, leadership, follower))
        }
    }
}

fn check_indexes(replica: &Replica) -> Check {
    let (log, applied) = (&replica.log, replica.applied);
    let (last, stored) = (log.last().index, replica.appends.stored());
    require(
        [applied.index, replica.applying, replica.commit, last].is_sorted(),
        "applied <= applying <= committed <= last",
    )?;
    require(
        [replica.applying, stored, last].is_sorted(),
        "applying <= durable <= last",
    )?;
    require(
        log.id_at(applied.index) == Some(applied),
        "the log continues from the applied entry",
    )?;
    require(
        replica.follower_state.matched <= last,
        "only entries of the log are verified",
    )?;
    require(
        replica.appends.is_consistent(last)
            && replica.hard_state_append_seq < replica.appends.next(),
        "outstanding appends are in order and within the log",
    )
}

fn check_log(replica: &Replica, last_checked: LogId) -> Check {
    let log = &replica.log;
    let (base, last) = (log.base(), log.last());
    let is_long = last.index.saturating_sub(base.index) > MAX_RESCANNED_ENTRIES;
    let is_extended = log.id_at(last_checked.index) == Some(last_checked);
    let start = if is_long && is_extended {
        last_checked
    } else {
        base
    };
    let (mut term, mut bytes) = (start.term, 0);
    for (entry, index) in log.entries_after(start.index).zip(start.index + 1..) {
        require(entry.index == index, "the log has no gaps")?;
        require(entry.term >= term, "terms never decrease in the log")?;
        (term, bytes) = (entry.term, bytes + entry.bytes());
    }
    require(
        start != base || bytes == log.bytes(),
        "the log's size is that of its entries",
    )?;
    require(
        last.term <= replica.state.term,
        "no entry is from a future term",
    )?;
    let ascends = |one: &LogId, next: &LogId| one.term < next.term && one.index < next.index;
    let ends_with_last =
        |term_start: &LogId| term_start.term == last.term && term_start.index <= last.index;
    require(
        log.terms().is_sorted_by(ascends) && log.terms().last().is_some_and(ends_with_last),
        "the list of terms matches the log",
    )?;
    require(
        log.config_index() <= last.index,
        "the configuration is that of an entry in the log",
    )
}

fn check_flags(replica: &Replica) -> Check {
    let (state, follower_state) = (replica.state, &replica.follower_state);
    require(
        state.may_have_lost_entries == follower_state.nonce.is_some(),
        "a replica has a nonce exactly while it is lossy",
    )?;
    require(
        state.may_have_lost_entries || follower_state.clear_lossy_at_index.is_none(),
        "only a lossy replica waits to clear its data-loss flag",
    )?;
    require(
        !state.has_diverged || follower_state.matched == 0,
        "a diverged replica has verified no entry",
    )
}

/// Checks the pending requests. A request that waits in the wrong state would never get a reply.
fn check_requests(replica: &Replica) -> Check {
    let (awaits_apply, awaits_leader) = replica.reads.awaits_apply_and_read_index();
    let has_requests = awaits_apply || awaits_leader || !replica.undecided.is_empty();
    require(
        !replica.is_terminated || (!has_requests && !replica.is_leader()),
        "a replica that has ended has no requests and does not lead",
    )?;
    require(
        !replica.is_read_only || (!awaits_apply && replica.deferred_message.is_none()),
        "nothing waits for a read-only store",
    )?;
    require(
        !replica.is_leader() || (!awaits_leader && replica.recovery_request.is_none()),
        "nothing waits for another leader at a leader",
    )?;
    let max_term = replica.state.term - u64::from(replica.is_leader());
    let mut undecided = replica.undecided.iter();
    require(
        undecided.all(|write| write.pending.replies.next().term <= max_term),
        "undecided writes are from a leadership that has ended",
    )
}

fn check_leader(replica: &Replica, leadership: &Leadership) -> Check {
    let (state, log, me) = (replica.state, &replica.log, replica.me.node);
    require(state.vote == Some(me), "a leader has voted for itself")?;
    require(
        !state.may_have_lost_entries && !state.has_diverged,
        "a leader is neither lossy nor diverged",
    )?;
    require(
        replica.follower_state.leader().is_none() && replica.follower_state.incoming.is_none(),
        "a leader follows no other",
    )?;
    require(
        (log.terms().last())
            .is_some_and(|first| first.term == state.term && first.index <= leadership.term_start)
            && leadership.term_start <= log.last().index,
        "a leader's log ends with the entries of its term",
    )?;
    require(
        replica.commit <= replica.appends.stored(),
        "a leader has stored what it has committed",
    )?;
    let others = || (log.configuration().iter_members()).filter(|member| member.node != me);
    let is_other = |&node| others().any(|member| member.node == node);
    require(
        others().all(|member| leadership.progress(member).is_some())
            && leadership.followers.keys().all(is_other),
        "a leader tracks exactly the other members",
    )?;
    require(
        (leadership.change).is_none_or(|(index, _)| index == log.config_index()),
        "a pending change waits for the newest configuration",
    )?;
    require(
        leadership.read_rounds.is_consistent(replica.commit),
        "pending reads have a round and a committed index",
    )
}

fn check_writes(replica: &Replica, leadership: &Leadership) -> Check {
    let writes = &leadership.writes;
    let (mut previous, mut bytes) = (leadership.term_start, 0);
    for pending in &writes.pending {
        let (next, last) = (pending.replies.next(), pending.replies.last_index());
        require(
            next.term == replica.state.term && previous < next.index && previous < last,
            "pending writes are of this term and in log order",
        )?;
        (previous, bytes) = (last, bytes + pending.bytes);
    }
    require(
        previous <= replica.log.last().index,
        "pending writes are in the log",
    )?;
    require(
        bytes == writes.bytes,
        "the size of the pending writes is their sum",
    )?;
    require(
        writes.is_empty() || !replica.is_read_only,
        "no write is pending on a read-only store",
    )
}

fn check_write_pause(replica: &Replica, leadership: &Leadership) -> Check {
    let Some(pause) = &leadership.write_pause else {
        return Ok(());
    };
    let unapplied = replica.applied.index + 1..=replica.log.last().index;
    require(
        (pause.draining).is_none_or(|(_, index)| unapplied.contains(&index)),
        "a write pause waits only for entries that are yet to be applied",
    )?;
    let bytes_of = |input: &Input| match input {
        Input::Propose { payloads, .. } => Some(payloads.iter().map(|payload| payload.len()).sum()),
        Input::AdvanceClock { .. } => Some(0),
        _ => None,
    };
    require(
        pause.waiting.iter().map(bytes_of).sum::<Option<usize>>() == Some(pause.waiting_bytes),
        "only writes wait during a write pause, and their size is their sum",
    )
}

/// Checks a follower's progress. `next` may lie beyond the log, if the follower has entries that this leader has lost.
fn check_progress(
    replica: &Replica,
    leadership: &Leadership,
    follower: &FollowerProgress,
) -> Check {
    let last = replica.log.last().index;
    require(
        follower.stored <= last && follower.stored < follower.next,
        "a follower has stored only entries of the log, and is sent later ones",
    )?;
    let inflight = &follower.inflight;
    let max_inflight = match follower.mode {
        ReplicationMode::Stream => replica.options.max_inflight,
        ReplicationMode::Probe { .. } | ReplicationMode::Snapshot(_) => 0,
    };
    let is_unacknowledged =
        |&upto: &u64| follower.stored < upto && upto < follower.next && upto <= last;
    require(
        inflight.len() <= max_inflight
            && inflight.iter().is_sorted()
            && inflight.iter().all(is_unacknowledged),
        "appends in flight are bounded, in order and unacknowledged",
    )?;
    require(
        follower.sent_commit <= replica.commit,
        "a follower is told only of commits that have happened",
    )?;
    require(
        follower.round <= leadership.read_rounds.latest_round(),
        "a follower has confirmed only rounds that have begun",
    )
}
