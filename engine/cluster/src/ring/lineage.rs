//! Detects data directories that were copied or rolled back (rule 18).
//!
//! Each start of a node draws a random token and appends it to the directory's [`Lineage`]. A counter would not do,
//! because it is equal in a copy. The other members are witnesses: each keeps a [`Sighting`] of the process that it saw
//! last, and compares every new process with it before it accepts any of its packets.
//!
//! Hosts store both beside the store, and exchange [`Claim`]s and [`Verdict`]s when a connection is made. All of these
//! types are file or bus formats.

use serde::{Deserialize, Serialize};

/// A witness that has missed more starts than this cannot judge, and admits the node.
const MAX_RUNS: usize = 32;

/// Identifies one process of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunId {
    /// Counts the starts on the data directory.
    pub number: u64,
    /// Drawn at random.
    pub token: u64,
}

/// How far a WAL reaches, in bytes since its store was created. Every entry and every vote advances it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalPosition {
    /// This much survives a crash of the process.
    pub written: u64,
    /// This much survives a power failure.
    pub synced: u64,
}

/// One start of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Its process.
    pub id: RunId,
    /// The end of the WAL that it found. Later writes cannot hide that this was too early.
    pub wal_end: u64,
    /// Whether the node knew that unsynced writes may be lost, and has flagged its replicas (rule 9).
    pub lost_unsynced: bool,
}

/// The latest starts on a data directory, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage(Vec<Run>);

/// The last process of a member that a witness has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    /// The process.
    pub run: RunId,
    /// The last position that it reported.
    pub position: WalPosition,
}

/// What a node presents to another one when they connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The starts on its data directory. The last is that of this process.
    pub lineage: Lineage,
    /// Whether this process has flagged its replicas durably, in answer to [`Verdict::RolledBack`].
    pub is_flagged: bool,
}

/// A witness's answer to a [`Claim`]. Only the first lets the connection continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The process may take part in the cluster.
    Admitted,
    /// The witness cannot tell yet, for example whether the previous process has ended.
    Undecided,
    /// The directory lacks writes of the member, at whose address it runs. It is admitted once it has flagged its replicas.
    RolledBack,
    /// The directory lacks writes of the member, whose address is this other one.
    Copy(String),
    /// Another process of the member is running, at this address.
    Duplicate(String),
    /// The cluster has replaced the member.
    Replaced,
}

impl Lineage {
    /// Records a start.
    pub fn push(&mut self, token: u64, wal_end: u64, lost_unsynced: bool) {
        let number = self.current().number.saturating_add(1);
        self.0.drain(..self.0.len().saturating_sub(MAX_RUNS - 1));
        self.0.push(Run {
            id: RunId { number, token },
            wal_end,
            lost_unsynced,
        });
    }

    /// The lineage of a process whose host keeps none. Its number is 0, and witnesses do not remember it.
    pub fn unrecorded(token: u64) -> Self {
        Self(vec![Run {
            id: RunId { number: 0, token },
            wal_end: 0,
            lost_unsynced: false,
        }])
    }

    /// The process of the last start.
    pub fn current(&self) -> RunId {
        self.0.last().map(|run| run.id).unwrap_or_default()
    }

    /// Whether the directory has everything that a witness has seen the node write, as far as can be told.
    pub fn continues(&self, seen: &Sighting) -> bool {
        let Some(index) = self.0.iter().position(|run| run.id == seen.run) else {
            return (self.0.first()).is_some_and(|oldest| seen.run.number < oldest.id.number);
        };
        // A snapshot of a running node has the right token, but ends too early.
        self.0.get(index + 1).is_none_or(|next| {
            let WalPosition { written, synced } = seen.position;
            next.wal_end >= if next.lost_unsynced { synced } else { written }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn started(mut lineage: Lineage, token: u64, wal_end: u64) -> Lineage {
        lineage.push(token, wal_end, false);
        lineage
    }

    fn seen(lineage: &Lineage, written: u64, synced: u64) -> Sighting {
        Sighting {
            run: lineage.current(),
            position: WalPosition { written, synced },
        }
    }

    #[test]
    fn a_restart_continues_the_lineage_and_a_second_start_of_its_copy_does_not() {
        let stopped = started(Lineage::default(), 1, 0);
        let (original, copy) = (
            started(stopped.clone(), 2, 50),
            started(stopped.clone(), 3, 50),
        );
        assert!(original.continues(&seen(&stopped, 50, 50)));
        assert!(original.continues(&seen(&original, 90, 90)));
        assert!(!copy.continues(&seen(&original, 50, 50)));
    }

    #[test]
    fn a_snapshot_of_a_running_node_is_behind_however_much_it_writes_later() {
        let running = started(Lineage::default(), 1, 0);
        let restored = started(started(running.clone(), 2, 40), 3, 9_000);
        assert!(restored.continues(&seen(&running, 40, 30)));
        assert!(!restored.continues(&seen(&running, 41, 30)));
    }

    #[test]
    fn a_power_failure_may_take_only_what_was_not_synced() {
        let running = started(Lineage::default(), 1, 0);
        let mut rebooted = running.clone();
        rebooted.push(2, 30, true);
        assert!(rebooted.continues(&seen(&running, 40, 30)));
        assert!(!rebooted.continues(&seen(&running, 40, 31)));
    }

    #[test]
    fn a_witness_that_has_missed_many_starts_admits_the_node() {
        let first = started(Lineage::default(), 1, 0);
        let restarted = (2..100).fold(first.clone(), |lineage, token| started(lineage, token, 9));
        assert_eq!(restarted.0.len(), MAX_RUNS);
        assert!(restarted.continues(&seen(&first, 9, 9)));
        assert!(!first.continues(&seen(&restarted, 9, 9)));
    }
}
