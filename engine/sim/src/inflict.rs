//! Carries faults out, within what the quorums promise: a fault that would take more replicas than a promise survives
//! is skipped.

use std::sync::atomic::Ordering::Relaxed;

use super::directory::Directory;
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

/// What to undo when a fault is over.
#[derive(Clone, Debug)]
pub(super) enum Undo {
    Link(u64),
    /// Only if it is still the same process.
    Resume(usize, u64),
    Disk(usize),
    Stall(usize),
    ReplaceAfter,
    Drift(usize),
    ClockStep,
    Starve(usize),
    /// A machine with a damaged disk restarts, so that it reads its files.
    Reread(usize),
    Nothing,
}

impl Simulation {
    /// Begins a fault.
    pub(super) fn start_fault(&mut self, position: usize) {
        let Some(&fault) = self.faults.get(position) else {
            return;
        };
        let mut random = Random::new(fault.seed);
        let undo = self.inflict(fault, &mut random);
        if let Some(undo) = undo {
            *self.inflicted.entry(fault.kind.name()).or_default() += 1;
            self.undo.insert(position, undo);
            self.cluster
                .schedule_after(fault.for_ms * 1000, Event::FaultEnd(position));
        }
    }

    fn inflict(&mut self, fault: Fault, random: &mut Random) -> Option<Undo> {
        let index = random.index(self.cluster.machines.len());
        let some = random.next();
        let network = &mut self.cluster.network;
        let mut link = |fault, to| Some(Undo::Link(network.begin(fault, some, to)));
        match fault.kind {
            FaultKind::Loss => link(LinkFault::Loss(20 + random.below(200)), ALL_MACHINES),
            FaultKind::Delay => link(
                LinkFault::Delay(2_000 + random.below(100_000)),
                random.next(),
            ),
            FaultKind::Duplicate => {
                link(LinkFault::Duplicate(50 + random.below(400)), ALL_MACHINES)
            }
            FaultKind::Reorder => link(LinkFault::Reorder, ALL_MACHINES),
            FaultKind::Clog => link(LinkFault::Clog, random.next()),
            FaultKind::OneWay => {
                let id = network.begin(LinkFault::Cut, 1 << index, !(1 << index));
                Some(Undo::Link(id))
            }
            FaultKind::Partition => {
                let id = network.begin_between(LinkFault::Cut, some | 1, !(some | 1));
                Some(Undo::Link(id))
            }
            FaultKind::Link => self.break_link(index, random),
            FaultKind::Pause | FaultKind::Freeze => {
                let machine = &mut self.cluster.machines[index];
                (machine.node.is_some() && !machine.is_paused).then(|| {
                    machine.pause();
                    self.clients.note_pause(index, self.cluster.now_us);
                    Undo::Resume(index, machine.life)
                })
            }
            FaultKind::Crash => self.end_process(index, false, fault, random),
            FaultKind::Power => {
                let may = self.is_safe_to_forget();
                may.then(|| self.end_process(index, true, fault, random))
                    .flatten()
            }
            FaultKind::BitRot => self.rot(index, random),
            FaultKind::StateRot => self.rot_state(random),
            FaultKind::Eio | FaultKind::Enospc => self.fail_disk(index, fault.kind, random),
            FaultKind::SlowDisk => {
                let slowness = 10 + random.below(200);
                self.cluster.machines[index]
                    .slowness
                    .store(slowness, Relaxed);
                Some(Undo::Disk(index))
            }
            FaultKind::ClockJump => {
                let by_ms = random.below(120_000) as i64 - 60_000;
                self.cluster.machines[index].skew(by_ms);
                Some(Undo::Nothing)
            }
            FaultKind::ClockSkew => {
                let drift_ms = random.below(400) as i64 - 200;
                self.drifts_ms.insert(index, drift_ms);
                Some(Undo::Drift(index))
            }
            FaultKind::ClockStep => self.step_clocks(random),
            FaultKind::DiskSwap => {
                let is_whole = self.is_whole();
                is_whole.then(|| {
                    self.swap_disk(index, fault.for_ms);
                    Undo::Nothing
                })
            }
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
            FaultKind::ReplaceAfter => self.abandon(index, fault),
            // These count as faults once the copy is used.
            FaultKind::Rollback | FaultKind::Clone => {
                self.back_up(index, fault, random.fork());
                None
            }
        }
    }

    /// Breaks the link from a machine to one other. TCP would deliver what was sent meanwhile, unless it gives up.
    fn break_link(&mut self, index: usize, random: &mut Random) -> Option<Undo> {
        let count = self.cluster.machines.len();
        let other = (count > 1).then(|| (index + 1 + random.index(count - 1)) % count)?;
        let fault = [LinkFault::Cut, LinkFault::Clog][random.index(2)];
        let network = &mut self.cluster.network;
        Some(Undo::Link(match random.coin_flip() {
            true => network.begin(fault, 1 << index, 1 << other),
            false => network.begin_between(fault, 1 << index, 1 << other),
        }))
    }

    /// Ends a fault.
    pub(super) fn end_fault(&mut self, position: usize) {
        match self.undo.remove(&position) {
            Some(Undo::Link(id)) => {
                let released = self.cluster.network.end(id, self.cluster.now_us);
                self.deliver(released);
            }
            Some(Undo::Resume(index, life)) => {
                if self.cluster.machines[index].life == life {
                    self.resume(index);
                }
            }
            Some(Undo::Disk(index) | Undo::Stall(index)) => self.repair_disk(index),
            Some(Undo::ReplaceAfter) => self.health.replacements.end(),
            Some(Undo::Starve(index)) => self.cluster.machines[index].unstarve(),
            Some(Undo::Drift(index)) => {
                self.drifts_ms.remove(&index);
            }
            Some(Undo::ClockStep) => self.align_clocks(),
            Some(Undo::Reread(index)) => {
                if self.cluster.machines[index].node.is_some() {
                    self.kill(index, CrashMode::ProcessKilled, 100);
                }
            }
            Some(Undo::Nothing) | None => {}
        }
    }

    fn resume(&mut self, index: usize) {
        if self.cluster.machines[index].is_paused {
            self.cluster.machines[index].resume();
            self.clients.note_resumption(index, self.cluster.now_us);
        }
    }

    pub(super) fn repair_disk(&mut self, index: usize) {
        let machine = &self.cluster.machines[index];
        machine.slowness.store(1, Relaxed);
        machine.disk.set_full(false);
        machine.disk.set_plan(Plan::new());
        machine.disk.set_cold_reads(false);
        machine.disk.release_all();
        self.steward.failing.remove(&index);
    }

    /// Whether a machine may lose writes that were not synced: every other one is up and has lost nothing.
    fn is_safe_to_forget(&self) -> bool {
        self.setup.sync == Sync::Always || self.is_whole()
    }

    /// Ends a process and restarts it after a delay.
    pub(super) fn kill(&mut self, index: usize, mode: CrashMode, for_ms: u64) {
        self.end(index, mode);
        let life = self.cluster.machines[index].life;
        self.cluster
            .schedule_after(for_ms * 1000, Event::Boot { index, life });
    }

    /// Ends a process.
    pub(super) fn end(&mut self, index: usize, mode: CrashMode) {
        let cluster = &mut self.cluster;
        self.clients.disconnect(index, cluster);
        cluster.crash(index, mode);
        cluster
            .digest
            .add_all([cluster.now_us, index as u64, 0xdead]);
    }

    fn end_process(
        &mut self,
        index: usize,
        power: bool,
        fault: Fault,
        random: &mut Random,
    ) -> Option<Undo> {
        self.cluster.machines[index].node.as_ref()?;
        let seed = random.next();
        // The cut tail had nothing that was acknowledged, but the node cannot know that: its replicas count as having
        // forgotten entries, and with another one away that is more than the quorums cover.
        let may_tear = (self.growth.is_none() || self.steward.dead.is_empty())
            && (!self.setup.promises() || self.is_whole());
        let is_torn = random.coin_flip() && may_tear;
        let mode = match (power, is_torn) {
            (false, false) => CrashMode::ProcessKilled,
            (false, true) => CrashMode::ProcessKilledTorn { seed },
            (true, false) => CrashMode::PowerLoss,
            (true, true) => CrashMode::PowerLossTorn { seed },
        };
        self.kill(index, mode, fault.for_ms);
        Some(Undo::Nothing)
    }

    /// Replaces a machine's disk: it comes back as a new node with an empty disk, and the operator removes the old one.
    pub(super) fn swap_disk(&mut self, index: usize, for_ms: u64) {
        let old = self.empty_disk(index, for_ms);
        self.steward.dead.extend(old);
    }

    /// Restarts a machine with an empty disk. Returns the node that it had.
    pub(super) fn empty_disk(&mut self, index: usize, for_ms: u64) -> Option<NodeId> {
        self.kill(index, CrashMode::PowerLoss, for_ms);
        self.steward.rotten.take_if(|rotten| *rotten == index);
        let contacts = self.cluster.contacts(index);
        let machine = &mut self.cluster.machines[index];
        (machine.directory, machine.replaces) = (Directory::default(), false);
        let old = machine.wipe(contacts)?;
        self.cluster.invariants.rot.is_gone(old);
        Some(old)
    }

    fn rot(&mut self, index: usize, random: &mut Random) -> Option<Undo> {
        if !self.is_whole() {
            return None;
        }
        let disk = &self.cluster.machines[index].disk;
        let objects = disk.objects();
        let (object, len) = objects.get(random.index(objects.len()))?;
        if *len == 0 || !disk.flip(object, random.below(*len), random.below(8) as u8) {
            return None;
        }
        self.steward.rotten = Some(index);
        Some(Undo::Reread(index))
    }

    /// Changes a value in one replica only; the scrubber has to find it.
    fn rot_state(&mut self, random: &mut Random) -> Option<Undo> {
        if !self.is_whole() {
            return None;
        }
        let keys = self.clients.workload.keys();
        let ranges: Vec<RangeId> = keys.ranges().collect();
        let &range = ranges.get(random.index(ranges.len()))?;
        let key = keys.unused(range)?;
        let machines = self.cluster.machines.iter();
        let holders: Vec<_> = machines
            .filter(|machine| machine.has_replica(range))
            .collect();
        let holder = holders.get(random.index(holders.len().max(1)))?;
        let node = holder.node.as_ref()?;
        let store = node.store().ranges();
        let (applied, _) = store.applied(range).ok()?;
        let value = random.next().to_string();
        let mut applying = poll_now(store.begin_apply())?.ok()?;
        applying.tamper(
            &internal_key(node.mode().namespace_of(0, &key), &key),
            value.as_bytes(),
        );
        let rot = &mut self.cluster.invariants.rot;
        rot.begin(node.id(), range, applied.index, key);
        Some(Undo::Nothing)
    }

    fn fail_disk(&mut self, index: usize, kind: FaultKind, random: &mut Random) -> Option<Undo> {
        if self.cluster.machines[index].node.is_none() || !self.is_whole() {
            return None;
        }
        let disk = &self.cluster.machines[index].disk;
        self.steward.failed.insert(index);
        self.steward.failing.insert(index);
        if kind == FaultKind::Enospc {
            disk.set_full(true);
            return Some(Undo::Disk(index));
        }
        let settles = match random.below(3) {
            0 => When::kind(OpKind::SettleSynced),
            1 => When::kind(OpKind::SettleWritten).or_kind(OpKind::SettleSynced),
            _ => When::kind(OpKind::Read)
                .or_kind(OpKind::Commit)
                .or_kind(OpKind::Create),
        };
        disk.set_plan(Plan::new().once(settles.after(random.below(20)), DiskFault::Fail));
        Some(Undo::Disk(index))
    }

    fn change_members(&mut self, random: &mut Random) -> Option<Undo> {
        let map = self.cluster.newest_map()?;
        let rows = map.table.rows().len();
        let (one, other) = (random.index(rows), random.index(rows));
        let mut changed: Vec<Vec<NodeId>> = map.table.clone().into();
        let proposal = match random.below(5) {
            0..=1 => {
                changed.swap(one, other);
                replaced(map, changed)?
            }
            2 => {
                changed[one].rotate_left(1);
                replaced(map, changed)?
            }
            3 => Proposal::Quorum(other_quorum(map.quorum)?),
            _ => {
                let range = one as RangeId;
                let to = random.coin_flip().then(|| changed[one][0]);
                let leader = self.cluster.leader_of(range)?;
                self.cluster.machines[leader.machine]
                    .node
                    .as_ref()?
                    .hand_over(range, to);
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
        self.health.replacements.end();
        self.health.copies.discard_backups();
        self.end_clock_steps();
        for index in 0..self.cluster.machines.len() {
            self.repair_disk(index);
            let machine = &mut self.cluster.machines[index];
            machine.unstarve();
            machine.skew(-machine.skew_ms);
            self.resume(index);
            if self.steward.rotten == Some(index) {
                // The operator replaces the disk that the scrubber has reported.
                self.swap_disk(index, 50);
            }
        }
    }
}

/// The map with another table, and the next version.
fn replaced(map: ClusterMap, rows: Vec<Vec<NodeId>>) -> Option<Proposal> {
    let newer = ClusterMap {
        version: map.version + 1,
        table: Table::try_from(rows).ok()?,
        ..map
    };
    Some(Proposal::Bootstrap(Box::new(newer)))
}

/// Another quorum with the same promise.
fn other_quorum(quorum: Quorum) -> Option<Quorum> {
    let (n, w, r) = match (quorum.replicas(), quorum.acknowledge(), quorum.read()) {
        (3, 2, 2) => (3, 3, 1),
        (3, 3, 1) => (3, 2, 2),
        _ => return None,
    };
    let other = Quorum::new(n, w, r);
    other.ok()
}
