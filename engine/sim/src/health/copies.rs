//! Copies of data directories that are restored over the original, or started alongside it (ring rule 18).
//!
//! Only a peer that has seen a later state can detect a copy, so a copy is used only once every peer has persisted one.

use std::sync::Arc;

use parking_lot::Mutex;

use super::admission::{endpoint_of, handshake};
use crate::TestRuntime;
use crate::cluster;
use crate::directory::NodeFiles;
use crate::faults::{Fault, FaultKind};
use crate::machine::Machine;
use crate::output::Node;
use crate::replicas::ReplicaStatus;
use crate::simulation::Simulation;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::driver::{DriverOptions, NoPeers};
use trilith_cluster::ring::lineage::{AdmissionVerdict, LastSeenRun};
use trilith_cluster::ring::trace::Event;
use trilith_store::random::Random;
use trilith_store::sorted::SortedSet;
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, Result, Runtime, Work};

/// The maximum number of WAL bytes beyond the durable position that a copy of a running node may contain.
const MAX_UNSYNCED_BYTES: u64 = 16 << 10;
/// The maximum downtime of the original node when its clone starts.
const MAX_DOWN_MS: u64 = 4_000;
/// An address that no member has.
const CLONE_ADDRESS: &str = "elsewhere:6379";

/// A copy of a data directory that has not been used yet.
struct Backup {
    /// The fault that determines how the copy is used, and from what time.
    fault: Fault,
    machine: usize,
    id: NodeId,
    disk: FaultyStorage,
    directory: NodeFiles,
    /// An upper bound on the end of the copy's WAL.
    wal_limit: u64,
    random: Random,
}

impl Backup {
    /// Whether the copy is older than a peer's last seen state. Deliberately independent of the detection code under test.
    fn is_behind(&self, sighting: &LastSeenRun) -> bool {
        let run = self.directory.lineage.lock().current();
        sighting.run.number > run.number
            || (sighting.run == run && sighting.position.written > self.wal_limit)
    }
}

/// A process that runs on a copied directory, at another address. It must never be admitted, so it needs no network.
struct ClonedNode {
    original: NodeId,
    /// The nodes that have seen a later state of the original, and so can detect the clone. Nodes that join later cannot.
    witnesses: Vec<NodeId>,
    process: TestRuntime,
    start_result: Arc<Mutex<Option<Result<Node>>>>,
}

/// Breaks the reference cycle between the node and its tasks.
impl Drop for ClonedNode {
    fn drop(&mut self) {
        self.process.kill();
        self.start_result.lock().take();
        self.process.kill();
    }
}

/// The state of the `rollback` and `clone` faults in one run.
#[derive(Default)]
pub(crate) struct DirectoryCopies {
    backups: Vec<Backup>,
    clones: Vec<ClonedNode>,
    /// The rolled-back machine, until every peer's last seen state is from after the rollback.
    pub(super) restored: Option<usize>,
    /// The rolled-back machine, until one of its processes passes a handshake.
    unadmitted: Option<usize>,
    /// The nodes that were ever rolled back.
    pub(super) rolled_back: SortedSet<NodeId>,
    /// The nodes that were ever the only voter of a range. They are not rolled back, because a copy from that time would
    /// serve clients before any peer could detect it.
    sole_voters: SortedSet<NodeId>,
}

impl DirectoryCopies {
    pub(crate) fn on_event(&mut self, event: &Event) {
        if let Event::ConfigChanged {
            voters, outgoing, ..
        } = event
        {
            let sides = [voters, outgoing].into_iter();
            let sole = sides.filter(|side| side.len() == 1).map(|side| side[0]);
            self.sole_voters.extend(sole);
        }
    }

    pub(crate) fn discard_backups(&mut self) {
        self.backups.clear();
    }

    pub(crate) fn check_clones_expelled(&self) -> Result<(), String> {
        match self.clones.first() {
            Some(clone) => Err(format!("a clone of {} is still running", clone.original)),
            None => Ok(()),
        }
    }
}

impl Simulation {
    /// Copies a machine's directory for a `rollback` or a `clone`: a snapshot of the running node, or its files after a stop.
    pub(crate) fn copy_directory(
        &mut self,
        index: usize,
        fault: Fault,
        mut random: Random,
    ) -> Option<()> {
        let has_corruption = self.cluster.invariants.corruption.undetected().count() > 0;
        let node = self.cluster.machines[index].node.clone()?;
        let is_healthy = node.failure().or_else(|| node.transient_error()).is_none()
            && self.operator.corrupt_disk != Some(index)
            && !self.operator.failing_disks.contains(&index);
        let copies = &self.health.copies;
        let may_elect_itself =
            fault.kind == FaultKind::Rollback && copies.sole_voters.contains(&node.id());
        if has_corruption || !is_healthy || copies.restored.is_some() || may_elect_itself {
            return None;
        }
        let wal_limit = node.store().ranges().log_positions().0 + MAX_UNSYNCED_BYTES;
        // `PowerLoss` models a block device snapshot, which lacks unsynced data.
        let mode = [CrashMode::ProcessKilled, CrashMode::PowerLoss][random.index(2)];
        let machine = &self.cluster.machines[index];
        let (disk, mut directory) = (machine.disk.after_crash(mode), machine.directory.copy());
        disk.disable_log();
        directory.map = node.view().map.clone();
        if random.coin_flip() {
            self.kill_and_restart(index, CrashMode::ProcessKilled, 100);
        }
        self.health.copies.backups.push(Backup {
            fault,
            machine: index,
            id: node.id(),
            disk,
            directory,
            wal_limit,
            random,
        });
        Some(())
    }

    /// Activates the next copy that is due, and monitors the active ones.
    pub(super) fn poll_copies(&mut self) {
        self.dial_from_clones();
        if let Some(index) = self.health.copies.restored {
            let lineage = &self.cluster.machines[index].directory.lineage;
            let run = lineage.lock().current();
            let is_superseded = self.health.copies.unadmitted.is_none()
                && self.all_last_seen_match(index, |sighting| sighting.run == run);
            self.health.copies.restored.take_if(|_| is_superseded);
        }
        let (machines, backups) = (&self.cluster.machines, &mut self.health.copies.backups);
        backups.retain(|backup| machines[backup.machine].id == Some(backup.id));
        let is_due = |backup: &Backup| {
            self.cluster.now_ms() >= backup.fault.at_ms + backup.fault.duration_ms
                && self.all_last_seen_match(backup.machine, |sighting| backup.is_behind(sighting))
                && self.health.copies.clones.is_empty()
                && self.is_fully_redundant()
        };
        if let Some(position) = self.health.copies.backups.iter().position(is_due) {
            let backup = self.health.copies.backups.remove(position);
            *self
                .fault_counts
                .entry(backup.fault.kind.name())
                .or_default() += 1;
            match backup.fault.kind {
                FaultKind::Rollback => self.roll_back(backup),
                _ => self.start_clone(backup),
            }
        }
    }

    /// Whether every other machine has synced a last seen state of this machine's node that satisfies `condition`.
    fn all_last_seen_match(&self, index: usize, condition: impl Fn(&LastSeenRun) -> bool) -> bool {
        let machines = &self.cluster.machines;
        let id = machines[index].id.unwrap_or_default();
        let is_witness = |machine: &&Machine| machine.id != Some(id) && !machine.is_removed;
        let mut witnesses = machines.iter().filter(is_witness).peekable();
        let matches = |witness: &Machine| {
            let sighting = witness.directory.synced_last_seen.get(&id);
            sighting.is_some_and(&condition)
        };
        witnesses.peek().is_some() && witnesses.all(matches)
    }

    fn roll_back(&mut self, mut backup: Backup) {
        let index = backup.machine;
        let down_ms = 50 + backup.random.below(800);
        self.kill_and_restart(index, CrashMode::ProcessKilled, down_ms);
        let machine = &mut self.cluster.machines[index];
        (machine.disk, machine.directory) = (backup.disk, backup.directory);
        self.cluster.invariants.on_rollback(backup.id);
        let copies = &mut self.health.copies;
        (copies.restored, copies.unadmitted) = (Some(index), Some(index));
        copies.rolled_back.insert(backup.id);
        // The other copies belong to the history that this rollback discards, or refer to it as a peer's last seen state.
        copies.discard_backups();
    }

    /// Whether a node was rolled back to before it had a replica of some range, but is still a voter of that range.
    pub(crate) fn lacks_rolled_back_replica(&self) -> bool {
        let rolled_back = self.health.copies.rolled_back.iter();
        let mut present = rolled_back.filter(|&&node| self.cluster.index_of(node).is_some());
        present.any(|&node| {
            self.ranges().into_iter().any(|range| {
                let replicas = self.cluster.replicas(range);
                let mut configurations = replicas.iter().map(|replica| &replica.configuration);
                configurations.any(|configuration| configuration.is_voter(node))
                    && replicas.iter().all(|replica| replica.me.node != node)
            })
        })
    }

    /// Checks that a rolled-back machine has marked its replicas as possibly missing entries before any peer admits it.
    pub(super) fn check_admitted(&mut self, index: usize) {
        let unadmitted = &mut self.health.copies.unadmitted;
        if unadmitted.take_if(|machine| *machine == index).is_none() {
            return;
        }
        let claims_intact_log =
            |replica: ReplicaStatus| replica.machine == index && !replica.may_lack_data();
        if self.all_replicas().any(claims_intact_log) {
            let number = self.cluster.machines[index].number;
            self.cluster.invariants.add_violation(format!(
                "machine {number}: a rolled-back directory was admitted without flagging its replicas"
            ));
        }
    }

    fn start_clone(&mut self, mut backup: Backup) {
        if backup.random.coin_flip() {
            let down_ms = 50 + backup.random.below(MAX_DOWN_MS);
            self.kill_and_restart(backup.machine, CrashMode::ProcessKilled, down_ms);
        }
        let mut options = DriverOptions {
            address: CLONE_ADDRESS.into(),
            observer: None,
            ..self.cluster.node_options(backup.machine)
        };
        options.health.last_seen_runs = backup.directory.last_seen;
        let clone = ClonedNode {
            original: backup.id,
            witnesses: self.cluster.node_ids().collect(),
            process: self.cluster.new_process(),
            start_result: Arc::default(),
        };
        let (process, start_result) = (clone.process.clone(), Arc::clone(&clone.start_result));
        let (lineage, map) = (backup.directory.lineage, backup.directory.map);
        clone.process.spawn(Work::Ring, async move {
            let transport = Arc::new(NoPeers);
            let node =
                cluster::start(backup.disk, process, transport, options, Some(lineage)).await;
            if let (Ok(node), Some(map)) = (&node, &map) {
                node.restore_map(map);
            }
            *start_result.lock() = Some(node);
        });
        self.health.copies.clones.push(clone);
    }

    /// Lets each clone try to connect to the members, and stops the clones that were expelled.
    fn dial_from_clones(&mut self) {
        let mut clones = std::mem::take(&mut self.health.copies.clones);
        clones.retain(|clone| {
            let result = match &*clone.start_result.lock() {
                Some(Ok(node)) => self.dial_from_clone(node, &clone.witnesses),
                Some(Err(error)) => Err(format!("cannot start: {error}")),
                None => Ok(true),
            };
            result.unwrap_or_else(|error| {
                let violation = format!("a clone of {} {error}", clone.original);
                self.cluster.invariants.add_violation(violation);
                false
            })
        });
        self.health.copies.clones = clones;
    }

    /// Performs a handshake with each peer that can detect the clone. Returns whether the clone keeps running.
    fn dial_from_clone(&self, clone: &Node, witnesses: &[NodeId]) -> Result<bool, String> {
        let machines = &self.cluster.machines;
        let map = self.cluster.newest_map();
        // Once the original is no longer a member, the two are indistinguishable, and neither can affect the cluster.
        if self.cluster.index_of(clone.id()).is_none()
            || map.is_some_and(|map| !map.members.contains_key(&clone.id()))
        {
            return Ok(false);
        }
        let witnesses = machines.iter().filter(|machine| {
            let sightings = &machine.directory.synced_last_seen;
            sightings.contains_key(&clone.id())
                && machine.id.is_some_and(|id| witnesses.contains(&id))
        });
        for witness in witnesses.filter_map(endpoint_of) {
            let id = witness.0.id();
            let [_, verdict] = handshake([(clone, CLONE_ADDRESS.into()), witness]);
            if matches!(
                verdict,
                AdmissionVerdict::Admitted | AdmissionVerdict::RolledBack
            ) {
                return Err(format!("got the verdict {verdict:?} from {id}"));
            }
        }
        Ok(clone.fatal_verdict().is_none())
    }
}
