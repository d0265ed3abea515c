//! Disks that stop responding, and the check that the other nodes go on without a stalled or frozen one (ring rule 16).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::dispatch;
use crate::inflict::Undo;
use crate::replicas::ReplicaStatus;
use crate::simulation::Simulation;
use crate::workload::parse_line;
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::Consistency;
use trilith_cluster::ring::membership::Member;
use trilith_redis::command::Reply;
use trilith_store::random::Random;
use trilith_store::storage::faulty::{Fault as DiskFault, OpKind, Plan, When};

/// The longest time in which a range may accept no write: the stall timeout, a handover that fails, and two elections.
const MAX_OUTAGE_MS: u64 = 4_000;
/// The most ranges that are probed.
const MAX_PROBED: usize = 8;

/// A period in which one sick machine is the only fault.
struct Watch {
    index: usize,
    /// The number of faults before it.
    faults: u64,
    /// For each range that is probed, when the last successful write was sent, or else when the period began.
    written_ms: Vec<(RangeId, Arc<AtomicU64>)>,
    since_ms: u64,
}

/// Checks that writes go on.
#[derive(Default)]
pub(crate) struct Progress {
    watch: Option<Watch>,
    /// For how long the check has applied.
    pub(crate) checked_ms: u64,
}

impl Simulation {
    /// Makes some or all operations of a machine's disk hang.
    pub(crate) fn stall(&mut self, index: usize, random: &mut Random) -> Option<Undo> {
        let machine = &self.cluster.machines[index];
        if machine.node.is_none() || self.steward.failing.contains(&index) {
            return None;
        }
        let syncs = When::kind(OpKind::SettleSynced);
        let (hanging, has_reads) = match random.below(4) {
            0 => (syncs, false),
            1 => (syncs.or_kind(OpKind::SettleWritten), false),
            2 => (When::kind(OpKind::Read), true),
            _ => (When::any(), true),
        };
        // A read from the page cache cannot hang.
        machine.disk.set_cold_reads(has_reads);
        let plan = Plan::new().always(hanging, DiskFault::Hold);
        machine.disk.set_plan(plan);
        Some(Undo::Stall(index))
    }

    /// While a single machine is stalled or frozen, writes to each range at the others, and checks that this succeeds.
    pub(super) fn check_progress(&mut self) {
        let (now_ms, faults) = (self.cluster.now_ms(), self.inflicted.values().sum());
        let (watch, sick) = (self.health.progress.watch.take(), self.only_sick_machine());
        let Some(index) = sick else {
            return;
        };
        let watch = watch.filter(|watch| (watch.index, watch.faults) == (index, faults));
        let watch = watch.unwrap_or_else(|| {
            let ranges = self.clients.workload.keys().ranges().take(MAX_PROBED);
            Watch {
                index,
                faults,
                written_ms: ranges.map(|it| (it, Arc::new(now_ms.into()))).collect(),
                since_ms: now_ms,
            }
        });
        for (range, written_ms) in &watch.written_ms {
            if now_ms > written_ms.load(Relaxed) + MAX_OUTAGE_MS {
                let number = self.cluster.machines[index].number;
                return self.cluster.invariants.violate(format!(
                    "range {range} has accepted no write for {MAX_OUTAGE_MS} ms, although only machine {number} is sick"
                ));
            }
            self.probe(*range, index, Arc::clone(written_ms));
        }
        let progress = &mut self.health.progress;
        progress.checked_ms = progress.checked_ms.max(now_ms - watch.since_ms);
        progress.watch = Some(watch);
    }

    /// The machine that is stalled or frozen, if nothing else is wrong and the quorums of every range can do without it.
    fn only_sick_machine(&self) -> Option<usize> {
        let mut faults = self.undo.values();
        let (Some(&(Undo::Stall(index) | Undo::Resume(index, _))), None) =
            (faults.next(), faults.next())
        else {
            return None;
        };
        let sick = self.cluster.machines[index].id?;
        let is_other = |member: Member| member.node != sick;
        let can_spare = |ReplicaStatus { configuration, .. }| {
            configuration.has_election_quorum(is_other)
                && configuration.can_acknowledge(0, is_other)
        };
        let ranges = self.ranges().into_iter();
        let is_spared = (ranges.flat_map(|range| self.cluster.replicas(range))).all(can_spare);
        (is_spared && self.is_whole()).then_some(index)
    }

    /// Sends a write to a random machine other than the sick one.
    fn probe(&mut self, range: RangeId, sick: usize, written_ms: Arc<AtomicU64>) -> Option<()> {
        let mut others = self.cluster.indexes(|machine| machine.accepts_clients());
        others.retain(|&index| index != sick);
        let index = *others.get(self.cluster.random.index(others.len().max(1)))?;
        let (keys, now_ms) = (self.clients.workload.keys(), self.cluster.now_ms());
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
