//! The state of all ranges, assembled from each node's reply to `RING RANGES`.

use std::fmt::Write;

use serde_json::{Value, json};

use trilith_store::sorted::{SortedMap, SortedSet, sort_cold_by_key};

use super::id::{Id, RangeName, digits_needed};
use super::node_status::{ReplicaStatus, Status};
use super::query::ClusterClient;
use crate::tools::output::table::{Cell, Palette, Severity, Table, plain};

/// The number of hash slots.
const SLOT_COUNT: u64 = 16384;

/// The number of entries by which a replica may lag and still count as caught up, because some are always in flight.
const MAX_LAG_ENTRIES: u64 = 1000;

/// The maximum number of ranges that a message lists individually.
const MAX_LISTED_RANGES: usize = 8;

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
    pub fn from_replies(
        status: &Status,
        replies: SortedMap<Id, Result<Vec<ReplicaStatus>, String>>,
    ) -> Self {
        let mut by_range: SortedMap<RangeName, SortedMap<Id, ReplicaStatus>> = SortedMap::new();
        let mut unreachable = Vec::new();
        for (node, reply) in replies {
            match reply {
                Ok(replicas) => {
                    for replica in replicas.into_iter().filter(|replica| !replica.is_empty()) {
                        by_range
                            .entry(replica.range)
                            .or_default()
                            .insert(node, replica);
                    }
                }
                Err(reason) => unreachable.push((node, reason)),
            }
        }
        let leaders: u64 = status.members.iter().map(|member| member.leaders).sum();
        let last = by_range.keys().rfind(|name| **name != RangeName::META);
        let min_count = last.map_or(0, |name| u64::from(name.0) + 1);
        // The ranges divide the slots evenly, so their number is a power of two.
        let range_count = leaders
            .max(min_count)
            .clamp(1, SLOT_COUNT)
            .next_power_of_two();
        let expected = (0..range_count as u32)
            .map(RangeName)
            .chain([RangeName::META]);
        let lost = expected
            .filter(|name| !by_range.contains_key(name))
            .collect();
        let view = |(name, replicas)| RangeView { name, replicas };
        Self {
            all: by_range.into_iter().map(view).collect(),
            lost,
            unreachable,
            range_count,
            id_digits: digits_needed(status.members.iter().map(|member| member.id)),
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
        sort_cold_by_key(&mut self.all, |range| std::cmp::Reverse(range.requests()));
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
        let mut warnings: Vec<String> = self
            .unreachable
            .iter()
            .map(|(id, reason)| format!("cannot query node {}: {reason}", self.short_id(*id)))
            .collect();
        if !self.lost.is_empty() {
            warnings.push(format!(
                "no reachable node has a replica of {}",
                format_ranges(&self.lost)
            ));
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
        let leaders = self
            .replicas
            .iter()
            .filter(|(_, replica)| replica.is_leader());
        let (id, replica) = leaders.max_by_key(|(_, replica)| replica.term)?;
        Some((*id, replica))
    }

    /// Returns the most authoritative replica: the leader, or else the most up-to-date one.
    pub fn best_replica(&self) -> Option<&ReplicaStatus> {
        let most_up_to_date = || {
            self.replicas
                .values()
                .max_by_key(|replica| (replica.commit, replica.last, replica.term))
        };
        self.leader()
            .map(|(_, replica)| replica)
            .or_else(most_up_to_date)
    }

    /// Returns the voters, with the preferred leader first.
    pub fn voters(&self) -> &[Id] {
        self.best_replica()
            .map_or(&[], |best| best.voters.as_slice())
    }

    fn learners(&self) -> &[Id] {
        self.best_replica()
            .map_or(&[], |best| best.learners.as_slice())
    }

    /// Whether `node` has a replica of the range, or is configured to have one.
    pub fn is_on_node(&self, node: Id) -> bool {
        self.replicas.contains_key(&node)
            || self.voters().contains(&node)
            || self.learners().contains(&node)
    }

    /// Returns the voters that replied and are not void.
    pub fn available_voters(&self) -> SortedSet<Id> {
        let is_available = |id: &&Id| {
            self.replicas
                .get(id)
                .is_some_and(|replica| !replica.is_void())
        };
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
        let min_applied = replicas
            .map(|replica| replica.applied)
            .min()
            .unwrap_or(last);
        last.saturating_sub(min_applied)
    }

    /// With fewer than N nodes, learners are never promoted, so their placement does not show whether they have the data.
    fn learners_have_caught_up(&self) -> bool {
        let last = self.best_replica().map_or(0, |best| best.last);
        let is_caught_up =
            |replica: &ReplicaStatus| replica.applied > last.saturating_sub(MAX_LAG_ENTRIES);
        self.learners()
            .iter()
            .all(|id| self.replicas.get(id).is_some_and(is_caught_up))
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
            let tone = if replica.is_void() {
                Severity::Bad
            } else {
                Severity::Plain
            };
            let role = if replica.is_leader() {
                "leader"
            } else {
                replica.role.as_str()
            };
            table.add_row(vec![
                plain(node),
                Cell::new(role, tone),
                plain(replica.term),
                plain(replica.last),
                plain(replica.commit),
                plain(replica.applied),
                plain(
                    replica
                        .leader
                        .map_or_else(|| "none".to_owned(), |id| ranges.short_id(id)),
                ),
                plain(replica.writes),
                plain(replica.reads),
            ]);
        }
        for node in self
            .voters()
            .iter()
            .filter(|node| !self.replicas.contains_key(node))
        {
            let mut row = vec![plain(node), Cell::new("unavailable", Severity::Bad)];
            row.resize_with(9, || plain(""));
            table.add_row(row);
        }
        text.push_str(&table.render(palette));
        text
    }
}

/// Lists up to `MAX_LISTED_RANGES` names, followed by the number of the remaining ones.
fn list_names(names: &[RangeName]) -> String {
    let listed = names
        .iter()
        .take(MAX_LISTED_RANGES)
        .map(ToString::to_string);
    let mut text = listed.collect::<Vec<_>>().join(", ");
    if names.len() > MAX_LISTED_RANGES {
        let _ = write!(text, " and {} more", names.len() - MAX_LISTED_RANGES);
    }
    text
}

/// Formats ranges for a message: `range 3`, `ranges 3, 17` or `102 ranges: 3, 5, ... and 94 more`.
pub fn format_ranges(names: &[RangeName]) -> String {
    match names.len() {
        0 | 1 => format!("range {}", list_names(names)),
        2..=MAX_LISTED_RANGES => format!("ranges {}", list_names(names)),
        count => format!("{count} ranges: {}", list_names(names)),
    }
}

/// Like [`format_ranges`], but takes range numbers.
pub fn format_range_ids(ranges: &[u32]) -> String {
    let names: Vec<RangeName> = ranges.iter().copied().map(RangeName).collect();
    format_ranges(&names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{self, NODES, replica};

    /// Builds range 0 with replicas on three nodes, and the meta range with a replica on one.
    fn ranges(
        modify: impl FnOnce(&mut SortedMap<Id, Result<Vec<ReplicaStatus>, String>>),
    ) -> Ranges {
        let mut replies = SortedMap::from([
            (
                NODES[0],
                Ok(vec![
                    replica(0, "master", 12),
                    replica(u32::MAX, "master", 4),
                ]),
            ),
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
        assert!(
            text.contains("\ncannot query node 1a0000: connection refused\n"),
            "{text}"
        );
        assert!(
            text.ends_with("\nno reachable node has a replica of range meta\n"),
            "{text}"
        );
        let detail = range.detail(Palette::OFF, &ranges);
        assert!(
            detail.starts_with("range 0 (slots 0-16383), N=3, W=2, R=2: no leader\n"),
            "{detail}"
        );
        assert!(
            detail.ends_with("\n1a00000000000001  unavailable\n"),
            "{detail}"
        );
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
                let (mut leader, mut meta) =
                    (replica(0, "master", 20), replica(u32::MAX, "master", 4));
                leader.learners = leader.voters.split_off(1);
                meta.voters.truncate(1);
                replies.insert(NODES[0], Ok(vec![leader, meta]));
                replies.insert(
                    NODES[1],
                    Ok(Vec::from_iter(
                        applied.map(|applied| replica(0, "learner", applied)),
                    )),
                );
            });
            assert_eq!(ranges.are_caught_up(), is_caught_up, "{applied:?}");
        }
    }

    #[test]
    fn the_leader_with_the_higher_term_wins() {
        let ranges = ranges(|answers| {
            let mut newer_leader = replica(0, "master", 12);
            newer_leader.term = 4;
            answers.insert(NODES[1], Ok(vec![newer_leader]));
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
