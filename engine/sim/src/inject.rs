//! Injects faults. A fault is skipped if it would disable more replicas than the configured N, W and R tolerate.

use std::sync::atomic::Ordering::Relaxed;

use super::directory::NodeFiles;
use super::faults::{Fault, FaultKind};
use super::machine::poll_now;
use super::network::{ALL_MACHINES, LinkFault};
use super::simulation::{Event, Simulation};
use trilith_cluster::ring::meta::{ClusterMap, Proposal};
use trilith_cluster::ring::placement::Table;
use trilith_cluster::ring::{NodeId, Quorum, RangeId};
use trilith_redis::command::internal_key;
use trilith_store::Work;
use trilith_store::db::Sync;
use trilith_store::random::Random;
use trilith_store::storage::faulty::{CrashMode, Fault as DiskFault, OpKind, Plan, When};

/// The action that ends a fault.
#[derive(Clone, Debug)]
pub(super) enum Undo {
    Link(u64),
    /// Resumes a machine's process, if it still has this incarnation.
    Resume(usize, u64),
    Disk(usize),
    Stall(usize),
    ReplaceAfter,
    Drift(usize),
    ClockStep,
    Starve(usize),
    /// Restarts a machine whose disk is corrupt, so that it reads its files again.
    Restart(usize),
    Nothing,
}

impl Simulation {
    /// Injects the fault at `position` in the schedule, and schedules its end.
    pub(super) fn start_fault(&mut self, position: usize) {
        let Some(&fault) = self.faults.get(position) else {
            return;
        };
        if let Some(undo) = self.inject_fault(fault, &mut Random::new(fault.seed)) {
            *self.fault_counts.entry(fault.kind.name()).or_default() += 1;
            self.undo.insert(position, undo);
            let end = Event::FaultEnd(position);
            self.cluster.schedule_after(fault.duration_ms * 1000, end);
        }
    }

    fn inject_fault(&mut self, fault: Fault, random: &mut Random) -> Option<Undo> {
        use LinkFault::{Clog, Cut, Delay, Duplicate, Loss, Reorder};
        let index = random.index(self.cluster.machines.len());
        let mask = random.next();
        let network = &mut self.cluster.network;
        let mut link = |fault, to| Some(Undo::Link(network.begin(fault, mask, to)));
        match fault.kind {
            FaultKind::Loss => link(Loss(20 + random.below(200)), ALL_MACHINES),
            FaultKind::Delay => link(Delay(2_000 + random.below(100_000)), random.next()),
            FaultKind::Duplicate => link(Duplicate(50 + random.below(400)), ALL_MACHINES),
            FaultKind::Reorder => link(Reorder, ALL_MACHINES),
            FaultKind::Clog => link(Clog, random.next()),
            FaultKind::OneWay => Some(Undo::Link(network.begin(Cut, 1 << index, !(1 << index)))),
            FaultKind::Partition => {
                let id = network.begin_between(Cut, mask | 1, !(mask | 1));
                Some(Undo::Link(id))
            }
            FaultKind::Link => self.break_link(index, random),
            FaultKind::Pause | FaultKind::Freeze => {
                let machine = &mut self.cluster.machines[index];
                (machine.node.is_some() && !machine.is_paused).then(|| {
                    machine.pause();
                    self.clients.on_pause(index, self.cluster.now_us);
                    Undo::Resume(index, machine.incarnation)
                })
            }
            FaultKind::Power if !self.tolerates_power_loss() => None,
            FaultKind::Crash | FaultKind::Power => self.inject_crash(index, fault, random),
            FaultKind::BitRot => self.inject_bit_rot(index, random),
            FaultKind::StateRot => self.inject_state_rot(random),
            FaultKind::Eio | FaultKind::Enospc => self.fail_disk(index, fault.kind, random),
            FaultKind::SlowDisk => {
                let factor = &self.cluster.machines[index].latency_factor;
                factor.store(10 + random.below(200), Relaxed);
                Some(Undo::Disk(index))
            }
            FaultKind::ClockJump => {
                let delta_ms = random.below(120_000) as i64 - 60_000;
                self.cluster.machines[index].skew(delta_ms);
                Some(Undo::Nothing)
            }
            FaultKind::ClockSkew => {
                let drift_ms = random.below(400) as i64 - 200;
                self.drifts_ms.insert(index, drift_ms);
                Some(Undo::Drift(index))
            }
            FaultKind::ClockStep => self.step_clocks(random),
            FaultKind::DiskSwap => self.is_fully_redundant().then(|| {
                self.swap_disk(index, fault.duration_ms);
                Undo::Nothing
            }),
            FaultKind::Members => self.change_members(random),
            FaultKind::Starve => {
                let process = &self.cluster.machines[index].process;
                process.starve(Work::Flush);
                if random.coin_flip() {
                    process.starve(Work::Compaction);
                }
                Some(Undo::Starve(index))
            }
            FaultKind::Stall => self.stall(index, random),
            FaultKind::Wipe => self.wipe(index, fault),
            FaultKind::ReplaceAfter => self.start_long_outage(index, fault),
            // A rollback or clone counts as injected only later, when its directory copy is used.
            FaultKind::Rollback | FaultKind::Clone => {
                self.copy_directory(index, fault, random.fork());
                None
            }
        }
    }

    /// Breaks the link from a machine to one other. Packets are either buffered, as TCP would do, or dropped, as when TCP
    /// gives up.
    fn break_link(&mut self, index: usize, random: &mut Random) -> Option<Undo> {
        let count = self.cluster.machines.len();
        let peer = (count > 1).then(|| (index + 1 + random.index(count - 1)) % count)?;
        let fault = [LinkFault::Cut, LinkFault::Clog][random.index(2)];
        let network = &mut self.cluster.network;
        Some(Undo::Link(match random.coin_flip() {
            true => network.begin(fault, 1 << index, 1 << peer),
            false => network.begin_between(fault, 1 << index, 1 << peer),
        }))
    }

    /// Undoes the fault at `position` in the schedule.
    pub(super) fn end_fault(&mut self, position: usize) {
        match self.undo.remove(&position) {
            Some(Undo::Link(id)) => {
                let released = self.cluster.network.end(id, self.cluster.now_us);
                self.deliver(released);
            }
            Some(Undo::Resume(index, incarnation)) => {
                if self.cluster.machines[index].incarnation == incarnation {
                    self.resume(index);
                }
            }
            Some(Undo::Disk(index) | Undo::Stall(index)) => self.repair_disk(index),
            Some(Undo::ReplaceAfter) => self.health.replacements.disable(),
            Some(Undo::Starve(index)) => self.cluster.machines[index].unstarve(),
            Some(Undo::Drift(index)) => {
                self.drifts_ms.remove(&index);
            }
            Some(Undo::ClockStep) => self.align_clocks(),
            Some(Undo::Restart(index)) => {
                if self.cluster.machines[index].node.is_some() {
                    self.kill_and_restart(index, CrashMode::ProcessKilled, 100);
                }
            }
            Some(Undo::Nothing) | None => {}
        }
    }

    fn resume(&mut self, index: usize) {
        if self.cluster.machines[index].is_paused {
            self.cluster.machines[index].resume();
            self.clients.on_resume(index, self.cluster.now_us);
        }
    }

    pub(super) fn repair_disk(&mut self, index: usize) {
        let machine = &self.cluster.machines[index];
        machine.latency_factor.store(1, Relaxed);
        machine.disk.set_full(false);
        machine.disk.set_plan(Plan::new());
        machine.disk.set_cold_reads(false);
        machine.disk.release_all();
        self.operator.failing_disks.remove(&index);
    }

    /// Whether a power loss is within the fault tolerance: either every write is synced, or the cluster is fully redundant.
    fn tolerates_power_loss(&self) -> bool {
        self.setup.sync == Sync::Always || self.is_fully_redundant()
    }

    pub(super) fn kill_and_restart(&mut self, index: usize, mode: CrashMode, down_ms: u64) {
        self.kill_process(index, mode);
        let incarnation = self.cluster.machines[index].incarnation;
        let boot = Event::Boot { index, incarnation };
        self.cluster.schedule_after(down_ms * 1000, boot);
    }

    /// Kills a machine's process, and disconnects its clients.
    pub(super) fn kill_process(&mut self, index: usize, mode: CrashMode) {
        let cluster = &mut self.cluster;
        self.clients.disconnect(index, cluster);
        cluster.crash(index, mode);
        let digest_input = [cluster.now_us, index as u64, 0xdead];
        cluster.digest.add_all(digest_input);
    }

    fn inject_crash(&mut self, index: usize, fault: Fault, random: &mut Random) -> Option<Undo> {
        self.cluster.machines[index].node.as_ref()?;
        let seed = random.next();
        // A torn WAL tail contains no acknowledged entries, but the node cannot prove that, so it marks its replicas as
        // possibly missing entries. If another replica is also down, that exceeds the fault tolerance.
        let may_tear = (self.growth.is_none() || self.operator.dead_nodes.is_empty())
            && (!self.setup.has_guarantees() || self.is_fully_redundant());
        let is_torn = random.coin_flip() && may_tear;
        let mode = match (fault.kind == FaultKind::Power, is_torn) {
            (false, false) => CrashMode::ProcessKilled,
            (false, true) => CrashMode::ProcessKilledTorn { seed },
            (true, false) => CrashMode::PowerLoss,
            (true, true) => CrashMode::PowerLossTorn { seed },
        };
        self.kill_and_restart(index, mode, fault.duration_ms);
        Some(Undo::Nothing)
    }

    /// Replaces a machine's disk. The machine restarts as a new node, and the operator removes the old node.
    pub(super) fn swap_disk(&mut self, index: usize, down_ms: u64) {
        let old = self.empty_disk(index, down_ms);
        self.operator.dead_nodes.extend(old);
    }

    /// Restarts a machine with an empty disk. Returns its former node.
    pub(super) fn empty_disk(&mut self, index: usize, down_ms: u64) -> Option<NodeId> {
        self.kill_and_restart(index, CrashMode::PowerLoss, down_ms);
        self.operator.corrupt_disk.take_if(|disk| *disk == index);
        let contacts = self.cluster.contacts(index);
        let machine = &mut self.cluster.machines[index];
        (machine.directory, machine.replaces_predecessor) = (NodeFiles::default(), false);
        let old = machine.wipe(contacts)?;
        self.cluster.invariants.corruption.on_disk_lost(old);
        Some(old)
    }

    fn inject_bit_rot(&mut self, index: usize, random: &mut Random) -> Option<Undo> {
        if !self.is_fully_redundant() {
            return None;
        }
        let disk = &self.cluster.machines[index].disk;
        let objects = disk.objects();
        let (object, len) = objects.get(random.index(objects.len()))?;
        if *len == 0 || !disk.flip(object, random.below(*len), random.below(8) as u8) {
            return None;
        }
        self.operator.corrupt_disk = Some(index);
        Some(Undo::Restart(index))
    }

    /// Corrupts a value in a single replica, which the scrubber must detect.
    fn inject_state_rot(&mut self, random: &mut Random) -> Option<Undo> {
        if !self.is_fully_redundant() {
            return None;
        }
        let keys = self.keys();
        let ranges: Vec<RangeId> = keys.ranges().collect();
        let &range = ranges.get(random.index(ranges.len()))?;
        let key = keys.unused_key(range)?;
        let machines = self.cluster.machines.iter();
        let holders = Vec::from_iter(machines.filter(|machine| machine.has_replica(range)));
        let holder = holders.get(random.index(holders.len().max(1)))?;
        let node = holder.node.as_ref()?;
        let store = node.store().ranges();
        let (applied, _) = store.applied(range).ok()?;
        let value = random.next().to_string();
        let mut guard = poll_now(store.begin_apply())?.ok()?;
        let stored_key = internal_key(node.mode().namespace_of(0, &key), &key);
        guard.tamper(&stored_key, value.as_bytes());
        let corruption = &mut self.cluster.invariants.corruption;
        corruption.on_corrupt(node.id(), range, applied.index, key);
        Some(Undo::Nothing)
    }

    fn fail_disk(&mut self, index: usize, kind: FaultKind, random: &mut Random) -> Option<Undo> {
        if self.cluster.machines[index].node.is_none() || !self.is_fully_redundant() {
            return None;
        }
        let disk = &self.cluster.machines[index].disk;
        self.operator.failed_disks.insert(index);
        self.operator.failing_disks.insert(index);
        if kind == FaultKind::Enospc {
            disk.set_full(true);
            return Some(Undo::Disk(index));
        }
        let failing_ops = match random.below(3) {
            0 => When::kind(OpKind::SettleSynced),
            1 => When::kind(OpKind::SettleWritten).or_kind(OpKind::SettleSynced),
            _ => When::kind(OpKind::Read)
                .or_kind(OpKind::Commit)
                .or_kind(OpKind::Create),
        };
        disk.set_plan(Plan::new().once(failing_ops.after(random.below(20)), DiskFault::Fail));
        Some(Undo::Disk(index))
    }

    fn change_members(&mut self, random: &mut Random) -> Option<Undo> {
        let map = self.cluster.newest_map()?;
        let rows = map.table.rows().len();
        let (a, b) = (random.index(rows), random.index(rows));
        let mut new_rows: Vec<Vec<NodeId>> = map.table.clone().into();
        let proposal = match random.below(5) {
            0..=1 => {
                new_rows.swap(a, b);
                replace_table(map, new_rows)?
            }
            2 => {
                new_rows[a].rotate_left(1);
                replace_table(map, new_rows)?
            }
            3 => Proposal::Quorum(other_quorum(map.quorum)?),
            _ => {
                let range = a as RangeId;
                let to = random.coin_flip().then(|| new_rows[a][0]);
                let leader = self.cluster.leader_of(range)?;
                let node = self.cluster.machines[leader.machine].node.as_ref()?;
                node.hand_over(range, to);
                return Some(Undo::Nothing);
            }
        };
        self.cluster.propose(proposal);
        Some(Undo::Nothing)
    }

    /// Ends all faults and repairs their effects.
    pub(super) fn heal(&mut self) {
        self.undo.clear();
        let released = self.cluster.network.heal(self.cluster.now_us);
        self.deliver(released);
        self.drifts_ms.clear();
        self.health.replacements.disable();
        self.health.copies.discard_backups();
        self.end_clock_steps();
        for index in 0..self.cluster.machines.len() {
            self.repair_disk(index);
            let machine = &mut self.cluster.machines[index];
            machine.unstarve();
            machine.skew(-machine.skew_ms);
            self.resume(index);
            if self.operator.corrupt_disk == Some(index) {
                // The operator replaces the disk that the scrubber has reported.
                self.swap_disk(index, 50);
            }
        }
    }
}

/// Builds a proposal that replaces the cluster map with its next version, which has `rows` as its range table.
fn replace_table(map: ClusterMap, rows: Vec<Vec<NodeId>>) -> Option<Proposal> {
    let newer = ClusterMap {
        version: map.version + 1,
        table: Table::try_from(rows).ok()?,
        ..map
    };
    Some(Proposal::Bootstrap(Box::new(newer)))
}

/// Returns a different quorum with the same guarantees, if there is one.
fn other_quorum(quorum: Quorum) -> Option<Quorum> {
    match (
        quorum.replica_count(),
        quorum.write_quorum(),
        quorum.read_quorum(),
    ) {
        (3, 2, 2) => Quorum::new(3, 3, 1).ok(),
        (3, 3, 1) => Quorum::new(3, 2, 2).ok(),
        _ => None,
    }
}
