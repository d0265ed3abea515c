//! Carries faults out, within what the quorums promise: a fault that would take more replicas than a promise survives
//! is skipped.

use std::sync::atomic::Ordering::Relaxed;

use super::faults::{Fault, FaultKind};
use super::machine::{contacts, newest_map, poll_now};
use super::network::Weather;
use super::simulation::Simulation;
use super::steward::leader_of;
use super::world::Event;
use trilith_cluster::ring::meta::{Map, Proposal};
use trilith_cluster::ring::placement::Table;
use trilith_cluster::ring::{NodeId, Quorum, RangeId};
use trilith_redis::command::{home_of, internal_key};
use trilith_store::Work;
use trilith_store::db::Sync;
use trilith_store::random::Random;
use trilith_store::storage::faulty::{CrashMode, Fault as DiskFault, OpKind, Plan, When};

/// What to undo when a fault is over.
#[derive(Clone, Debug)]
pub(super) enum Undo {
    Front(u64),
    /// Only if it is still the same process.
    Resume(usize, u64),
    Disk(usize),
    Drift(usize),
    ClockStep,
    Starve(usize),
    /// A machine with a damaged disk restarts, so that it reads its files.
    Reread(usize),
    Nothing,
}

impl Simulation {
    /// Begins a fault.
    pub(super) fn strike(&mut self, index: usize) {
        let Some(&fault) = self.world.faults.get(index) else {
            return;
        };
        let mut random = Random::new(fault.seed);
        let undo = self.inflict(fault, &mut random);
        if let Some(undo) = undo {
            *self.inflicted.entry(fault.kind.name()).or_default() += 1;
            self.undo.insert(index, undo);
            self.world.after(fault.for_ms * 1000, Event::Relent(index));
        }
    }

    fn inflict(&mut self, fault: Fault, random: &mut Random) -> Option<Undo> {
        let machines = self.machines.len();
        let place = random.index(machines);
        let some = random.next();
        let everybody = u64::MAX;
        let front = |weather, from, to, this: &mut Self| {
            Some(Undo::Front(this.world.network.begin(weather, from, to)))
        };
        match fault.kind {
            FaultKind::Loss => front(Weather::Loss(20 + random.below(200)), some, everybody, self),
            FaultKind::Delay => front(
                Weather::Delay(2_000 + random.below(100_000)),
                some,
                random.next(),
                self,
            ),
            FaultKind::Duplicate => front(
                Weather::Duplicate(50 + random.below(400)),
                some,
                everybody,
                self,
            ),
            FaultKind::Reorder => front(Weather::Reorder, some, everybody, self),
            FaultKind::Clog => front(Weather::Clog, some, random.next(), self),
            FaultKind::OneWay => front(Weather::Cut, 1 << place, !(1 << place), self),
            FaultKind::Partition => {
                // Two faults need two undos; no single one cuts the halves off in both directions.
                let halves = some | 1;
                let first = self.world.network.begin(Weather::Cut, halves, !halves);
                let second = self.world.network.begin(Weather::Cut, !halves, halves);
                debug_assert_eq!(second, first + 1);
                Some(Undo::Front(first))
            }
            FaultKind::Pause => {
                let machine = &mut self.machines[place];
                (machine.node.is_some() && !machine.is_paused).then(|| {
                    machine.pause();
                    Undo::Resume(place, machine.life)
                })
            }
            FaultKind::Crash => self.end_process(place, false, fault, random),
            FaultKind::Power => {
                let may = self.is_safe_to_forget();
                may.then(|| self.end_process(place, true, fault, random))
                    .flatten()
            }
            FaultKind::BitRot => self.rot(place, random),
            FaultKind::StateRot => self.rot_state(random),
            FaultKind::Eio | FaultKind::Enospc => self.fail_disk(place, fault.kind, random),
            FaultKind::SlowDisk => {
                let slowness = 10 + random.below(200);
                self.machines[place].slowness.store(slowness, Relaxed);
                Some(Undo::Disk(place))
            }
            FaultKind::ClockJump => {
                let by_ms = random.below(120_000) as i64 - 60_000;
                self.machines[place].skew(by_ms);
                Some(Undo::Nothing)
            }
            FaultKind::ClockSkew => {
                let drift_ms = random.below(400) as i64 - 200;
                self.drifts_ms.insert(place, drift_ms);
                Some(Undo::Drift(place))
            }
            FaultKind::ClockStep => self.step_clocks(random),
            FaultKind::DiskSwap => {
                let is_whole = self.is_whole();
                is_whole.then(|| {
                    self.swap_disk(place, fault.for_ms);
                    Undo::Nothing
                })
            }
            FaultKind::Members => self.change_members(random),
            FaultKind::Starve => {
                let process = &self.machines[place].process;
                process.starve(Work::Flush);
                if random.coin() {
                    process.starve(Work::Compaction);
                }
                Some(Undo::Starve(place))
            }
        }
    }

    /// Ends a fault.
    pub(super) fn relent(&mut self, index: usize) {
        match self.undo.remove(&index) {
            Some(Undo::Front(front)) => {
                self.world.clear(front);
                let is_partition = (self.world.faults.get(index))
                    .is_some_and(|fault| fault.kind == FaultKind::Partition);
                if is_partition {
                    self.world.clear(front + 1);
                }
            }
            Some(Undo::Resume(place, life)) => {
                let machine = &mut self.machines[place];
                if machine.life == life && machine.is_paused {
                    machine.resume();
                }
            }
            Some(Undo::Disk(place)) => self.mend_disk(place),
            Some(Undo::Starve(place)) => self.machines[place].unstarve(),
            Some(Undo::Drift(place)) => {
                self.drifts_ms.remove(&place);
            }
            Some(Undo::ClockStep) => self.align_clocks(),
            Some(Undo::Reread(place)) => {
                if self.machines[place].node.is_some() {
                    self.kill(place, CrashMode::ProcessKilled, 100);
                }
            }
            Some(Undo::Nothing) | None => {}
        }
    }

    pub(super) fn mend_disk(&mut self, place: usize) {
        let machine = &self.machines[place];
        machine.slowness.store(1, Relaxed);
        machine.disk.set_full(false);
        machine.disk.set_plan(Plan::new());
        self.steward.failing.remove(&place);
    }

    /// Whether a machine may lose writes that were not synced: every other one is up and has lost nothing.
    fn is_safe_to_forget(&self) -> bool {
        let setup = &self.world.setup;
        setup.sync == Sync::Always || self.is_whole()
    }

    /// Ends a process and restarts it after a delay.
    pub(super) fn kill(&mut self, place: usize, mode: CrashMode, for_ms: u64) {
        self.end(place, mode);
        let life = self.machines[place].life;
        self.world.after(for_ms * 1000, Event::Boot { place, life });
    }

    /// Ends a process.
    pub(super) fn end(&mut self, place: usize, mode: CrashMode) {
        let world = &mut self.world;
        self.clients.disconnect(place, world);
        let machine = &mut self.machines[place];
        if let Some(node) = machine.id {
            world.gathered.set_up(node, false);
        }
        machine.crash(mode);
        world.digest.add_all([world.now_us, place as u64, 0xdead]);
    }

    fn end_process(
        &mut self,
        place: usize,
        power: bool,
        fault: Fault,
        random: &mut Random,
    ) -> Option<Undo> {
        self.machines[place].node.as_ref()?;
        let seed = random.next();
        // The cut tail had nothing that was acknowledged, but the node cannot know that: its replicas count as having
        // forgotten entries, and with another one away that is more than the quorums cover.
        let may_tear = (self.growth.is_none() || self.steward.dead.is_empty())
            && (!self.world.setup.promises() || self.is_whole());
        let is_torn = random.coin() && may_tear;
        let mode = match (power, is_torn) {
            (false, false) => CrashMode::ProcessKilled,
            (false, true) => CrashMode::ProcessKilledTorn { seed },
            (true, false) => CrashMode::PowerLoss,
            (true, true) => CrashMode::PowerLossTorn { seed },
        };
        self.kill(place, mode, fault.for_ms);
        Some(Undo::Nothing)
    }

    /// Replaces a machine's disk: it comes back as a new node with an empty disk.
    pub(super) fn swap_disk(&mut self, place: usize, for_ms: u64) {
        self.kill(place, CrashMode::PowerLoss, for_ms);
        let contacts = contacts(&self.machines, place);
        if let Some(old) = self.machines[place].wipe(contacts) {
            self.world.places.remove(&old);
            self.world.invariants.rot.is_gone(old);
            self.steward.dead.push(old);
        }
        self.steward.rotten.take_if(|rotten| *rotten == place);
    }

    fn rot(&mut self, place: usize, random: &mut Random) -> Option<Undo> {
        if !self.is_whole() {
            return None;
        }
        let disk = &self.machines[place].disk;
        let objects = disk.objects();
        let (object, len) = objects.get(random.index(objects.len()))?;
        if *len == 0 || !disk.flip(object, random.below(*len), random.below(8) as u8) {
            return None;
        }
        self.steward.rotten = Some(place);
        Some(Undo::Reread(place))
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
        let running = (self.machines.iter()).filter_map(|machine| machine.node.as_ref());
        let holders: Vec<_> = running
            .filter(|node| node.inspect(range, |_| ()).is_some())
            .collect();
        let node = holders.get(random.index(holders.len().max(1)))?;
        let store = node.store().ranges();
        let (applied, _) = store.applied(range).ok()?;
        let value = random.next().to_string();
        let mut applying = poll_now(store.begin_apply())?.ok()?;
        applying.tamper(&internal_key(home_of(0, &key), &key), value.as_bytes());
        let rot = &mut self.world.invariants.rot;
        rot.begin(node.id(), range, applied.index, key);
        Some(Undo::Nothing)
    }

    fn fail_disk(&mut self, place: usize, kind: FaultKind, random: &mut Random) -> Option<Undo> {
        if self.machines[place].node.is_none() || !self.is_whole() {
            return None;
        }
        let disk = &self.machines[place].disk;
        self.steward.failed.insert(place);
        self.steward.failing.insert(place);
        if kind == FaultKind::Enospc {
            disk.set_full(true);
            return Some(Undo::Disk(place));
        }
        let settles = match random.below(3) {
            0 => When::kind(OpKind::SettleSynced),
            1 => When::kind(OpKind::SettleWritten).or_kind(OpKind::SettleSynced),
            _ => When::kind(OpKind::Read)
                .or_kind(OpKind::Commit)
                .or_kind(OpKind::Create),
        };
        disk.set_plan(Plan::new().once(settles.after(random.below(20)), DiskFault::Fail));
        Some(Undo::Disk(place))
    }

    fn change_members(&mut self, random: &mut Random) -> Option<Undo> {
        let map = newest_map(&self.machines)?;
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
                let to = random.coin().then(|| changed[one][0]);
                let leader = leader_of(&self.machines, range)?;
                self.machines[leader.place]
                    .node
                    .as_ref()?
                    .hand_over(range, to);
                return Some(Undo::Nothing);
            }
        };
        self.proposals.add(proposal, self.world.now_us);
        self.propose_due();
        Some(Undo::Nothing)
    }

    /// Ends all faults and repairs their effects.
    pub(super) fn heal(&mut self) {
        self.undo.clear();
        self.world.clear_up();
        self.drifts_ms.clear();
        self.end_clock_steps();
        for place in 0..self.machines.len() {
            self.mend_disk(place);
            let machine = &mut self.machines[place];
            machine.unstarve();
            machine.skew(-machine.skew_ms);
            if machine.is_paused {
                machine.resume();
            }
            if self.steward.rotten == Some(place) {
                // The operator replaces the disk that the scrubber has reported.
                self.swap_disk(place, 50);
            }
        }
    }
}

/// The map with another table, and the next version.
fn replaced(map: Map, rows: Vec<Vec<NodeId>>) -> Option<Proposal> {
    let newer = Map {
        version: map.version + 1,
        table: Table::try_from(rows).ok()?,
        ..map
    };
    Some(Proposal::Found(Box::new(newer)))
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
