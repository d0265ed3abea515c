//! The ring's records and hard states as the store has them.

use std::sync::Arc;

use crate::ring::effect::{HardState, Record};
use crate::ring::entry::{Content, EntryExt as _};
use crate::ring::ids::{LogId, NodeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::replica::Recovered;
use trilith_store::Result;
use trilith_store::ranges::{AMNESIAC, LogOperation, StoredHardState, StoredRange};

const VOID: u32 = 2;

pub(super) fn stored(state: &HardState) -> StoredHardState {
    let amnesiac = if state.amnesiac { AMNESIAC } else { 0 };
    let void = if state.void { VOID } else { 0 };
    StoredHardState {
        version: 0,
        term: state.term,
        vote: state.vote.map(|node| node.0),
        flags: amnesiac | void,
    }
}

fn hard_state(hard: &StoredHardState) -> HardState {
    HardState {
        term: hard.term,
        vote: hard.vote.map(NodeId),
        amnesiac: hard.flags & AMNESIAC != 0,
        void: hard.flags & VOID != 0,
    }
}

pub(super) fn operation(record: &Record) -> Result<LogOperation> {
    Ok(match record {
        Record::Entry(entry) if entry.is_command() && entry.payload().is_empty() => {
            return Err(super::invalid("a command is never empty"));
        }
        Record::Entry(entry) => LogOperation::Append(Arc::clone(entry)),
        Record::HardState(state) => LogOperation::HardState(stored(state)),
        Record::Truncate(index) => LogOperation::Truncate(*index),
    })
}

pub(super) fn member(found: &StoredRange) -> Member {
    Member {
        node: NodeId(found.node),
        incarnation: LogId::from_number(found.incarnation),
    }
}

/// Whether this replica is the only voter of a configuration.
pub(super) fn votes_alone(node: u64, incarnation: u128, configuration: &[u8]) -> bool {
    let me = Member {
        node: NodeId(node),
        incarnation: LogId::from_number(incarnation),
    };
    Configuration::decode(configuration).is_ok_and(|configuration| configuration.is_alone(me))
}

pub(super) fn recovered(found: StoredRange) -> Result<Recovered> {
    let (at, members) = &found.config;
    let mut configurations = vec![(*at, Configuration::decode(members)?)];
    for entry in &found.entries {
        if let Content::Configuration(members) = &entry.content {
            configurations.push((entry.index, Configuration::decode(members)?));
        }
    }
    let applied = LogId {
        term: found.applied.term,
        index: found.applied.index,
    };
    Ok(Recovered {
        range: found.range,
        me: member(&found),
        state: hard_state(&found.hard_state),
        configurations,
        applied,
        applied_time_ms: found.applied.time_ms,
        before: applied,
        entries: found.entries,
    })
}
