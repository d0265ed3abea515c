//! Conversions between the replica's records and hard state and their representation in the store.

use std::sync::Arc;

use crate::ring::effect::{HardState, Record};
use crate::ring::entry::{Content, EntryExt as _};
use crate::ring::ids::{LogId, NodeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::replica::RecoveredReplica;
use trilith_store::Result;
use trilith_store::ranges::{EntryMeta, LOSS_FLAG, LogOperation, StoredHardState, StoredRange};

/// The bit in the stored flags for [`HardState::has_diverged`]: the replica has diverged from the leader's log.
const DIVERGED_FLAG: u32 = 2;

pub(super) fn stored_hard_state(state: &HardState) -> StoredHardState {
    let loss = if state.may_have_lost_entries {
        LOSS_FLAG
    } else {
        0
    };
    let diverged = if state.has_diverged { DIVERGED_FLAG } else { 0 };
    StoredHardState {
        version: 0,
        term: state.term,
        vote: state.vote.map(|node| node.0),
        flags: loss | diverged,
    }
}

fn hard_state(stored: &StoredHardState) -> HardState {
    HardState {
        term: stored.term,
        vote: stored.vote.map(NodeId),
        may_have_lost_entries: stored.flags & LOSS_FLAG != 0,
        has_diverged: stored.flags & DIVERGED_FLAG != 0,
    }
}

pub(super) fn log_operation(record: &Record) -> Result<LogOperation> {
    Ok(match record {
        Record::Entry(entry) if entry.is_command() && entry.payload().is_empty() => {
            return Err(super::invalid_error("a command is never empty"));
        }
        Record::Entry(entry) => LogOperation::Append(Arc::clone(entry)),
        Record::HardState(state) => LogOperation::HardState(stored_hard_state(state)),
        Record::Truncate(index) => LogOperation::Truncate(*index),
    })
}

pub(super) fn log_id(EntryMeta { term, index, .. }: EntryMeta) -> LogId {
    LogId { term, index }
}

pub(super) fn entry_meta(LogId { term, index }: LogId, time_ms: u64) -> EntryMeta {
    EntryMeta {
        term,
        index,
        time_ms,
    }
}

pub(super) fn member_of(stored: &StoredRange) -> Member {
    Member {
        node: NodeId(stored.node),
        incarnation: LogId::from_u128(stored.incarnation),
    }
}

/// Whether the given replica is the only voter in an encoded configuration.
pub(super) fn is_sole_voter(node: u64, incarnation: u128, configuration: &[u8]) -> bool {
    let me = Member {
        node: NodeId(node),
        incarnation: LogId::from_u128(incarnation),
    };
    Configuration::decode(configuration).is_ok_and(|configuration| configuration.is_sole_voter(me))
}

pub(super) fn recovered_replica(stored: StoredRange) -> Result<RecoveredReplica> {
    let (at, members) = &stored.config;
    let mut configurations = vec![(*at, Configuration::decode(members)?)];
    for entry in &stored.entries {
        if let Content::Configuration(members) = &entry.content {
            configurations.push((entry.index, Configuration::decode(members)?));
        }
    }
    let applied = log_id(stored.applied);
    Ok(RecoveredReplica {
        range: stored.range,
        me: member_of(&stored),
        state: hard_state(&stored.hard_state),
        configurations,
        applied,
        applied_time_ms: stored.applied.time_ms,
        base: applied,
        entries: stored.entries,
    })
}
