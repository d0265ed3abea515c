//! Detects data directories that were copied or rolled back (rule 18).
//!
//! Each start of a node generates a random token and appends it to the directory's [`Lineage`]. A counter would not suffice,
//! because a copy would have the same value. Every other member (a *witness*) keeps a [`LastSeenRun`] for the node, and
//! checks each new process of the node against that record before accepting its packets.
//!
//! Hosts persist the lineage and the witness records next to the store, and exchange [`LineageClaim`]s and
//! [`AdmissionVerdict`]s when they connect. All of these types are file or cluster bus formats.

use serde::{Deserialize, Serialize};

/// The maximum number of starts in a lineage. A member that has missed more of a node's starts cannot verify the node, and
/// admits it.
const MAX_RUNS: usize = 32;

/// Identifies one process of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunId {
    /// The number of starts on the data directory so far.
    pub number: u64,
    /// A random value, generated at startup.
    pub token: u64,
}

/// The end of a WAL, in bytes since its store was created. Every entry and every vote advances it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalPosition {
    /// The position up to which the WAL survives a process crash.
    pub written: u64,
    /// The position up to which the WAL survives a power failure.
    pub synced: u64,
}

/// One start of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The process that started.
    pub id: RunId,
    /// The end of the WAL, recorded at startup so that later writes cannot mask a rollback.
    pub wal_end: u64,
    /// Whether the node detected that unsynced writes may be lost, and marked its replicas as lossy (rule 9).
    pub lost_unsynced: bool,
}

/// The latest starts on a data directory, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage(Vec<Run>);

/// A witness's record of a peer's most recent process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastSeenRun {
    /// The peer's process.
    pub run: RunId,
    /// The last WAL position that the process reported.
    pub position: WalPosition,
}

/// The history of starts that a node presents to a peer when they connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineageClaim {
    /// The starts on the node's data directory. The last one is the current process.
    pub lineage: Lineage,
    /// Whether this process has durably marked its replicas as lossy, in response to [`AdmissionVerdict::RolledBack`].
    pub has_marked_replicas_lossy: bool,
}

/// A peer's response to a [`LineageClaim`]. Only `Admitted` lets the connection continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdmissionVerdict {
    /// The process may take part in the cluster.
    Admitted,
    /// The peer cannot decide yet, for example because the previous process may still be running.
    Undecided,
    /// The process has the member's address, but lacks some of the member's writes. The process is admitted once it has
    /// marked its replicas as lossy.
    RolledBack,
    /// The directory is a copy that lacks some of the member's writes. The member itself is at this other address.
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

    /// Creates the lineage of a process whose host does not persist one. Its run number is 0, and peers do not record it.
    pub fn ephemeral(token: u64) -> Self {
        Self(vec![Run {
            id: RunId { number: 0, token },
            wal_end: 0,
            lost_unsynced: false,
        }])
    }

    /// Returns the id of the most recently started process.
    pub fn current(&self) -> RunId {
        self.0.last().map(|run| run.id).unwrap_or_default()
    }

    /// Whether the directory contains all writes that a peer has seen from the node, judging by its recorded starts.
    pub fn descends_from(&self, last_seen: &LastSeenRun) -> bool {
        let Some(index) = self.0.iter().position(|run| run.id == last_seen.run) else {
            return (self.0.first()).is_some_and(|oldest| last_seen.run.number < oldest.id.number);
        };
        // A disk snapshot of a running node has the right token, but its WAL ends too early.
        self.0.get(index + 1).is_none_or(|next| {
            let WalPosition { written, synced } = last_seen.position;
            next.wal_end >= if next.lost_unsynced { synced } else { written }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_start(mut lineage: Lineage, token: u64, wal_end: u64) -> Lineage {
        lineage.push(token, wal_end, false);
        lineage
    }

    fn last_seen(lineage: &Lineage, written: u64, synced: u64) -> LastSeenRun {
        LastSeenRun {
            run: lineage.current(),
            position: WalPosition { written, synced },
        }
    }

    #[test]
    fn restart_is_accepted_but_a_diverged_directory_copy_is_detected() {
        let stopped = with_start(Lineage::default(), 1, 0);
        let original = with_start(stopped.clone(), 2, 50);
        let copy = with_start(stopped.clone(), 3, 50);
        assert!(original.descends_from(&last_seen(&stopped, 50, 50)));
        assert!(original.descends_from(&last_seen(&original, 90, 90)));
        assert!(!copy.descends_from(&last_seen(&original, 50, 50)));
    }

    #[test]
    fn rollback_to_a_disk_snapshot_is_detected_despite_later_writes() {
        let running = with_start(Lineage::default(), 1, 0);
        let restored = with_start(with_start(running.clone(), 2, 40), 3, 9_000);
        assert!(restored.descends_from(&last_seen(&running, 40, 30)));
        assert!(!restored.descends_from(&last_seen(&running, 41, 30)));
    }

    #[test]
    fn a_power_failure_may_lose_only_unsynced_writes() {
        let running = with_start(Lineage::default(), 1, 0);
        let mut rebooted = running.clone();
        rebooted.push(2, 30, true);
        assert!(rebooted.descends_from(&last_seen(&running, 40, 30)));
        assert!(!rebooted.descends_from(&last_seen(&running, 40, 31)));
    }

    #[test]
    fn node_is_admitted_if_its_last_seen_run_predates_the_retained_lineage() {
        let first = with_start(Lineage::default(), 1, 0);
        let restart = |lineage, token| with_start(lineage, token, 9);
        let restarted = (2..100).fold(first.clone(), restart);
        assert_eq!(restarted.0.len(), MAX_RUNS);
        assert!(restarted.descends_from(&last_seen(&first, 9, 9)));
        assert!(!first.descends_from(&last_seen(&restarted, 9, 9)));
    }
}
