//! The final checks of a run: the checkers verify the clients' history, and all replicas must be equal.

use super::checkers::durability::{self, LostWrite};
use super::checkers::overtaking::{self, Overtaking, UnknownCause};
use super::checkers::{
    History, Key, Op, OpId, Outcome, Reply as OpReply, Value, Verdict, expiry, linearizable,
};
use super::cluster::Cluster;
use super::keys::{Kind, Slot};
use super::machine::poll_now;
use super::report::Report;
use super::requests::Decoder;
use super::simulation::Simulation;
use trilith_cluster::ring::RangeId;
use trilith_redis::command::{Command, CommandMachine, Reply};
use trilith_store::sorted::{SortedMap, SortedSet};

/// The maximum number of choices that the linearizability search may make.
const SEARCH_BUDGET: u64 = 2_000_000;
/// A write is appended within this time of its arrival, or never. Large values would extend this deadline, but the simulator
/// writes none.
const MAX_WRITE_DELAY_US: u64 = 5_000_000;
/// The id of the client that performs the final reads.
const FINAL_READ_CLIENT: u32 = u32::MAX;

impl Simulation {
    pub(super) fn final_checks(mut self, recovery_ms: u64) -> Report {
        let final_values = self.read_final_values();
        self.check_data_sizes();
        let has_guarantees = self.setup.has_guarantees();
        let app_stats = self.apps.check(has_guarantees, &mut self.cluster);
        let since_us = self.health.deadlines_since_us.unwrap_or(u64::MAX);
        let transactions = self.transactions.final_checks(&mut self.cluster, since_us);
        let history = &self.clients.history;
        let lost = durability::lost_writes(history, &final_values);
        let mut stale = durability::stale_reads(history);
        // Reads of expiring keys are exempt from the staleness check.
        stale.retain(|read| self.keys().all[read.key as usize].1 != Kind::Expiring);
        let verdict = linearizable::check(history, SEARCH_BUDGET);
        let mut violations = match has_guarantees {
            true => self.guarantee_violations(&lost, &verdict),
            false => Vec::new(),
        };
        let unknown = &self.clients.unknown_writes;
        violations.extend(late_writes(history, unknown, since_us, has_guarantees));
        let unrecorded = self.unrecorded_losses(&lost);
        // After a restart, a node cannot list already flushed writes in its lost-writes file: they are no longer in memory.
        let prevents_recording =
            |kind: &str| ["crash", "clone"].contains(&kind) || may_destroy_files(kind);
        if !self
            .fault_counts
            .keys()
            .any(|kind| prevents_recording(kind))
        {
            violations.extend(unrecorded.iter().cloned());
        }
        violations.truncate(10);
        self.cluster.invariants.add_violations(violations);
        let phases = self.growth.take().map(|growth| growth.phases);
        let invariants = &self.cluster.invariants;
        let commands = || self.cluster.nodes().map(|node| node.store().commands());
        Report {
            seed: self.setup.seed,
            quorum: self.setup.quorum.to_string(),
            simulated_seconds: self.cluster.now_us as f64 / 1e6,
            real_seconds: 0.0,
            operations: self.clients.operation_count,
            acknowledged: self.clients.ack_count,
            popped: app_stats.popped_count,
            lock_acquisitions: app_stats.lock_acquisitions,
            evicted: commands().map(CommandMachine::evicted_keys).sum(),
            expired_fields: commands().map(CommandMachine::expired_fields).sum(),
            transactions,
            unknown: self.clients.unknown_writes.len() as u64,
            replaced: (self.cluster.newest_map())
                .map_or(0, |map| map.replacements.replaced.len() as u64),
            lost: lost.len() as u64,
            unrecorded: unrecorded.len() as u64,
            stale: stale.len() as u64,
            linearizable: match verdict {
                Verdict::Linearizable => Some(true),
                Verdict::Violation(_) => Some(false),
                Verdict::Undecided => None,
            },
            recovery_ms,
            elections: invariants.elections,
            lossy_elections: invariants.lossy_elections,
            snapshots: invariants.snapshots,
            recovered: invariants.recovered,
            mismatches: invariants.mismatches,
            violations: invariants.violations().to_vec(),
            faults: self.fault_counts.clone(),
            phases: phases.unwrap_or_default(),
            trace_hash: self.cluster.digest.to_hex(),
        }
    }

    /// Describes the findings that are violations under a strong quorum.
    fn guarantee_violations(&self, lost: &[LostWrite], verdict: &Verdict) -> Vec<String> {
        use expiry::ExpiryViolation::{ExpiredEarly, ExpiredLate, Resurrected};
        let describe = |lost| format!("an acknowledged write was lost: {lost:?}");
        let mut violations: Vec<String> = lost.iter().map(describe).collect();
        if let Verdict::Violation(violation) = verdict {
            violations.push(violation.to_string());
        }
        let history = &self.clients.history;
        for fault in expiry::check(history, self.expected_clock()) {
            let ops = match fault {
                // The key may have been evicted.
                ExpiredEarly { key, .. }
                    if self.setup.max_data != 0 && !self.clients.workload.is_field(key) =>
                {
                    continue;
                }
                Resurrected {
                    absent_read,
                    present_read,
                    ..
                } => [absent_read, present_read],
                ExpiredLate {
                    write,
                    present_read,
                    ..
                } => [write, present_read],
                ExpiredEarly {
                    write, absent_read, ..
                } => [write, absent_read],
            };
            let [first, second] = ops.map(|op| history.operations().get(op));
            violations.push(format!("TTL violation: {fault:?}: {first:?}, {second:?}"));
        }
        violations
    }

    /// Reads every non-expiring key on every replica, checks that the replicas agree, and adds the reads to the history.
    fn read_final_values(&mut self) -> SortedMap<Key, Option<Value>> {
        let mut final_values = SortedMap::new();
        for key in 0..self.keys().all.len() as Key {
            let keys = self.keys();
            let (slot, kind) = keys.all[key as usize];
            if kind == Kind::Expiring {
                continue;
            }
            let Slot { range, slot, .. } = keys.slots[slot];
            let get = Command::Get(keys.name(key).name);
            let Some(reply) = read_replicas(&mut self.cluster, range, &get) else {
                continue;
            };
            let Some(value) = self.clients.workload.decode_get(key, &reply) else {
                let violation = format!("key {key} has an unexpected value: {reply:?}");
                self.cluster.invariants.add_violation(violation);
                continue;
            };
            let now_us = self.cluster.now_us;
            let history = &mut self.clients.history;
            let op = history.invoke(FINAL_READ_CLIENT, slot, Op::Get(key), now_us);
            history.finish(op, Outcome::Ok(OpReply::Value(value.clone())), now_us);
            final_values.insert(key, value);
        }
        final_values
    }

    /// Describes the lost writes that no lost-writes file records.
    fn unrecorded_losses(&self, lost: &[LostWrite]) -> Vec<String> {
        if self.fault_counts.keys().any(|kind| may_destroy_files(kind)) {
            return Vec::new();
        }
        let running = self.cluster.nodes();
        let files = running.filter_map(|node| poll_now(node.store().lost_writes())?.ok());
        let mut lines: Vec<String> = files.flatten().collect();
        let (mut unrecorded, mut recorded) = (Vec::new(), SortedSet::new());
        for lost in lost {
            // A write of several keys is listed once.
            if recorded.contains(&lost.op) {
                continue;
            }
            let Some((range, command)) = self.clients.acknowledged_writes.get(&lost.op) else {
                continue;
            };
            let (start, end) = (format!("range {range} "), format!(": {command:?}"));
            let is_match = |line: &String| line.starts_with(&start) && line.ends_with(&end);
            // Each line of the file accounts for only one lost write, so remove it once it has matched.
            match lines.iter().position(is_match) {
                Some(position) => {
                    lines.swap_remove(position);
                    recorded.insert(lost.op);
                }
                None => unrecorded.push(format!(
                    "lost write is not recorded in any lost-writes file: {command:?} in range {range}, {lost:?}"
                )),
            }
        }
        unrecorded
    }
}

/// Whether a kind of fault may destroy a lost-writes file.
fn may_destroy_files(kind: &str) -> bool {
    let disk_faults = ["disk-swap", "bit-rot", "power", "eio", "enospc"];
    disk_faults.contains(&kind) || ["wipe", "replace-after", "rollback"].contains(&kind)
}

/// Describes the writes with an unknown outcome that were sent at or after `since_us` and took effect after a later write.
/// This is a violation under every quorum.
pub(super) fn late_writes(
    history: &History,
    unknown_writes: &SortedMap<OpId, UnknownCause>,
    since_us: u64,
    has_strong_reads: bool,
) -> Vec<String> {
    let assumptions = overtaking::Assumptions {
        max_delay_us: MAX_WRITE_DELAY_US,
        has_strong_reads,
    };
    let describe = |finding: Overtaking| {
        let ops = history.operations();
        let (late, overtaken) = (&ops[finding.late], &ops[finding.overtaken]);
        let cause = unknown_writes.get(&finding.late);
        format!("a write took effect after a later one: {late:?} ({cause:?}) follows {overtaken:?}")
    };
    let mut found = overtaking::check(history, unknown_writes, assumptions);
    found.retain(|finding| history.operations()[finding.late].invoked_at >= since_us);
    found.into_iter().map(describe).collect()
}

/// Runs a read on every replica, and returns the leader's reply if there is a leader. A differing reply is a violation.
pub(super) fn read_replicas(
    cluster: &mut Cluster<Simulation>,
    range: RangeId,
    command: &Command,
) -> Option<Reply> {
    let leader = cluster.leader_of(range)?.machine;
    let expected = cluster.machines[leader].read(command)?;
    for (index, machine) in cluster.machines.iter().enumerate() {
        // Skip nodes without a replica: a removed replica's keys stay in the store for a moment.
        if index == leader || !machine.has_replica(range) {
            continue;
        }
        let actual = machine.read(command);
        if actual.as_ref() != Some(&expected) {
            cluster.invariants.add_violation(format!(
                "range {range}: {command:?} returns {actual:?} on machine {} but {expected:?} on the leader",
                machine.number
            ));
        }
    }
    Some(expected)
}
