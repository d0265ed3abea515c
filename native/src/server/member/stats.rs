//! Collects the statistics of a node.

use std::time::Duration;

use trilith::command::{Databases, Reply};
use trilith::ring::driver::DriverStats;
use trilith::ring::{Mode, RangeId};

use super::Member;
use crate::server::cluster::{Figures, Trouble};
use crate::server::peers::Broadcast;
use crate::server::stats::{Space, figures};
use crate::server::store::stats_of;
use crate::server::{Figure, Stats, archive, standing, surroundings};

/// How long INFO waits for the counts of keys, which are not known for a while after a crash.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long it waits for the leader.
const READ_TIMEOUT: Duration = Duration::from_millis(250);

impl Member {
    /// Collects the statistics reported by `INFO` and `/metrics`.
    pub async fn stats(&self) -> Stats {
        let driven = self.driver.stats();
        let mut stats = stats_of(&driven.store);
        let commands = self.store().commands();
        (stats.expired_fields, stats.evicted) = (commands.expired_fields(), commands.evicted());
        (stats.data_bytes, stats.is_measuring) = (self.data_bytes(), self.is_measuring());
        stats.archive = self.driver.store().archiver().stats();
        stats.more.extend(archive::figures(&stats.archive));
        if let Some(trouble) = self.trouble() {
            stats.disk_full = trouble.full;
            stats.read_only = Some(trouble.to_string());
        }
        stats.warning = self.warning();
        stats.disk_full |= stats.warning.is_some();
        // With the log and the archive, where the file system tells.
        if let Some(bytes) = surroundings::taken_bytes(&self.data).await {
            stats.disk_bytes = bytes;
        }
        let ranges = self.driver.store().ranges();
        stats.space = Space::of(
            ranges.stored_bytes(),
            ranges.dead_bytes(),
            surroundings::taken_bytes(&self.data.join("archive")).await,
        );
        stats.more.extend(self.metrics(&driven));
        stats
    }

    /// [`Stats::memory_bytes`], without the I/O of the other statistics.
    pub(in crate::server) fn memory_bytes(&self) -> u64 {
        stats_of(&self.driver.stats().store).memory_bytes
    }

    fn metrics(&self, driven: &DriverStats) -> Vec<Figure> {
        let refused = self.bus.refusals().into_iter();
        let refused = refused.map(|(_, count)| count).sum();
        Vec::from(figures! {
            /// 1 if the store was recovered from its archive at startup.
            gauge recovered_from_archive = self.recovered.is_some().into(),
            /// Times this node became the leader of a range.
            counter elections = driven.elections,
            /// Appends to range logs. One append can contain many records.
            counter range_appends = driven.appends,
            /// Retries because a range had no leader or too few reachable replicas.
            counter quorum_waits = driven.quorum_waits,
            /// Requests forwarded to other nodes.
            counter forwards = driven.forwards,
            /// Writes rejected without being applied, for example with NOREPLICAS or TRYAGAIN.
            counter refused_writes = driven.refused,
            /// Writes that returned UNKNOWN and may or may not have been applied.
            counter unknown_writes = driven.unknown,
            /// Cluster bus connections that this node rejected or dropped. The log gives the reason.
            counter bus_refused = refused,
            /// Pub/Sub messages dropped because the receiving node was stalled or unreachable.
            counter bus_dropped_messages = self.bus.dropped_messages(),
            /// Range snapshot transfers started to other nodes.
            counter snapshots_sent = driven.snapshots,
            /// Bytes of old WAL segments that are kept for replicas that lag (`wal-retention`).
            gauge retained_wal_bytes = driven.retained_wal_bytes,
            /// Replicas of ranges led by this node that diverged from the majority and were rebuilt.
            counter replaced_copies = driven.replaced_copies,
            /// Consistency checks in which replicas diverged with no majority, so none was rebuilt.
            counter undecided_ranges = driven.undecided_ranges,
            /// Writes accepted by this node and later discarded. See archive/lost-writes.txt.
            counter lost_writes = driven.lost_writes,
        })
    }

    /// Key counts per database, or `None` if they are not available yet, as can happen shortly after a crash.
    pub async fn databases(&self) -> Option<Databases> {
        if self.mode() == Mode::Standalone {
            if !self.holds(0) {
                let replies = Broadcast::CountKeys.send(self).await;
                return replies.iter().find_map(databases_in);
            }
            // Without a leader, the counts are reported as they are.
            let _current = tokio::time::timeout(READ_TIMEOUT, self.await_applied(0)).await;
        }
        self.databases_here().await
    }

    /// Answers `Broadcast::CountKeys` with two numbers for each database, or with nil if they are not known here.
    pub async fn answer_count_keys(&self) -> Reply {
        // A replica that is still being filled has only some of the keys.
        let is_current = tokio::time::timeout(READ_TIMEOUT, self.await_applied(0));
        if !self.holds(0) || is_current.await != Ok(true) {
            return Reply::Null;
        }
        self.databases_here().await.map_or(Reply::Null, |all| {
            let numbers = all.iter().flat_map(|it| [it.keys, it.with_deadline]);
            Reply::Array(numbers.map(Reply::Int).collect())
        })
    }

    async fn databases_here(&self) -> Option<Databases> {
        let ranges: Vec<RangeId> = self.mode().ranges().collect();
        let counted = self.driver.store().databases(&ranges);
        tokio::time::timeout(COUNT_TIMEOUT, counted)
            .await
            .ok()?
            .ok()
    }

    /// Cluster statistics, as seen from this node.
    pub fn figures(&self) -> Figures {
        Figures::of(&self.view(), &self.ranges(), &self.bus.links())
    }

    /// The storage error that makes this node reject writes, if any.
    pub fn trouble(&self) -> Option<Trouble> {
        let failure = self.driver.failure();
        let stopped = failure.is_some();
        let error = failure.or_else(|| self.driver.trouble());
        error.map(|error| Trouble::of(&error, stopped))
    }

    /// A warning that this node will soon reject writes unless disk space is freed.
    pub fn warning(&self) -> Option<String> {
        let of_archive = || standing::of_archive(&self.driver.store().archiver().stats());
        self.room.warning().or_else(of_archive)
    }
}

/// Reads a reply of [`Member::answer_count_keys`].
fn databases_in(reply: &Reply) -> Option<Databases> {
    let Reply::Array(numbers) = reply else {
        return None;
    };
    let mut databases = Databases::default();
    for (counts, pair) in databases.iter_mut().zip(numbers.chunks(2)) {
        let &[Reply::Int(keys), Reply::Int(with_deadline)] = pair else {
            return None;
        };
        (counts.keys, counts.with_deadline) = (keys, with_deadline);
    }
    Some(databases)
}
