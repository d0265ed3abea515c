//! The ranges, assembled from what every node says of its replicas.

use std::fmt::Write;

use serde_json::{Value, json};

use trilith::sorted::sort_cold_by_key;
use trilith::sorted::{SortedMap, SortedSet};

use super::id::{Id, RangeName, digits_needed};
use super::status::{CopyStatus, Status};
use super::survey::Cluster;
use super::table::{Cell, Paint, Table, Tone, plain};

/// The slots of the ring.
const SLOTS: u64 = 16384;

/// Entries that a replica may be behind and still count as up to date: some are always on their way.
const MAX_LAG: u64 = 1000;

/// How many ranges are named one by one.
const NAMED_MOST: usize = 8;

/// Ranges, and the nodes that did not answer.
pub struct Ranges {
    all: Vec<RangeView>,
    /// Ranges that no node which answers has anything of.
    pub lost: Vec<RangeName>,
    /// Members that did not answer, and why.
    silent: Vec<(Id, String)>,
    range_count: u64,
    digits: usize,
}

/// A range: all its replicas that could be asked.
pub struct RangeView {
    /// Which.
    pub name: RangeName,
    /// Its replicas, by node.
    pub copies: SortedMap<Id, CopyStatus>,
}

impl Ranges {
    /// Asks all members.
    pub fn ask(cluster: &Cluster, status: &Status) -> Self {
        Self::of(status, cluster.copies(status))
    }

    /// Assembles the nodes' answers.
    pub fn of(status: &Status, answers: SortedMap<Id, Result<Vec<CopyStatus>, String>>) -> Self {
        let mut by_range: SortedMap<RangeName, SortedMap<Id, CopyStatus>> = SortedMap::new();
        let mut silent = Vec::new();
        for (node, answer) in answers {
            match answer {
                Ok(copies) => {
                    for copy in copies.into_iter().filter(|copy| !copy.is_empty()) {
                        by_range.entry(copy.range).or_default().insert(node, copy);
                    }
                }
                Err(why) => silent.push((node, why)),
            }
        }
        let leaders: u64 = status.members.iter().map(|member| member.leaders).sum();
        let last = by_range.keys().rfind(|name| **name != RangeName::META);
        let seen = last.map_or(0, |name| u64::from(name.0) + 1);
        // A range is a part of the slots, so their number is a power of two.
        let range_count = leaders.max(seen).clamp(1, SLOTS).next_power_of_two();
        let expected = (0..range_count as u32)
            .map(RangeName)
            .chain([RangeName::META]);
        let lost = expected
            .filter(|name| !by_range.contains_key(name))
            .collect();
        let view = |(name, copies)| RangeView { name, copies };
        Self {
            all: by_range.into_iter().map(view).collect(),
            lost,
            silent,
            range_count,
            digits: digits_needed(status.members.iter().map(|member| member.id)),
        }
    }

    /// Whether every replica of every range is at hand and has about all that its leader has: any node may be stopped.
    pub fn are_caught_up(&self) -> bool {
        let caught_up = |range: &RangeView| {
            range.trouble().is_none() && range.behind() < MAX_LAG && range.learners_have_caught_up()
        };
        self.lost.is_empty() && self.all.iter().all(caught_up)
    }

    /// Members that did not answer.
    pub fn silent(&self) -> impl Iterator<Item = Id> + '_ {
        self.silent.iter().map(|(id, _)| *id)
    }

    /// Those that are known of.
    pub fn iter(&self) -> impl Iterator<Item = &RangeView> {
        self.all.iter()
    }

    /// The one of this name.
    pub fn of_name(&self, name: RangeName) -> Option<&RangeView> {
        self.all.iter().find(|range| range.name == name)
    }

    /// Lets go of the others.
    pub fn keep(&mut self, wanted: impl Fn(&RangeView) -> bool) {
        self.all.retain(wanted);
    }

    /// Puts those first that are asked for most.
    pub fn hottest_first(&mut self) {
        sort_cold_by_key(&mut self.all, |range| std::cmp::Reverse(range.requests()));
    }

    /// The first and the last slot of a range.
    pub fn slots(&self, name: RangeName) -> Option<(u64, u64)> {
        let width = SLOTS / self.range_count;
        let first = u64::from(name.0) * width;
        (first < SLOTS).then(|| (first, first + width - 1))
    }

    /// `range 17 (slots 1088-1151)`.
    pub fn title(&self, name: RangeName) -> String {
        match self.slots(name) {
            Some((first, last)) => format!("range {name} (slots {first}-{last})"),
            None => format!("range {name}"),
        }
    }

    /// As much of an id as is needed.
    pub fn short(&self, id: Id) -> String {
        id.prefix(self.digits)
    }

    fn short_list(&self, ids: &[Id]) -> String {
        let ids: Vec<String> = ids.iter().map(|&id| self.short(id)).collect();
        ids.join(",")
    }

    /// One line a range.
    pub fn table(&self, paint: Paint) -> String {
        let mut table = Table::new(&[
            "range", "#slots", "leader", "#term", "voters", "learners", "quorum", "#commit",
            "#lag", "#writes", "#reads", "",
        ]);
        for range in &self.all {
            let told = range.told();
            let leader = match range.leader() {
                Some((id, _)) => plain(self.short(id)),
                None => Cell::new("none", Tone::Bad),
            };
            let slots = self.slots(range.name);
            let quorum = told.map(|told| told.quorum);
            let trouble = range.trouble().unwrap_or_default();
            table.row(vec![
                plain(range.name),
                plain(slots.map_or_else(String::new, |(first, last)| format!("{first}-{last}"))),
                leader,
                plain(told.map_or(0, |told| told.term)),
                plain(self.short_list(range.voters())),
                Cell::new(self.short_list(range.learners()), Tone::Warn),
                plain(quorum.map_or_else(String::new, |q| format!("{},{},{}", q.n, q.w, q.r))),
                plain(told.map_or(0, |told| told.commit)),
                plain(range.behind()),
                plain(range.sum(|copy| copy.writes)),
                plain(range.sum(|copy| copy.reads)),
                Cell::new(trouble, Tone::Bad),
            ]);
        }
        let mut text = table.text(paint);
        for remark in self.remarks() {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{}", paint.text(&remark, Tone::Warn));
        }
        text
    }

    fn remarks(&self) -> Vec<String> {
        let mut remarks: Vec<String> = self
            .silent
            .iter()
            .map(|(id, why)| format!("cannot query node {}: {why}", self.short(*id)))
            .collect();
        if !self.lost.is_empty() {
            remarks.push(format!(
                "no reachable node has a replica of {}",
                name_all(&self.lost)
            ));
        }
        remarks
    }

    /// For programs.
    pub fn json(&self) -> Value {
        let ranges = self.all.iter().map(|range| {
            let told = range.told();
            json!({
                "range": range.name,
                "slots": self.slots(range.name),
                "master": range.leader().map(|(id, _)| id),
                "voters": range.voters(),
                "learners": range.learners(),
                "quorum": told.map(|told| told.quorum),
                // Programs compare this value, so it keeps its released wording.
                "trouble": range.trouble().map(|text| text.replace("no leader", "no master").replace("available", "at hand")),
                "copies": range.copies.iter().map(|(node, copy)| json!({
                    "node": node,
                    "role": copy.role,
                    "term": copy.term,
                    "last": copy.last,
                    "commit": copy.commit,
                    "applied": copy.applied,
                    "writes": copy.writes,
                    "reads": copy.reads,
                })).collect::<Vec<_>>(),
            })
        });
        ranges.collect()
    }
}

impl RangeView {
    /// The node that answers for it: of two that believe so, the one of the later term.
    pub fn leader(&self) -> Option<(Id, &CopyStatus)> {
        let leaders = self.copies.iter().filter(|(_, copy)| copy.is_leader());
        let (id, copy) = leaders.max_by_key(|(_, copy)| copy.term)?;
        Some((*id, copy))
    }

    /// The replica that knows best: the leader's, else the one that has most.
    pub fn told(&self) -> Option<&CopyStatus> {
        let best = || {
            self.copies
                .values()
                .max_by_key(|copy| (copy.commit, copy.last, copy.term))
        };
        self.leader().map(|(_, copy)| copy).or_else(best)
    }

    /// The voters, the preferred leader first.
    pub fn voters(&self) -> &[Id] {
        self.told().map_or(&[], |told| told.voters.as_slice())
    }

    fn learners(&self) -> &[Id] {
        self.told().map_or(&[], |told| told.learners.as_slice())
    }

    /// Whether this node has a replica, or should have.
    pub fn is_of(&self, node: Id) -> bool {
        self.copies.contains_key(&node)
            || self.voters().contains(&node)
            || self.learners().contains(&node)
    }

    /// Voters that answer and have something to rely on.
    pub fn voters_at_hand(&self) -> SortedSet<Id> {
        let at_hand = |id: &&Id| self.copies.get(id).is_some_and(|copy| !copy.is_void());
        self.voters().iter().filter(at_hand).copied().collect()
    }

    /// What is wrong with it, if anything.
    pub fn trouble(&self) -> Option<String> {
        if self.leader().is_none() {
            return Some("no leader".to_owned());
        }
        let at_hand = self.voters_at_hand().len();
        let voters = self.voters().len();
        (at_hand < voters).then(|| format!("{at_hand} of {voters} voters available"))
    }

    /// Entries that the slowest voter at hand has not applied.
    pub fn behind(&self) -> u64 {
        let last = self.told().map_or(0, |told| told.last);
        let voters = self.voters_at_hand();
        let applied = voters.iter().filter_map(|id| self.copies.get(id));
        let least = applied.map(|copy| copy.applied).min().unwrap_or(last);
        last.saturating_sub(least)
    }

    /// With fewer than N nodes, learners are never promoted, so their placement does not show whether they have the data.
    fn learners_have_caught_up(&self) -> bool {
        let last = self.told().map_or(0, |told| told.last);
        let is_near = |copy: &CopyStatus| copy.applied > last.saturating_sub(MAX_LAG);
        self.learners()
            .iter()
            .all(|id| self.copies.get(id).is_some_and(is_near))
    }

    fn sum(&self, figure: impl Fn(&CopyStatus) -> u64) -> u64 {
        self.copies.values().map(figure).sum()
    }

    fn requests(&self) -> u64 {
        self.sum(|copy| copy.writes.saturating_add(copy.reads))
    }

    /// One line a replica.
    pub fn detail(&self, paint: Paint, ranges: &Ranges) -> String {
        let mut text = ranges.title(self.name);
        if let Some(told) = self.told() {
            let _ = write!(text, ", {}", told.quorum);
        }
        if let Some(trouble) = self.trouble() {
            let _ = write!(text, ": {}", paint.text(&trouble, Tone::Bad));
        }
        text.push('\n');
        let mut table = Table::new(&[
            "node", "role", "#term", "#last", "#commit", "#applied", "leader", "#writes", "#reads",
        ]);
        for (node, copy) in &self.copies {
            let tone = if copy.is_void() {
                Tone::Bad
            } else {
                Tone::Plain
            };
            let role = if copy.is_leader() {
                "leader"
            } else {
                copy.role.as_str()
            };
            table.row(vec![
                plain(node),
                Cell::new(role, tone),
                plain(copy.term),
                plain(copy.last),
                plain(copy.commit),
                plain(copy.applied),
                plain(
                    copy.leader
                        .map_or_else(|| "none".to_owned(), |id| ranges.short(id)),
                ),
                plain(copy.writes),
                plain(copy.reads),
            ]);
        }
        for node in self
            .voters()
            .iter()
            .filter(|node| !self.copies.contains_key(node))
        {
            let mut row = vec![plain(node), Cell::new("unavailable", Tone::Bad)];
            row.resize_with(9, || plain(""));
            table.row(row);
        }
        text.push_str(&table.text(paint));
        text
    }
}

/// The first few of them.
fn name_some(names: &[RangeName]) -> String {
    let some = names.iter().take(NAMED_MOST).map(ToString::to_string);
    let mut text = some.collect::<Vec<_>>().join(", ");
    if names.len() > NAMED_MOST {
        let _ = write!(text, " and {} more", names.len() - NAMED_MOST);
    }
    text
}

/// `range 3`, `ranges 3, 17` or `102 ranges: 3, 5, ... and 94 more`.
pub fn name_all(names: &[RangeName]) -> String {
    match names.len() {
        0 | 1 => format!("range {}", name_some(names)),
        2..=NAMED_MOST => format!("ranges {}", name_some(names)),
        count => format!("{count} ranges: {}", name_some(names)),
    }
}

/// As [`name_all`], by number.
pub fn name_ranges(ranges: &[u32]) -> String {
    let names: Vec<RangeName> = ranges.iter().copied().map(RangeName).collect();
    name_all(&names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::testing::{self, NODES, copy};

    /// Range 0 as three nodes see it, and meta on one.
    fn ranges(change: impl FnOnce(&mut SortedMap<Id, Result<Vec<CopyStatus>, String>>)) -> Ranges {
        let mut answers = SortedMap::from([
            (
                NODES[0],
                Ok(vec![copy(0, "master", 12), copy(u32::MAX, "master", 4)]),
            ),
            (NODES[1], Ok(vec![copy(0, "voter", 12)])),
            (NODES[2], Ok(vec![copy(0, "voter", 10)])),
        ]);
        change(&mut answers);
        let mut status = testing::survey().status;
        for member in &mut status.members {
            member.leaders = 0;
        }
        Ranges::of(&status, answers)
    }

    #[test]
    fn a_range_is_put_together_from_its_copies() {
        let text = ranges(|_| {}).table(Paint::OFF);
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
    fn a_range_of_which_only_an_empty_copy_is_left_is_lost() {
        let ranges = ranges(|answers| {
            let mut begun = copy(0, "learner", 0);
            begun.voters.clear();
            answers.insert(NODES[0], Err("connection refused".into()));
            answers.insert(NODES[1], Ok(vec![begun]));
            answers.insert(NODES[2], Ok(Vec::new()));
        });
        assert!(ranges.lost.contains(&RangeName(0)), "{:?}", ranges.lost);
    }

    #[test]
    fn a_range_without_a_leader_is_in_trouble() {
        let ranges = ranges(|answers| {
            answers.insert(NODES[0], Err("connection refused".into()));
        });
        let range = ranges.of_name(RangeName(0)).unwrap();
        assert_eq!(range.trouble().as_deref(), Some("no leader"));
        assert_eq!(ranges.json()[0]["trouble"], "no master");
        assert_eq!(range.voters_at_hand().len(), 2);
        assert!(!ranges.are_caught_up());
        let text = ranges.table(Paint::OFF);
        assert!(
            text.contains("\ncannot query node 1a0000: connection refused\n"),
            "{text}"
        );
        assert!(
            text.ends_with("\nno reachable node has a replica of range meta\n"),
            "{text}"
        );
        let detail = range.detail(Paint::OFF, &ranges);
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
    fn a_copy_that_is_far_behind_is_not_caught_up() {
        let with_last = |last: u64| {
            ranges(|answers| {
                let mut leader = copy(0, "master", last);
                leader.voters.truncate(2);
                let mut meta = copy(u32::MAX, "master", 4);
                meta.voters.truncate(1);
                answers.insert(NODES[0], Ok(vec![leader, meta]));
            })
        };
        assert!(with_last(20).are_caught_up());
        assert!(!with_last(5000).are_caught_up());
    }

    #[test]
    fn a_learner_without_its_snapshot_is_not_caught_up() {
        for (applied, is_caught_up) in [(None, false), (Some(0), false), (Some(19), true)] {
            let ranges = ranges(|answers| {
                let (mut leader, mut meta) = (copy(0, "master", 20), copy(u32::MAX, "master", 4));
                leader.learners = leader.voters.split_off(1);
                meta.voters.truncate(1);
                answers.insert(NODES[0], Ok(vec![leader, meta]));
                answers.insert(
                    NODES[1],
                    Ok(Vec::from_iter(
                        applied.map(|applied| copy(0, "learner", applied)),
                    )),
                );
            });
            assert_eq!(ranges.are_caught_up(), is_caught_up, "{applied:?}");
        }
    }

    #[test]
    fn of_two_that_claim_to_lead_the_later_one_is() {
        let ranges = ranges(|answers| {
            let mut later = copy(0, "master", 12);
            later.term = 4;
            answers.insert(NODES[1], Ok(vec![later]));
        });
        let range = ranges.of_name(RangeName(0)).unwrap();
        assert_eq!(range.leader().map(|(id, _)| id), Some(NODES[1]));
    }

    #[test]
    fn programs_get_every_copy() {
        let json = ranges(|_| {}).json();
        assert_eq!(json[0]["range"], 0);
        assert_eq!(json[0]["slots"], json!([0, 16383]));
        assert_eq!(json[0]["master"], "1a00000000000001");
        assert_eq!(json[0]["copies"][2]["applied"], 10);
        assert_eq!(json[1]["range"], "meta");
        assert_eq!(json[1]["slots"], Value::Null);
    }
}
