//! Copies of data directories that are restored over the original, or started beside it (ring rule 18).
//!
//! Detection needs a witness, so a copy is used only once every other machine has saved a sighting that is ahead of it.

use std::sync::Arc;

use parking_lot::Mutex;

use super::admission::{end_of, shake_hands};
use crate::TestRuntime;
use crate::directory::Directory;
use crate::faults::{Fault, FaultKind};
use crate::simulation::Simulation;
use crate::wire::Node;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::driver::{DriverOptions, NoPeers};
use trilith_cluster::ring::lineage::{LastSeenRun, Verdict};
use trilith_cluster::ring::trace::Event;
use trilith_store::random::Random;
use trilith_store::sorted::SortedSet;
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, Result, Runtime, Work};

/// A copy of a running node may have this much more of the WAL than was durable.
const UNSETTLED_BYTES: u64 = 16 << 10;
/// The longest time for which the original is down.
const MAX_DOWN_MS: u64 = 4_000;
/// No member has this address.
const CLONE_ADDRESS: &str = "elsewhere:6379";

/// A copy that has not been used yet.
struct Backup {
    /// What is to be done with it, and from when on.
    fault: Fault,
    index: usize,
    id: NodeId,
    disk: FaultyStorage,
    directory: Directory,
    /// Its WAL ends before this position.
    wal_limit: u64,
    random: Random,
}

impl Backup {
    /// This is decided without the code that witnesses use, which is under test.
    fn is_behind(&self, seen: &LastSeenRun) -> bool {
        let run = self.directory.lineage.lock().current();
        seen.run.number > run.number || (seen.run == run && seen.position.written > self.wal_limit)
    }
}

/// A process that runs on a copy, at another address. It must never be admitted, so it needs no network.
struct Clone {
    of: NodeId,
    /// The nodes that know of the original's later state. One that joins afterwards does not.
    witnesses: Vec<NodeId>,
    process: TestRuntime,
    started: Arc<Mutex<Option<Result<Node>>>>,
}

/// The node and its tasks hold each other.
impl Drop for Clone {
    fn drop(&mut self) {
        self.process.kill();
        self.started.lock().take();
        self.process.kill();
    }
}

/// The copies of a run.
#[derive(Default)]
pub(crate) struct Copies {
    backups: Vec<Backup>,
    clones: Vec<Clone>,
    /// The machine that was rolled back, until no other one can remember the lost history.
    pub(super) restored: Option<usize>,
    /// The same, until one of its processes is admitted.
    unadmitted: Option<usize>,
    /// The nodes that were ever rolled back.
    pub(super) rolled_back: SortedSet<NodeId>,
    /// The nodes that were ever the only voter of a range. A copy from that time serves clients before any witness is asked.
    sole_voters: SortedSet<NodeId>,
}

impl Copies {
    pub(crate) fn saw(&mut self, event: &Event) {
        if let Event::Configured {
            voters, outgoing, ..
        } = event
        {
            let sides = [voters, outgoing].into_iter();
            let sole = sides.filter(|side| side.len() == 1).map(|side| side[0]);
            self.sole_voters.extend(sole);
        }
    }

    /// Discards the copies that have not been used.
    pub(crate) fn discard_backups(&mut self) {
        self.backups.clear();
    }

    pub(crate) fn are_expelled(&self) -> Result<(), String> {
        match self.clones.first() {
            Some(clone) => Err(format!("a clone of {} is still running", clone.of)),
            None => Ok(()),
        }
    }
}

impl Simulation {
    /// Copies a machine's directory for a `rollback` or a `clone`: a snapshot of the running node, or its files after a stop.
    pub(crate) fn back_up(&mut self, index: usize, fault: Fault, mut random: Random) -> Option<()> {
        let has_rot = self.cluster.invariants.rot.unnoticed().next().is_some();
        let node = self.cluster.machines[index].node.clone()?;
        let is_sound = node.failure().or_else(|| node.transient_error()).is_none()
            && self.steward.rotten != Some(index)
            && !self.steward.failing.contains(&index);
        let copies = &self.health.copies;
        let may_elect_itself =
            fault.kind == FaultKind::Rollback && copies.sole_voters.contains(&node.id());
        if has_rot || !is_sound || copies.restored.is_some() || may_elect_itself {
            return None;
        }
        let wal_limit = node.store().ranges().log_positions().0 + UNSETTLED_BYTES;
        // A snapshot of a block device lacks what was not synced.
        let mode = [CrashMode::ProcessKilled, CrashMode::PowerLoss][random.index(2)];
        let machine = &self.cluster.machines[index];
        let (disk, mut directory) = (machine.disk.survivor(mode), machine.directory.copy());
        disk.keep_no_log();
        directory.map = node.view().map.clone();
        if random.coin_flip() {
            self.kill(index, CrashMode::ProcessKilled, 100);
        }
        self.health.copies.backups.push(Backup {
            fault,
            index,
            id: node.id(),
            disk,
            directory,
            wal_limit,
            random,
        });
        Some(())
    }

    /// Uses the next copy that is due, and follows those that are in use.
    pub(super) fn use_copies(&mut self) {
        self.dial_from_clones();
        if let Some(index) = self.health.copies.restored {
            let run = self.cluster.machines[index]
                .directory
                .lineage
                .lock()
                .current();
            let is_forgotten = self.health.copies.unadmitted.is_none()
                && self.have_all_seen(index, |seen| seen.run == run);
            self.health.copies.restored.take_if(|_| is_forgotten);
        }
        let (machines, backups) = (&self.cluster.machines, &mut self.health.copies.backups);
        backups.retain(|backup| machines[backup.index].id == Some(backup.id));
        let is_due = |backup: &Backup| {
            self.cluster.now_ms() >= backup.fault.at_ms + backup.fault.for_ms
                && self.have_all_seen(backup.index, |seen| backup.is_behind(seen))
                && self.health.copies.clones.is_empty()
                && self.is_whole()
        };
        if let Some(position) = self.health.copies.backups.iter().position(is_due) {
            let backup = self.health.copies.backups.remove(position);
            *self.inflicted.entry(backup.fault.kind.name()).or_default() += 1;
            match backup.fault.kind {
                FaultKind::Rollback => self.roll_back(backup),
                _ => self.start_clone(backup),
            }
        }
    }

    /// Whether every other machine has a sighting of this one's node that satisfies a condition and survives any crash.
    fn have_all_seen(&self, index: usize, condition: impl Fn(&LastSeenRun) -> bool) -> bool {
        let (machines, mut witnesses) = (&self.cluster.machines, 0);
        let id = machines[index].id.unwrap_or_default();
        let mut others = machines
            .iter()
            .filter(|it| it.id != Some(id) && !it.is_gone);
        let has_seen = others.all(|other| {
            witnesses += 1;
            let seen = other.directory.synced_sightings.get(&id);
            seen.is_some_and(&condition)
        });
        has_seen && witnesses > 0
    }

    fn roll_back(&mut self, mut backup: Backup) {
        let index = backup.index;
        self.kill(
            index,
            CrashMode::ProcessKilled,
            50 + backup.random.below(800),
        );
        let machine = &mut self.cluster.machines[index];
        (machine.disk, machine.directory) = (backup.disk, backup.directory);
        self.cluster.invariants.roll_back(backup.id);
        let copies = &mut self.health.copies;
        (copies.restored, copies.unadmitted) = (Some(index), Some(index));
        copies.rolled_back.insert(backup.id);
        // They have sightings of the lost history, or are part of it.
        copies.discard_backups();
    }

    /// Whether a node was rolled back to a time before it had a replica, and still votes without one.
    pub(crate) fn lacks_rolled_back_replica(&self) -> bool {
        let rolled_back = self.health.copies.rolled_back.iter();
        let mut present = rolled_back.filter(|&&node| self.cluster.index_of(node).is_some());
        present.any(|&node| {
            self.ranges().into_iter().any(|range| {
                let replicas = self.cluster.replicas(range);
                replicas.iter().any(|it| it.configuration.is_voter(node))
                    && replicas.iter().all(|it| it.me.node != node)
            })
        })
    }

    /// Checks that a machine which has just been admitted knows of its rollback.
    pub(super) fn check_admitted(&mut self, index: usize) {
        let unadmitted = &mut self.health.copies.unadmitted;
        if unadmitted.take_if(|it| *it == index).is_none() {
            return;
        }
        let replicas = self.ranges().into_iter();
        let mut replicas = replicas.flat_map(|range| self.cluster.replicas(range));
        if replicas.any(|replica| replica.machine == index && !replica.forgets()) {
            let number = self.cluster.machines[index].number;
            self.cluster.invariants.violate(format!(
                "machine {number}: a rolled-back directory was admitted without flagging its replicas"
            ));
        }
    }

    fn start_clone(&mut self, mut backup: Backup) {
        if backup.random.coin_flip() {
            let down_ms = 50 + backup.random.below(MAX_DOWN_MS);
            self.kill(backup.index, CrashMode::ProcessKilled, down_ms);
        }
        let mut options = DriverOptions {
            address: CLONE_ADDRESS.into(),
            observer: None,
            ..self.cluster.node_options(backup.index)
        };
        options.health.sightings = backup.directory.sightings;
        let clone = Clone {
            of: backup.id,
            witnesses: self
                .cluster
                .machines
                .iter()
                .filter_map(|it| it.id)
                .collect(),
            process: self.cluster.new_process(),
            started: Arc::default(),
        };
        let (process, started) = (clone.process.clone(), Arc::clone(&clone.started));
        let (lineage, map) = (backup.directory.lineage, backup.directory.map);
        clone.process.spawn(Work::Ring, async move {
            let transport = Arc::new(NoPeers);
            let node =
                crate::cluster::start(backup.disk, process, transport, options, Some(lineage))
                    .await;
            if let (Ok(node), Some(map)) = (&node, &map) {
                node.restore_map(map);
            }
            *started.lock() = Some(node);
        });
        self.health.copies.clones.push(clone);
    }

    /// Lets each clone try to connect to the members, and ends those that were expelled.
    fn dial_from_clones(&mut self) {
        let mut clones = std::mem::take(&mut self.health.copies.clones);
        clones.retain(|clone| {
            let result = match &*clone.started.lock() {
                Some(Ok(node)) => self.dial_from_clone(node, &clone.witnesses),
                Some(Err(error)) => Err(format!("cannot start: {error}")),
                None => Ok(true),
            };
            result.unwrap_or_else(|what| {
                let what = format!("a clone of {} {what}", clone.of);
                self.cluster.invariants.violate(what);
                false
            })
        });
        self.health.copies.clones = clones;
    }

    /// Returns whether the clone keeps running.
    fn dial_from_clone(&self, clone: &Node, witnesses: &[NodeId]) -> Result<bool, String> {
        let machines = &self.cluster.machines;
        let map = self.cluster.newest_map();
        // Once the original is no member, nothing tells the two apart, and neither can do harm.
        if self.cluster.index_of(clone.id()).is_none()
            || map.is_some_and(|map| !map.members.contains_key(&clone.id()))
        {
            return Ok(false);
        }
        let witnesses = machines.iter().filter(|machine| {
            let sightings = &machine.directory.synced_sightings;
            sightings.contains_key(&clone.id())
                && machine.id.is_some_and(|id| witnesses.contains(&id))
        });
        for witness in witnesses.filter_map(end_of) {
            let id = witness.0.id();
            let [_, verdict] = shake_hands([(clone, CLONE_ADDRESS.into()), witness]);
            if matches!(verdict, Verdict::Admitted | Verdict::RolledBack) {
                return Err(format!("got the verdict {verdict:?} from {id}"));
            }
        }
        Ok(clone.expulsion().is_none())
    }
}
