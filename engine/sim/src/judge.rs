//! The verdict: the checkers' findings on what clients saw, and whether replicas are equal in the end.

use super::checkers::overtaking::{self, Doubt};
use super::checkers::{
    History, Key, Op, OpId, Outcome as Ended, Reply as Seen, Value, Verdict, durability, expiry,
    linearizable,
};
use super::cluster::Cluster;
use super::keys::Kind;
use super::machine::poll_now;
use super::report::Report;
use super::requests::Decoder;
use super::simulation::Simulation;
use trilith_cluster::ring::RangeId;
use trilith_redis::command::{Command, CommandMachine, Reply};
use trilith_store::sorted::{SortedMap, SortedSet};

/// Choices that a search for an order may make.
const BUDGET: u64 = 2_000_000;
/// A write is appended within this time of its arrival, or never. The values here are too small to earn any slack.
const WRITE_BOUND_US: u64 = 5_000_000;
/// The client that reads everything in the end.
const LAST_CLIENT: u32 = u32::MAX;

impl Simulation {
    pub(super) fn judge(mut self, healed_ms: u64) -> Report {
        let last = self.read_everything();
        self.check_data_sizes();
        let done = self.apps.judge(self.setup.promises(), &mut self.cluster);
        let since_us = self.health.deadlines_since_us.unwrap_or(u64::MAX);
        let transactions = self.transactions.judge(&mut self.cluster, since_us);
        let history = &self.clients.history;
        let lost = durability::lost_writes(history, &last);
        let mut stale = durability::stale_reads(history);
        // Reads of keys that expire are not judged as stale.
        let keys = self.clients.workload.keys();
        stale.retain(|read| keys.all[read.key as usize].1 != Kind::Fleeting);
        let verdict = linearizable::check(history, BUDGET);
        let mut wrong = match self.setup.promises() {
            true => self.broken_guarantees(&lost, &verdict),
            false => Vec::new(),
        };
        wrong.extend(late_writes(
            history,
            &self.clients.doubts,
            since_us,
            self.setup.promises(),
        ));
        let unnamed = self.unnamed(&lost);
        // After a restart, a process no longer has in memory what is in its tables, so it cannot list those writes.
        let forgets = |kind: &str| ["crash", "clone"].contains(&kind) || takes_files(kind);
        if !self.inflicted.keys().any(|kind| forgets(kind)) {
            wrong.extend(unnamed.iter().cloned());
        }
        wrong
            .into_iter()
            .take(10)
            .for_each(|what| self.cluster.invariants.violate(what));
        let invariants = &self.cluster.invariants;
        let commands = || self.cluster.nodes().map(|node| node.store().commands());
        Report {
            seed: self.setup.seed,
            quorum: self.setup.quorum.to_string(),
            simulated_seconds: self.cluster.now_us as f64 / 1e6,
            core_seconds: 0.0,
            operations: self.clients.operations,
            acknowledged: self.clients.acknowledged,
            popped: done.popped,
            locked: done.locked,
            evicted: commands().map(CommandMachine::evicted).sum(),
            expired_fields: commands().map(CommandMachine::expired_fields).sum(),
            transactions,
            unknown: self.clients.doubts.len() as u64,
            replaced: (self.cluster.newest_map())
                .map_or(0, |map| map.replacements.replaced.len() as u64),
            lost: lost.len() as u64,
            unnamed: unnamed.len() as u64,
            stale: stale.len() as u64,
            linearizable: match verdict {
                Verdict::Linearizable => Some(true),
                Verdict::Violation(_) => Some(false),
                Verdict::Undecided => None,
            },
            healed_ms,
            elections: invariants.elections,
            by_flagged: invariants.by_flagged,
            snapshots: invariants.snapshots,
            recovered: invariants.recovered,
            mismatches: invariants.mismatches,
            violations: invariants.violations().to_vec(),
            faults: self.inflicted.clone(),
            phases: self
                .growth
                .take()
                .map_or(Vec::new(), |growth| growth.phases),
            trace_hash: self.cluster.digest.to_hex(),
        }
    }

    /// Describes the findings that are violations under a strong quorum.
    fn broken_guarantees(&self, lost: &[durability::LostWrite], verdict: &Verdict) -> Vec<String> {
        use expiry::Fault::{AliveAgain, Overdue, Vanished};
        let describe = |lost| format!("an acknowledged write was lost: {lost:?}");
        let mut violations: Vec<String> = lost.iter().map(describe).collect();
        if let Verdict::Violation(violation) = verdict {
            violations.push(violation.to_string());
        }
        let history = &self.clients.history;
        for fault in expiry::check(history, self.expected_clock()) {
            let ops = match fault {
                // It may have been evicted.
                Vanished { key, .. }
                    if self.setup.max_data != 0 && !self.clients.workload.is_field(key) =>
                {
                    continue;
                }
                AliveAgain { gone, alive, .. } => [gone, alive],
                Overdue { write, alive, .. } => [write, alive],
                Vanished { write, gone, .. } => [write, gone],
            };
            let [one, other] = ops.map(|op| history.operations().get(op));
            violations.push(format!("TTL violation: {fault:?}: {one:?}, {other:?}"));
        }
        violations
    }

    /// Reads every key in every replica: the replicas must be equal, and their contents are what the last client sees.
    fn read_everything(&mut self) -> SortedMap<Key, Option<Value>> {
        let mut last = SortedMap::new();
        for key in 0..self.clients.workload.keys().all.len() {
            let (slot, kind) = self.clients.workload.keys().all[key];
            if kind == Kind::Fleeting {
                continue;
            }
            let (range, slot) = {
                let slot = &self.clients.workload.keys().slots[slot];
                (slot.range, slot.slot)
            };
            let get = Command::Get(self.clients.workload.keys().name(key as Key).name);
            let Some(reply) = read_replicas(&mut self.cluster, range, &get) else {
                continue;
            };
            let Some(value) = self.clients.workload.decode_get(key as Key, &reply) else {
                self.cluster
                    .invariants
                    .violate(format!("key {key} has an unexpected value: {reply:?}"));
                continue;
            };
            let now_us = self.cluster.now_us;
            let history = &mut self.clients.history;
            let op = history.invoke(LAST_CLIENT, slot, Op::Get(key as Key), now_us);
            history.finish(op, Ended::Ok(Seen::Value(value.clone())), now_us);
            last.insert(key as Key, value);
        }
        last
    }

    /// Lost writes that no lost-writes file lists.
    fn unnamed(&self, lost: &[durability::LostWrite]) -> Vec<String> {
        if self.inflicted.keys().any(|kind| takes_files(kind)) {
            return Vec::new();
        }
        let running = self.cluster.nodes();
        let files = running.filter_map(|node| poll_now(node.store().lost_writes())?.ok());
        let mut lines: Vec<String> = files.flatten().collect();
        let (mut unnamed, mut named) = (Vec::new(), SortedSet::new());
        for lost in lost {
            // A write of several keys is listed once.
            if named.contains(&lost.op) {
                continue;
            }
            let Some((range, command)) = self.clients.written.get(&lost.op) else {
                continue;
            };
            let (start, end) = (format!("range {range} "), format!(": {command:?}"));
            let names = |line: &String| line.starts_with(&start) && line.ends_with(&end);
            // Each line lists one write.
            match lines.iter().position(names) {
                Some(position) => {
                    lines.swap_remove(position);
                    named.insert(lost.op);
                }
                None => unnamed.push(format!(
                    "lost write is not recorded in any lost-writes file: {command:?} in range {range}, {lost:?}"
                )),
            }
        }
        unnamed
    }
}

/// Whether a kind of fault may destroy a lost-writes file.
fn takes_files(kind: &str) -> bool {
    let of_disks = ["disk-swap", "bit-rot", "power", "eio", "enospc"];
    of_disks.contains(&kind) || ["wipe", "replace-after", "rollback"].contains(&kind)
}

/// Describes the writes with an unknown outcome that were sent from `since_us` on, and have overtaken later ones. No quorum
/// allows that.
pub(super) fn late_writes(
    history: &History,
    doubts: &SortedMap<OpId, Doubt>,
    since_us: u64,
    trusts_reads: bool,
) -> Vec<String> {
    let rules = overtaking::Rules {
        bound_us: WRITE_BOUND_US,
        trusts_reads,
    };
    let describe = |found: overtaking::Overtaking| {
        let [late, overtaken] = [found.late, found.overtaken].map(|op| &history.operations()[op]);
        let doubt = doubts.get(&found.late);
        format!("a write took effect after a later one: {late:?} ({doubt:?}) follows {overtaken:?}")
    };
    let mut found = overtaking::check(history, doubts, rules);
    found.retain(|it| history.operations()[it.late].invoked_at >= since_us);
    found.into_iter().map(describe).collect()
}

/// The leader's reply to a read, if there is a leader; a replica with another reply is a violation.
pub(super) fn read_replicas(
    cluster: &mut Cluster<Simulation>,
    range: RangeId,
    command: &Command,
) -> Option<Reply> {
    let leader = cluster.leader_of(range)?.machine;
    let first = cluster.machines[leader].read(command)?;
    for (index, machine) in cluster.machines.iter().enumerate() {
        // A removed replica's keys stay in the store for a moment.
        if index == leader || !machine.has_replica(range) {
            continue;
        }
        let other = machine.read(command);
        if other.as_ref() != Some(&first) {
            cluster.invariants.violate(format!(
                "range {range}: {command:?} returns {other:?} on machine {} but {first:?} on the leader",
                machine.number
            ));
        }
    }
    Some(first)
}
