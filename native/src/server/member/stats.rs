//! Collects the statistics of a node.

use std::time::Duration;

use trilith::command::Databases;
use trilith::ring::RangeId;
use trilith::ring::driver::DriverStats;
use trilith::slot::RANGE_COUNT;

use super::Member;
use crate::server::cluster::{Figures, Trouble};
use crate::server::stats::figures;
use crate::server::store::stats_of;
use crate::server::{Figure, Stats, archive, standing, surroundings};

/// How long INFO waits for the counts of keys, which are not known for a while after a crash.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

impl Member {
    /// The statistics for INFO and the metrics.
    pub async fn stats(&self) -> Stats {
        let driven = self.driver.stats();
        let mut stats = stats_of(&driven.store);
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
        stats.more.extend(self.metrics(&driven));
        stats
    }

    fn metrics(&self, driven: &DriverStats) -> Vec<Figure> {
        let refused = self.bus.refusals().into_iter();
        let refused = refused.map(|(_, count)| count).sum();
        Vec::from(figures! {
            /// 1 if the store was recovered from its archive when the node was started.
            gauge recovered_from_archive = self.recovered.is_some().into(),
            /// Ranges that this node became the leader of.
            counter elections = driven.elections,
            /// Appends of ranges to the log.
            counter range_appends = driven.appends,
            /// Requests asked again for want of a leader or of replicas.
            counter quorum_waits = driven.quorum_waits,
            /// Requests sent on to other nodes.
            counter forwards = driven.forwards,
            /// Writes refused before they were appended.
            counter refused_writes = driven.refused,
            /// Writes whose outcome was called unknown.
            counter unknown_writes = driven.unknown,
            /// Connections that the bus has refused or cut: the log says why.
            counter bus_refused = refused,
            /// Published messages that were dropped because a node was stalled or unreachable.
            counter bus_dropped_messages = self.bus.dropped_messages(),
            /// Snapshots of ranges begun for other nodes.
            counter snapshots_sent = driven.snapshots,
            /// Copies that differed from the others, of ranges led here: they are made anew.
            counter replaced_copies = driven.replaced_copies,
            /// Times that copies of a range led here differed, and no state was that of most.
            counter undecided_ranges = driven.undecided_ranges,
            /// Writes taken here that are not in their range any more: see lost-writes.txt.
            counter lost_writes = driven.lost_writes,
        })
    }

    /// The keys in each database; `None` if they cannot be counted at present.
    pub async fn databases(&self) -> Option<Databases> {
        let ranges: Vec<RangeId> = (0..RangeId::from(RANGE_COUNT)).collect();
        let counted = self.driver.store().databases(&ranges);
        tokio::time::timeout(COUNT_TIMEOUT, counted)
            .await
            .ok()?
            .ok()
    }

    /// The statistics of the cluster, as this node sees it.
    pub fn figures(&self) -> Figures {
        Figures::of(&self.view(), &self.ranges(), &self.bus.links())
    }

    /// Why the node rejects writes, if it does.
    pub fn trouble(&self) -> Option<Trouble> {
        let failure = self.driver.failure();
        let stopped = failure.is_some();
        let error = failure.or_else(|| self.driver.trouble());
        error.map(|error| Trouble::of(&error, stopped))
    }

    /// Why it soon will, unless an operator acts.
    pub fn warning(&self) -> Option<String> {
        let of_archive = || standing::of_archive(&self.driver.store().archiver().stats());
        self.room.warning().or_else(of_archive)
    }
}
