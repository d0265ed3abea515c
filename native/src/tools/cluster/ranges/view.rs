//! The state of all ranges, assembled from each node's reply to `RING RANGES`.

use std::cmp::Reverse;
use std::fmt::Write;

use serde_json::{Value, json};
use trilith_redis::slot::SLOTS;
use trilith_store::sorted::{SortedMap, SortedSet, sort_cold_by_key};

use crate::tools::client::ClusterClient;
use crate::tools::client::id::{Id, RangeName, format_ranges};
use crate::tools::client::status::{ReplicaStatus, Status};
use crate::tools::output::table::{Cell, Palette, Severity, Table, plain};

const SLOT_COUNT: u64 = SLOTS as u64;

/// The number of entries by which a replica may lag and still count as caught up, because some are always in flight.
const MAX_LAG_ENTRIES: u64 = 1000;

/// Each member's reply to `RING RANGES`, or the error from querying it.
type Replies = SortedMap<Id, Result<Vec<ReplicaStatus>, String>>;

/// The state of the cluster's ranges, and the members that could not be queried.
pub struct Ranges {
    all: Vec<RangeView>,
    /// Ranges with no replica on any reachable node.
    pub lost: Vec<RangeName>,
    /// Members that did not reply, each with the error.
    unreachable: Vec<(Id, String)>,
    range_count: u64,
    id_digits: usize,
}

/// A range and its reachable replicas.
pub struct RangeView {
    pub name: RangeName,
    /// The status of each replica, by node.
    pub replicas: SortedMap<Id, ReplicaStatus>,
}

impl Ranges {
    /// Queries all members for their replicas.
    pub fn query(cluster: &ClusterClient, status: &Status) -> Self {
        Self::from_replies(status, cluster.replicas(status))
    }

    /// Groups the replicas in the nodes' replies by range.
    fn from_replies(status: &Status, replies: Replies) -> Self {
        let mut by_range: SortedMap<RangeName, SortedMap<Id, ReplicaStatus>> = SortedMap::new();
        let mut unreachable = Vec::new();
        for (node, reply) in replies {
            match reply {
                Ok(replicas) => {
                    for replica in replicas.into_iter().filter(|replica| !replica.is_empty()) {
                        let holders = by_range.entry(replica.range).or_default();
                        holders.insert(node, replica);
                    }
                }
                Err(reason) => unreachable.push((node, reason)),
            }
        }
        let leaders: u64 = status.members.iter().map(|member| member.leaders).sum();
        let last = by_range.keys().rfind(|name| **name != RangeName::META);
        let min_count = last.map_or(0, |name| u64::from(name.0) + 1);
        // The ranges divide the slots evenly, so their number is a power of two.
        let range_count = leaders.max(min_count).clamp(1, SLOT_COUNT);
        let range_count = range_count.next_power_of_two();
        let data_ranges = (0..range_count as u32).map(RangeName);
        let mut lost: Vec<RangeName> = data_ranges.chain([RangeName::META]).collect();
        lost.retain(|name| !by_range.contains_key(name));
        let view = |(name, replicas)| RangeView { name, replicas };
        Self {
            all: by_range.into_iter().map(view).collect(),
            lost,
            unreachable,
            range_count,
            id_digits: status.id_digits(),
        }
    }

    /// Whether every replica of every range is available and nearly up to date, so that any one node may be stopped.
    pub fn are_caught_up(&self) -> bool {
        let caught_up = |range: &RangeView| {
            range.fault().is_none()
                && range.lag() < MAX_LAG_ENTRIES
                && range.learners_have_caught_up()
        };
        self.lost.is_empty() && self.all.iter().all(caught_up)
    }

    /// Returns the members that did not reply.
    pub fn unreachable(&self) -> impl Iterator<Item = Id> + '_ {
        self.unreachable.iter().map(|(id, _)| *id)
    }

    /// Iterates over the ranges that have a reachable replica.
    pub fn iter(&self) -> impl Iterator<Item = &RangeView> {
        self.all.iter()
    }

    pub fn get(&self, name: RangeName) -> Option<&RangeView> {
        self.all.iter().find(|range| range.name == name)
    }

    pub fn retain(&mut self, predicate: impl Fn(&RangeView) -> bool) {
        self.all.retain(predicate);
    }

    /// Sorts the ranges by request count, highest first.
    pub fn sort_by_requests(&mut self) {
        sort_cold_by_key(&mut self.all, |range| Reverse(range.requests()));
    }

    /// Returns the first and the last slot of a range, or `None` for the meta range.
    pub fn slots(&self, name: RangeName) -> Option<(u64, u64)> {
        let width = SLOT_COUNT / self.range_count;
        let first = u64::from(name.0) * width;
        (first < SLOT_COUNT).then(|| (first, first + width - 1))
    }

    /// Formats a range for messages, such as `range 17 (slots 1088-1151)`.
    pub fn title(&self, name: RangeName) -> String {
        match self.slots(name) {
            Some((first, last)) => format!("range {name} (slots {first}-{last})"),
            None => format!("range {name}"),
        }
    }

    /// Abbreviates a node ID to a unique prefix.
    pub fn short_id(&self, id: Id) -> String {
        id.prefix(self.id_digits)
    }

    fn short_ids(&self, ids: &[Id]) -> String {
        let ids: Vec<String> = ids.iter().map(|&id| self.short_id(id)).collect();
        ids.join(",")
    }

    /// Renders a table with one row per range, followed by any warnings.
    pub fn table(&self, palette: Palette) -> String {
        let mut table = Table::new(&[
            "range", "#slots", "leader", "#term", "voters", "learners", "quorum", "#commit",
            "#lag", "#writes", "#reads", "",
        ]);
        for range in &self.all {
            let best = range.best_replica();
            let leader = match range.leader() {
                Some((id, _)) => plain(self.short_id(id)),
                None => Cell::new("none", Severity::Bad),
            };
            let slots = self.slots(range.name);
            let quorum = best.map(|best| best.quorum);
            let fault = range.fault().unwrap_or_default();
            table.add_row(vec![
                plain(range.name),
                plain(slots.map_or_else(String::new, |(first, last)| format!("{first}-{last}"))),
                leader,
                plain(best.map_or(0, |best| best.term)),
                plain(self.short_ids(range.voters())),
                Cell::new(self.short_ids(range.learners()), Severity::Warn),
                plain(quorum.map_or_else(String::new, |q| format!("{},{},{}", q.n, q.w, q.r))),
                plain(best.map_or(0, |best| best.commit)),
                plain(range.lag()),
                plain(range.sum(|replica| replica.writes)),
                plain(range.sum(|replica| replica.reads)),
                Cell::new(fault, Severity::Bad),
            ]);
        }
        let mut text = table.render(palette);
        for warning in self.warnings() {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{}", palette.text(&warning, Severity::Warn));
        }
        text
    }

    fn warnings(&self) -> Vec<String> {
        let describe = |(id, reason): &(Id, String)| {
            format!("cannot query node {}: {reason}", self.short_id(*id))
        };
        let mut warnings: Vec<String> = self.unreachable.iter().map(describe).collect();
        if !self.lost.is_empty() {
            let lost = format_ranges(&self.lost);
            warnings.push(format!("no reachable node has a replica of {lost}"));
        }
        warnings
    }

    /// Returns the ranges for `--json`.
    pub fn json(&self) -> Value {
        let ranges = self.all.iter().map(|range| {
            let best = range.best_replica();
            json!({
                "range": range.name,
                "slots": self.slots(range.name),
                "master": range.leader().map(|(id, _)| id),
                "voters": range.voters(),
                "learners": range.learners(),
                "quorum": best.map(|best| best.quorum),
                // Programs compare this value, so it keeps its released wording.
                "trouble": range.fault().map(|text| text.replace("no leader", "no master").replace("available", "at hand")),
                "copies": range.replicas.iter().map(|(node, replica)| json!({
                    "node": node,
                    "role": replica.role,
                    "term": replica.term,
                    "last": replica.last,
                    "commit": replica.commit,
                    "applied": replica.applied,
                    "writes": replica.writes,
                    "reads": replica.reads,
                })).collect::<Vec<_>>(),
            })
        });
        ranges.collect()
    }
}

impl RangeView {
    /// Returns the leader. If two replicas claim leadership, the one with the higher term wins.
    pub fn leader(&self) -> Option<(Id, &ReplicaStatus)> {
        let replicas = self.replicas.iter();
        let leaders = replicas.filter(|(_, replica)| replica.is_leader());
        let (id, replica) = leaders.max_by_key(|(_, replica)| replica.term)?;
        Some((*id, replica))
    }

    /// Returns the most authoritative replica: the leader, or else the most up-to-date one.
    pub fn best_replica(&self) -> Option<&ReplicaStatus> {
        if let Some((_, leader)) = self.leader() {
            return Some(leader);
        }
        let replicas = self.replicas.values();
        replicas.max_by_key(|replica| (replica.commit, replica.last, replica.term))
    }

    /// Returns the voters, with the preferred leader first.
    pub fn voters(&self) -> &[Id] {
        self.best_replica().map_or(&[], |best| &best.voters)
    }

    fn learners(&self) -> &[Id] {
        self.best_replica().map_or(&[], |best| &best.learners)
    }

    /// Whether `node` has a replica of the range, or is configured to have one.
    pub fn is_on_node(&self, node: Id) -> bool {
        self.replicas.contains_key(&node)
            || self.voters().contains(&node)
            || self.learners().contains(&node)
    }

    /// Returns the voters that replied and have usable data (are not void).
    pub fn available_voters(&self) -> SortedSet<Id> {
        let is_available =
            |id: &&Id| matches!(self.replicas.get(id), Some(replica) if !replica.is_void());
        self.voters().iter().filter(is_available).copied().collect()
    }

    /// Describes why the range is unhealthy, or returns `None` if it is healthy.
    pub fn fault(&self) -> Option<String> {
        if self.leader().is_none() {
            return Some("no leader".to_owned());
        }
        let available = self.available_voters().len();
        let voters = self.voters().len();
        (available < voters).then(|| format!("{available} of {voters} voters available"))
    }

    /// Returns the number of entries that the slowest available voter has not applied.
    pub fn lag(&self) -> u64 {
        let last = self.best_replica().map_or(0, |best| best.last);
        let voters = self.available_voters();
        let replicas = voters.iter().filter_map(|id| self.replicas.get(id));
        let applied = replicas.map(|replica| replica.applied);
        last.saturating_sub(applied.min().unwrap_or(last))
    }

    /// Whether every learner is nearly up to date. Promotion would not show this: with fewer than N nodes, none occurs.
    fn learners_have_caught_up(&self) -> bool {
        let last = self.best_replica().map_or(0, |best| best.last);
        let threshold = last.saturating_sub(MAX_LAG_ENTRIES);
        let mut learners = self.learners().iter().map(|id| self.replicas.get(id));
        learners.all(|replica| replica.is_some_and(|replica| replica.applied > threshold))
    }

    fn sum(&self, metric: impl Fn(&ReplicaStatus) -> u64) -> u64 {
        self.replicas.values().map(metric).sum()
    }

    fn requests(&self) -> u64 {
        self.sum(|replica| replica.writes.saturating_add(replica.reads))
    }

    /// Renders a table with one row per replica.
    pub fn detail(&self, palette: Palette, ranges: &Ranges) -> String {
        let mut text = ranges.title(self.name);
        if let Some(best) = self.best_replica() {
            let _ = write!(text, ", {}", best.quorum);
        }
        if let Some(fault) = self.fault() {
            let _ = write!(text, ": {}", palette.text(&fault, Severity::Bad));
        }
        text.push('\n');
        let mut table = Table::new(&[
            "node", "role", "#term", "#last", "#commit", "#applied", "leader", "#writes", "#reads",
        ]);
        for (node, replica) in &self.replicas {
            let role = match replica.is_leader() {
                true => plain("leader"),
                false if replica.is_void() => Cell::new(&replica.role, Severity::Bad),
                false => plain(&replica.role),
            };
            let leader = replica.leader.map(|id| ranges.short_id(id));
            table.add_row(vec![
                plain(node),
                role,
                plain(replica.term),
                plain(replica.last),
                plain(replica.commit),
                plain(replica.applied),
                plain(leader.as_deref().unwrap_or("none")),
                plain(replica.writes),
                plain(replica.reads),
            ]);
        }
        let voters = self.voters().iter();
        for node in voters.filter(|node| !self.replicas.contains_key(node)) {
            let mut row = vec![plain(node), Cell::new("unavailable", Severity::Bad)];
            row.resize_with(9, || plain(""));
            table.add_row(row);
        }
        text.push_str(&table.render(palette));
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{
        self, NODES, assert_contains, assert_ends_with, assert_starts_with, replica,
    };

    /// Builds range 0 with replicas on three nodes, and the meta range with a replica on one.
    fn ranges(modify: impl FnOnce(&mut Replies)) -> Ranges {
        let meta = replica(u32::MAX, "master", 4);
        let mut replies = SortedMap::from([
            (NODES[0], Ok(vec![replica(0, "master", 12), meta])),
            (NODES[1], Ok(vec![replica(0, "voter", 12)])),
            (NODES[2], Ok(vec![replica(0, "voter", 10)])),
        ]);
        modify(&mut replies);
        let mut status = testing::healthy_report().status;
        for member in &mut status.members {
            member.leaders = 0;
        }
        Ranges::from_replies(&status, replies)
    }

    #[test]
    fn a_range_is_assembled_from_its_replicas() {
        let text = ranges(|_| {}).table(Palette::OFF);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[..2],
            [
                "range    slots  leader  term  voters                learners  quorum  commit  lag  writes  reads",
                "0      0-16383  1a0000     3  1a0000,2b0000,3c0000            3,2,2       12    2       3      6",
            ]
        );
        assert!(lines[2].starts_with("meta"), "{text}");
        assert!(lines[2].ends_with("1 of 3 voters available"), "{text}");
    }

    #[test]
    fn a_range_with_only_an_empty_replica_is_lost() {
        let ranges = ranges(|replies| {
            let mut empty = replica(0, "learner", 0);
            empty.voters.clear();
            replies.insert(NODES[0], Err("connection refused".into()));
            replies.insert(NODES[1], Ok(vec![empty]));
            replies.insert(NODES[2], Ok(Vec::new()));
        });
        assert!(ranges.lost.contains(&RangeName(0)), "{:?}", ranges.lost);
    }

    #[test]
    fn a_range_without_a_leader_is_unhealthy() {
        let ranges = ranges(|replies| {
            replies.insert(NODES[0], Err("connection refused".into()));
        });
        let range = ranges.get(RangeName(0)).unwrap();
        assert_eq!(range.fault().as_deref(), Some("no leader"));
        assert_eq!(ranges.json()[0]["trouble"], "no master");
        assert_eq!(range.available_voters().len(), 2);
        assert!(!ranges.are_caught_up());
        let text = ranges.table(Palette::OFF);
        assert_contains(&text, "\ncannot query node 1a0000: connection refused\n");
        assert_ends_with(&text, "\nno reachable node has a replica of range meta\n");
        let detail = range.detail(Palette::OFF, &ranges);
        let title = "range 0 (slots 0-16383), N=3, W=2, R=2: no leader\n";
        assert_starts_with(&detail, title);
        assert_ends_with(&detail, "\n1a00000000000001  unavailable\n");
    }

    #[test]
    fn a_lagging_replica_is_not_caught_up() {
        let with_last_index = |last: u64| {
            ranges(|replies| {
                let mut leader = replica(0, "master", last);
                leader.voters.truncate(2);
                let mut meta = replica(u32::MAX, "master", 4);
                meta.voters.truncate(1);
                replies.insert(NODES[0], Ok(vec![leader, meta]));
            })
        };
        assert!(with_last_index(20).are_caught_up());
        assert!(!with_last_index(5000).are_caught_up());
    }

    #[test]
    fn a_learner_without_its_snapshot_is_not_caught_up() {
        for (applied, is_caught_up) in [(None, false), (Some(0), false), (Some(19), true)] {
            let ranges = ranges(|replies| {
                let mut leader = replica(0, "master", 20);
                let mut meta = replica(u32::MAX, "master", 4);
                leader.learners = leader.voters.split_off(1);
                meta.voters.truncate(1);
                replies.insert(NODES[0], Ok(vec![leader, meta]));
                let learner = applied.map(|applied| replica(0, "learner", applied));
                replies.insert(NODES[1], Ok(Vec::from_iter(learner)));
            });
            assert_eq!(ranges.are_caught_up(), is_caught_up, "{applied:?}");
        }
    }

    #[test]
    fn the_leader_with_the_higher_term_wins() {
        let ranges = ranges(|replies| {
            let mut newer_leader = replica(0, "master", 12);
            newer_leader.term = 4;
            replies.insert(NODES[1], Ok(vec![newer_leader]));
        });
        let range = ranges.get(RangeName(0)).unwrap();
        assert_eq!(range.leader().map(|(id, _)| id), Some(NODES[1]));
    }

    #[test]
    fn json_output_lists_every_replica() {
        let json = ranges(|_| {}).json();
        assert_eq!(json[0]["range"], 0);
        assert_eq!(json[0]["slots"], json!([0, 16383]));
        assert_eq!(json[0]["master"], "1a00000000000001");
        assert_eq!(json[0]["copies"][2]["applied"], 10);
        assert_eq!(json[1]["range"], "meta");
        assert_eq!(json[1]["slots"], Value::Null);
    }
}
