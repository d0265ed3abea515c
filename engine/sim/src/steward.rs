//! The cluster's operator, with a view of everything: removes nodes whose disks are lost, restarts processes whose
//! storage has failed, and recovers ranges from the replicas that are left.

use super::machine::{Machine, newest_map};
use super::simulation::Simulation;
use super::wire::Node;
use super::world::Event;
use trilith_cluster::ring::effect::HardState;
use trilith_cluster::ring::entry::Content;
use trilith_cluster::ring::membership::{Configuration, Member};
use trilith_cluster::ring::meta::Proposal;
use trilith_cluster::ring::meta::mover::is_in_place;
use trilith_cluster::ring::replica::Replica;
use trilith_cluster::ring::{LogId, META, NodeId, RangeId, Term};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{Error, ErrorKind, Runtime, Work};

/// How often it checks the cluster.
pub(super) const EVERY_US: u64 = 250_000;
/// Checks without a leader after which a range is recovered.
const PATIENCE: u32 = 10;

/// See the module.
#[derive(Default)]
pub(super) struct Steward {
    /// Nodes whose disks are lost, until no range counts them as members.
    pub(super) dead: Vec<NodeId>,
    /// A machine whose disk is damaged.
    pub(super) rotten: Option<usize>,
    /// Machines whose disks have failed: errors are expected there.
    pub(super) failed: SortedSet<usize>,
    /// Machines whose disks may fail at any moment.
    pub(super) failing: SortedSet<usize>,
    /// The number of checks that found a range without a leader.
    leaderless: SortedMap<RangeId, u32>,
}

/// A replica, as it is at this moment.
#[derive(Clone, Debug)]
pub(super) struct ReplicaStatus {
    pub(super) place: usize,
    pub(super) me: Member,
    pub(super) is_leader: bool,
    pub(super) term: Term,
    pub(super) last: LogId,
    pub(super) applied: LogId,
    /// It is a follower, and all that it has yet to apply is one empty entry, as a scrub appends.
    lags_by_scrub: bool,
    pub(super) state: HardState,
    pub(super) has_ended: bool,
    pub(super) configuration: Configuration,
}

impl ReplicaStatus {
    fn of(place: usize, range: &Replica) -> Self {
        let unapplied = range.entries_from(range.applied().index + 1);
        Self {
            place,
            me: range.me(),
            is_leader: range.is_leader(),
            term: range.term(),
            last: range.last(),
            applied: range.applied(),
            lags_by_scrub: !range.is_leader()
                && matches!(&unapplied[..], [entry] if matches!(entry.content, Content::Empty)),
            state: range.state(),
            has_ended: range.has_ended(),
            configuration: range.configuration().clone(),
        }
    }

    /// Whether this replica lacks something that a promise depends on.
    fn forgets(&self) -> bool {
        self.state.amnesiac || self.state.void || self.has_ended
    }
}

/// The replicas of a range whose nodes run.
pub(super) fn replicas(machines: &[Machine], range: RangeId) -> Vec<ReplicaStatus> {
    let running = machines.iter().enumerate();
    let held = running.filter_map(|(place, machine)| {
        let node = machine.node.as_ref()?;
        node.inspect(range, |range| ReplicaStatus::of(place, range))
    });
    held.collect()
}

/// The replica that leads in the latest term.
pub(super) fn leader_of(machines: &[Machine], range: RangeId) -> Option<ReplicaStatus> {
    let replicas = replicas(machines, range).into_iter();
    replicas
        .filter(|replica| replica.is_leader && !machines[replica.place].is_paused)
        .max_by_key(|replica| replica.term)
}

impl Simulation {
    /// The ranges that clients use, and the one that holds the map.
    pub(super) fn ranges(&self) -> Vec<RangeId> {
        self.clients
            .workload
            .keys()
            .ranges()
            .chain([META])
            .collect()
    }

    pub(super) fn look_around(&mut self) {
        self.world.after(EVERY_US, Event::Steward);
        for place in 0..self.machines.len() {
            let node = self.machines[place].node.as_ref();
            if let Some(error) =
                node.and_then(|node| node.failure().or_else(|| self.corruption(place, node)))
            {
                self.take_trouble(place, "running", &error);
            }
        }
        let mut still_counted = Vec::new();
        for range in self.ranges() {
            let Some(leader) = leader_of(&self.machines, range) else {
                still_counted.clone_from(&self.steward.dead);
                let looks = self.steward.leaderless.entry(range).or_default();
                *looks += 1;
                if *looks >= PATIENCE && !self.world.setup.promises() {
                    self.recover(range);
                }
                continue;
            };
            self.steward.leaderless.remove(&range);
            let members = leader.configuration.members();
            still_counted.extend(members.iter().map(|member| member.node));
        }
        if let Some(map) = newest_map(&self.machines) {
            still_counted.extend(map.members.keys());
            for &node in &self.steward.dead {
                let remove = Proposal::Remove(node);
                if map.members.contains_key(&node) && !self.proposals.has(&remove) {
                    self.proposals.add(remove, self.world.now_us);
                }
            }
        }
        self.steward
            .dead
            .retain(|node| still_counted.contains(node));
        self.propose_due();
        if self.growth.is_some() {
            self.grow();
        }
    }

    /// Corruption that a flush or a compaction has found on a sound disk. It does not stop the node, and may go unnoticed
    /// by clients.
    fn corruption(&self, place: usize, node: &Node) -> Option<Error> {
        let errors = node.store().db().stats().background_errors;
        let mut errors = errors.into_values();
        let found = errors.find(|error| error.kind() == ErrorKind::Corrupt);
        found.filter(|_| self.steward.rotten != Some(place))
    }

    pub(super) fn propose_due(&mut self) {
        let (world, machines) = (&mut self.world, &self.machines);
        self.proposals
            .propose_due(world.now_us, machines, &world.gathered, &mut world.random);
    }

    /// Recovers a range that cannot elect a leader because a voter is gone for good: the most advanced replica becomes
    /// the whole range.
    fn recover(&self, range: RangeId) {
        // A replica that is down or paused may be the best one, or the whole range already.
        let is_away =
            |machine: &Machine| !machine.is_gone && (machine.node.is_none() || machine.is_paused);
        if self.machines.iter().any(is_away) {
            return;
        }
        let held = replicas(&self.machines, range).into_iter();
        let held = held.filter(|replica| !replica.has_ended);
        let Some(best) = held.max_by_key(|replica| (!replica.state.void, replica.last)) else {
            return;
        };
        let is_gone = |voter: &Member| !self.world.places.contains_key(&voter.node);
        let machine = &self.machines[best.place];
        if best.configuration.members().iter().any(is_gone)
            && let Some(node) = machine.node.clone()
        {
            machine.process.spawn(Work::Ring, async move {
                // If this fails, the next check tries again.
                let _ = node.recover(range).await;
            });
        }
    }

    /// Whether everything that a promise depends on is available, as far as is known.
    pub(super) fn is_whole(&self) -> bool {
        let steward = &self.steward;
        let is_sound = |(place, machine): (usize, &Machine)| {
            // The repair of a log can outlast the disk's fault, and a crash before its end loses entries.
            let is_healthy = |node: &Node| node.failure().or_else(|| node.trouble()).is_none();
            let is_there = machine.node.as_ref().is_some_and(is_healthy);
            machine.is_gone || (is_there && !steward.failing.contains(&place))
        };
        steward.dead.is_empty()
            && steward.rotten.is_none()
            && self.differing().is_none()
            && self.machines.iter().enumerate().all(is_sound)
            && !(self.ranges().into_iter())
                .flat_map(|range| replicas(&self.machines, range))
                .any(|replica| replica.forgets())
    }

    /// Whether a range is where the newest map wants it, and nowhere else.
    pub(super) fn is_placed(&self, range: RangeId) -> Result<(), String> {
        let map = newest_map(&self.machines).ok_or("there is no map")?;
        let replicas = replicas(&self.machines, range);
        let no_leader = || format!("range {range} has no leader: {replicas:#?}");
        let leader = leader_of(&self.machines, range).ok_or_else(no_leader)?;
        let (target, quorum) = map.wanted(range);
        let configuration = &leader.configuration;
        if !is_in_place(configuration, &target, quorum) {
            return Err(format!(
                "range {range} has {configuration:?} and not {target:?} with {quorum}"
            ));
        }
        let is_member = |replica: &ReplicaStatus| {
            let member = configuration.member(replica.me.node);
            member == Some(replica.me)
        };
        match replicas.iter().find(|replica| !is_member(replica)) {
            Some(other) => Err(format!("range {range} still has {other:#?}")),
            None => Ok(()),
        }
    }

    /// Whether a range is in place, and its replicas are equal and have all writes.
    pub(super) fn has_settled(&self, range: RangeId) -> Result<(), String> {
        self.is_placed(range)?;
        let replicas = replicas(&self.machines, range);
        let last = leader_of(&self.machines, range).map(|leader| leader.last);
        // Followers apply a scrub's entry a heartbeat later, and scrubs may be timed so that some range always lags.
        let is_equal = |replica: &ReplicaStatus| {
            let upto = if replica.lags_by_scrub {
                replica.last
            } else {
                replica.applied
            };
            Some(upto) == last && !replica.forgets()
        };
        let members = replicas
            .first()
            .map(|replica| replica.configuration.members().len());
        match members == Some(replicas.len()) && replicas.iter().all(is_equal) {
            true => Ok(()),
            false => Err(format!(
                "the replicas of range {range} differ: {replicas:#?}"
            )),
        }
    }

    /// Ends a process whose storage has failed. That must not happen on a sound disk.
    pub(super) fn take_trouble(&mut self, place: usize, doing: &str, error: &Error) {
        use trilith_store::ErrorKind::{Closed, Failed, Full, ReadOnly, Unknown};
        let kind = error.kind();
        match kind {
            Closed => {}
            // Damage may cause any error.
            _ if self.steward.rotten == Some(place) && kind != Full => self.swap_disk(place, 200),
            Full | Failed | ReadOnly | Unknown if self.steward.failed.contains(&place) => {
                self.kill(place, CrashMode::ProcessKilled, 250);
            }
            _ => {
                let number = self.machines[place].number;
                let what = format!("machine {number}, {doing} on a sound disk: {error}");
                self.world.invariants.violate(what);
                self.swap_disk(place, 200);
            }
        }
    }
}
