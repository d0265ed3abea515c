//! Stalled disks, and the check that the other nodes make progress without a stalled or frozen node (ring rule 16).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::dispatch;
use crate::inject::Undo;
use crate::replicas::ReplicaStatus;
use crate::simulation::Simulation;
use crate::workload::parse_line;
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::Consistency;
use trilith_cluster::ring::membership::Member;
use trilith_redis::command::Reply;
use trilith_store::random::Random;
use trilith_store::storage::faulty::{Fault as DiskFault, OpKind, Plan, When};

/// The maximum time for which a range may accept no writes: the stall timeout, a failed handover, and two elections.
const MAX_OUTAGE_MS: u64 = 4_000;
const MAX_PROBED_RANGES: usize = 8;

/// A period in which one stalled or frozen machine is the only fault.
struct StallPeriod {
    machine: usize,
    /// The number of faults injected when the period began.
    fault_count: u64,
    /// For each probed range, the send time of its last successful write, or else the start of the period.
    last_write_ms: Vec<(RangeId, Arc<AtomicU64>)>,
    start_ms: u64,
}

/// The state of the check that ranges keep accepting writes during a stall.
#[derive(Default)]
pub(crate) struct ProgressCheck {
    period: Option<StallPeriod>,
    /// The longest period for which the check has applied.
    pub(crate) checked_ms: u64,
}

impl Simulation {
    /// Makes some or all operations of a machine's disk hang.
    pub(crate) fn stall(&mut self, index: usize, random: &mut Random) -> Option<Undo> {
        let machine = &self.cluster.machines[index];
        if machine.node.is_none() || self.operator.failing_disks.contains(&index) {
            return None;
        }
        let syncs = When::kind(OpKind::SettleSynced);
        let (stalled_ops, stalls_reads) = match random.below(4) {
            0 => (syncs, false),
            1 => (syncs.or_kind(OpKind::SettleWritten), false),
            2 => (When::kind(OpKind::Read), true),
            _ => (When::any(), true),
        };
        // To stall reads, bypass the simulated page cache, because a cached read cannot hang.
        machine.disk.set_cold_reads(stalls_reads);
        let plan = Plan::new().always(stalled_ops, DiskFault::Hold);
        machine.disk.set_plan(plan);
        Some(Undo::Stall(index))
    }

    /// While exactly one machine is stalled or frozen, checks that every probed range accepts writes through the others.
    pub(super) fn check_progress(&mut self) {
        let (now_ms, fault_count) = (self.cluster.now_ms(), self.fault_counts.values().sum());
        let period = self.health.progress.period.take();
        let Some(machine) = self.sole_faulty_machine() else {
            return;
        };
        let period = period.filter(|old| old.machine == machine && old.fault_count == fault_count);
        let period = period.unwrap_or_else(|| {
            let ranges = self.keys().ranges().take(MAX_PROBED_RANGES);
            let last_writes = ranges.map(|range| (range, Arc::new(now_ms.into())));
            StallPeriod {
                machine,
                fault_count,
                last_write_ms: last_writes.collect(),
                start_ms: now_ms,
            }
        });
        for (range, last_write_ms) in &period.last_write_ms {
            if now_ms > last_write_ms.load(Relaxed) + MAX_OUTAGE_MS {
                let number = self.cluster.machines[machine].number;
                return self.cluster.invariants.add_violation(format!(
                    "range {range} has accepted no write for {MAX_OUTAGE_MS} ms, although only machine {number} is sick"
                ));
            }
            self.probe(*range, machine, Arc::clone(last_write_ms));
        }
        let progress = &mut self.health.progress;
        progress.checked_ms = progress.checked_ms.max(now_ms - period.start_ms);
        progress.period = Some(period);
    }

    /// Returns the stalled or frozen machine, if it is the only fault and every range has its quorums without it.
    fn sole_faulty_machine(&self) -> Option<usize> {
        let mut faults = self.undo.values();
        let (Some(&(Undo::Stall(index) | Undo::Resume(index, _))), None) =
            (faults.next(), faults.next())
        else {
            return None;
        };
        let faulty = self.cluster.machines[index].id?;
        let is_other = |member: Member| member.node != faulty;
        let has_quorum_without = |ReplicaStatus { configuration, .. }| {
            configuration.has_election_quorum(is_other)
                && configuration.can_acknowledge(0, is_other)
        };
        let has_quorums = self.all_replicas().all(has_quorum_without);
        (has_quorums && self.is_fully_redundant()).then_some(index)
    }

    /// Sends a write to a random machine other than the faulty one. If it succeeds, its send time is stored in `written_ms`.
    fn probe(&mut self, range: RangeId, faulty: usize, written_ms: Arc<AtomicU64>) -> Option<()> {
        let mut others = self.cluster.indexes(|machine| machine.accepts_clients());
        others.retain(|&index| index != faulty);
        let index = *others.get(self.cluster.random.index(others.len().max(1)))?;
        let (keys, now_ms) = (self.keys(), self.cluster.now_ms());
        let slot = keys.slots.iter().find(|slot| slot.range == range)?;
        let write = parse_line(&format!("SET {{{}}}probe {now_ms}", slot.tag));
        self.cluster.machines[index].spawn(|node| async move {
            if dispatch::execute(&node, vec![write], Consistency::default()).await == [Reply::OK] {
                written_ms.fetch_max(now_ms, Relaxed);
            }
        });
        Some(())
    }
}
