//! Seeded random walks. A walk delivers, drops, duplicates and delays messages, crashes nodes, cuts links, changes
//! membership and skews clocks. It then heals all faults, and expects a leader and convergence.

use super::cluster::{Cluster, DiskJob, Node};
use super::disk::{Disk, FsyncPolicy};
use super::machine::Command;
use crate::ring::effect::{ConfigChange, ReadLevel};
use crate::ring::ids::NodeId;
use crate::ring::membership::Member;
use crate::ring::meta::ReadMode;
use crate::ring::quorum::Quorum;
use crate::ring::replica::{Mutation, Options, Replica};
use trilith_store::random::Random;
use trilith_store::sorted::SortedSet;

/// The frequency of each kind of fault, per 10,000 actions.
#[derive(Clone, Copy, Debug)]
pub(in crate::ring::replica) struct FaultRates {
    pub crash: u64,
    pub power_loss: u64,
    pub partition: u64,
    pub message_loss: u64,
    pub duplication: u64,
    pub disk_stall: u64,
    /// A disk stalls, and its replica is notified that the store is read-only.
    pub disk_full: u64,
    pub clock_skew: u64,
    pub config_change: u64,
    pub handover: u64,
    pub flush: u64,
}

impl Default for FaultRates {
    fn default() -> Self {
        Self {
            crash: 20,
            power_loss: 10,
            partition: 25,
            message_loss: 150,
            duplication: 150,
            disk_stall: 20,
            disk_full: 0,
            clock_skew: 10,
            config_change: 40,
            handover: 15,
            flush: 60,
        }
    }
}

/// The parameters of one random walk.
#[derive(Clone, Copy, Debug)]
pub(in crate::ring::replica) struct RandomWalk {
    pub seed: u64,
    pub actions: u64,
    pub nwr: (u8, u8, u8),
    pub node_count: u64,
    pub policy: FsyncPolicy,
    pub faults: FaultRates,
    pub mutation: Option<Mutation>,
    /// Whether trace events are recorded, for a failure report.
    pub traced: bool,
}

impl RandomWalk {
    /// Creates a walk with the default fault rates.
    pub fn new(nwr: (u8, u8, u8), seed: u64) -> Self {
        Self {
            seed,
            actions: 4_000,
            nwr,
            node_count: u64::from(nwr.0) + 2,
            policy: FsyncPolicy::Always,
            faults: FaultRates::default(),
            mutation: None,
            traced: false,
        }
    }

    /// Runs the walk and heals all faults, or stops at the first violation. Returns the final cluster.
    pub fn run(&self) -> Cluster {
        let (n, w, r) = self.nwr;
        let writes_survive_failover =
            Quorum::new(n, w, r).is_ok_and(Quorum::writes_survive_failover);
        let options = Options {
            // Entries must still be in memory to be listed in the lost-writes file.
            retained_bytes: if writes_survive_failover {
                600
            } else {
                1 << 20
            },
            max_unapplied_bytes: 900,
            announces_commits: self.seed % 4 == 3,
            max_message_bytes: 300,
            max_inflight: 3,
            trace: true,
            mutation: self.mutation,
            ..Options::default()
        };
        let mut rng = Random::new(self.seed);
        let seed = rng.next();
        let mut walker = Walker {
            cluster: Cluster::with_options(self.nwr, self.node_count, options, self.policy, seed),
            walk: *self,
            writes_survive_failover,
            rng,
        };
        walker.cluster.is_tracing = self.traced;
        walker.cluster.supports_semantics_v4 = self.seed % 2 == 1;
        if self.seed % 5 >= 3 {
            walker.cluster.read_mode = ReadMode::Lease;
        }
        walker.cluster.retains_log = self.seed % 3 == 1;
        walker.cluster.run(1_000);
        for _ in 0..self.actions {
            walker.run_random_action();
            if !walker.cluster.violations().is_empty() {
                return walker.cluster;
            }
        }
        walker.recover();
        walker.cluster
    }
}

struct Walker {
    cluster: Cluster,
    writes_survive_failover: bool,
    walk: RandomWalk,
    rng: Random,
}

impl Walker {
    fn random_node(&mut self) -> u64 {
        1 + self.rng.below(self.walk.node_count)
    }

    fn one_in(&mut self, bound: u64) -> bool {
        self.rng.below(bound) == 0
    }

    fn run_random_action(&mut self) {
        let faults = self.walk.faults;
        let mut sample = self.rng.below(10_000);
        let mut chosen = |weight: u64| {
            let is_chosen = sample < weight;
            sample = sample.checked_sub(weight).unwrap_or(u64::MAX);
            is_chosen
        };
        if chosen(4_200) {
            self.deliver();
        } else if chosen(3_000) {
            self.run_disk_job();
        } else if chosen(900) {
            self.advance_time();
        } else if chosen(450) {
            self.write();
        } else if chosen(250) {
            self.read();
        } else if chosen(faults.message_loss) {
            self.drop_messages();
        } else if chosen(faults.duplication) {
            self.duplicate_message();
        } else if chosen(faults.flush) {
            let keep = if self.writes_survive_failover {
                self.rng.below(6)
            } else {
                u64::MAX
            };
            let node = self.random_node();
            self.cluster.flush(node, keep);
        } else if chosen(faults.crash) {
            self.crash(false);
        } else if chosen(faults.power_loss) {
            self.crash(true);
        } else if chosen(faults.crash + 2 * faults.power_loss) {
            let node = self.random_node();
            self.cluster.restart(node);
        } else if chosen(faults.partition) {
            self.partition();
        } else if chosen(faults.partition) {
            self.cluster.heal();
        } else if chosen(faults.disk_stall) {
            let node = self.random_node();
            self.cluster.stall_disk(node);
        } else if chosen(faults.disk_full) {
            let node = self.random_node();
            self.cluster.fill_disk(node);
        } else if chosen(3 * (faults.disk_stall + faults.disk_full)) {
            let node = self.random_node();
            self.cluster.resume_disk(node);
        } else if chosen(faults.clock_skew) {
            let (node, ms) = (self.random_node(), self.rng.below(4_000) as i64 - 2_000);
            self.cluster.set_clock_skew(node, ms);
        } else if chosen(faults.config_change) {
            self.change_configuration();
        } else if chosen(faults.handover) {
            let to = self.one_in(2).then(|| self.random_node());
            let node = self.likely_leader();
            self.cluster.handover(node, to);
        } else {
            self.deliver();
        }
    }

    /// Returns the leader four times in five, and otherwise a random node.
    fn likely_leader(&mut self) -> u64 {
        let node = self.random_node();
        let Some(leader) = self.cluster.leader() else {
            return node;
        };
        if self.one_in(5) { node } else { leader }
    }

    fn deliver(&mut self) {
        let in_flight = self.cluster.network.len();
        if in_flight == 0 {
            return;
        }
        let is_reordered = self.one_in(4);
        let window = if is_reordered { in_flight } else { 3 };
        let position = self.rng.index(in_flight.min(window));
        if let Some(message) = self.cluster.network.take(position, false) {
            self.cluster.receive(message);
        }
    }

    fn duplicate_message(&mut self) {
        let in_flight = self.cluster.network.len();
        if in_flight > 0 {
            let position = self.rng.index(in_flight);
            if let Some(message) = self.cluster.network.take(position, true) {
                self.cluster.receive(message);
            }
        }
    }

    fn drop_messages(&mut self) {
        let in_flight = self.cluster.network.len();
        if in_flight > 0 {
            let position = self.rng.index(in_flight);
            self.cluster.network.take(position, false);
        }
        while self.cluster.network.len() > 150 {
            let position = self.rng.index(self.cluster.network.len());
            self.cluster.network.take(position, false);
        }
    }

    fn run_disk_job(&mut self) {
        let first = self.random_node();
        let job = match self.rng.below(8) {
            0..=1 => DiskJob::Write,
            2..=4 => DiskJob::Sync,
            5..=6 => DiskJob::Apply,
            _ => DiskJob::Respond,
        };
        for offset in 0..self.walk.node_count {
            let node = NodeId(1 + (first + offset) % self.walk.node_count);
            if self.cluster.run_disk_job(node, job) {
                if matches!(job, DiskJob::Sync) && self.one_in(2) {
                    self.cluster.run_disk_job(node, DiskJob::Write);
                }
                return;
            }
        }
    }

    fn advance_time(&mut self) {
        let node = self.random_node();
        let bound_ms = if self.one_in(40) { 600 } else { 20 };
        let ms = self.rng.below(bound_ms);
        if self.one_in(3) {
            self.cluster.tick(node, ms);
        } else {
            self.cluster.tick_all(ms);
        }
    }

    fn write(&mut self) {
        let node = self.likely_leader();
        let list = self.rng.below(4) as u8;
        let command = if self.one_in(6) {
            Command::Clear(list)
        } else {
            Command::Push(list)
        };
        let min_replicas = if self.one_in(10) { 2 } else { 0 };
        self.cluster.propose_with_acks(node, command, min_replicas);
    }

    fn read(&mut self) {
        let node = if self.one_in(2) {
            self.likely_leader()
        } else {
            self.random_node()
        };
        let level = match self.rng.below(6) {
            0 => ReadLevel::Weak,
            1 => ReadLevel::Strong { min_replicas: 2 },
            2 => ReadLevel::Strong { min_replicas: 0 },
            _ => ReadLevel::Default,
        };
        self.cluster.read(node, level);
    }

    fn crash(&mut self, is_power_loss: bool) {
        let (node, extra) = (self.random_node(), self.rng.below(3) as usize);
        self.cluster.stop(NodeId(node), is_power_loss, extra);
    }

    fn partition(&mut self) {
        match self.rng.below(4) {
            0 => {
                let node = self.random_node();
                self.cluster.isolate(node);
            }
            1 => {
                let (a, b) = (self.random_node(), self.random_node());
                self.cluster.cut(a, b);
            }
            2 => {
                let (a, b) = (self.random_node(), self.random_node());
                self.cluster.partition(a, b);
            }
            _ => {
                let sides = self.rng.next();
                for a in 1..=self.walk.node_count {
                    for b in 1..a {
                        if (sides >> a) & 1 != (sides >> b) & 1 {
                            self.cluster.partition(a, b);
                        }
                    }
                }
            }
        }
    }

    fn change_configuration(&mut self) {
        let Some(leader) = self.cluster.leader() else {
            return;
        };
        let configuration = self.cluster.replica(leader).configuration().clone();
        let members: Vec<NodeId> = configuration.members().iter().map(|m| m.node).collect();
        let learners: Vec<NodeId> = configuration.learners.iter().map(|m| m.node).collect();
        let node = NodeId(self.random_node());
        let change = if self.one_in(3) && !members.contains(&node) {
            ConfigChange::Learners {
                add: vec![node],
                remove: Vec::new(),
            }
        } else if self.one_in(6) && !learners.is_empty() {
            ConfigChange::Learners {
                add: Vec::new(),
                remove: learners,
            }
        } else {
            let Some((nodes, quorum)) = self.random_voters(members) else {
                return;
            };
            ConfigChange::Voters { nodes, quorum }
        };
        self.cluster.change(leader, change);
    }

    fn random_voters(&mut self, mut candidates: Vec<NodeId>) -> Option<(Vec<NodeId>, Quorum)> {
        let (n, w, r) = self.walk.nwr;
        let may_change = w + r > n && n == 3;
        let (n, w, r) = match self.rng.below(8) {
            0 if may_change => (3, 3, 1),
            1 if may_change => (3, 2, 2),
            2 if may_change => (3, 1, 3),
            3 if may_change => (1, 1, 1),
            _ => (n, w, r),
        };
        while candidates.len() > usize::from(n) {
            let position = self.rng.index(candidates.len());
            candidates.remove(position);
        }
        if candidates.len() < usize::from(n) {
            return None;
        }
        let first = self.rng.index(candidates.len());
        candidates.swap(0, first);
        Some((candidates, Quorum::new(n, w, r).ok()?))
    }

    /// Heals all faults, and checks that the cluster recovers.
    fn recover(&mut self) {
        let cluster = &mut self.cluster;
        cluster.heal();
        for node in 1..=self.walk.node_count {
            cluster.resume_disk(node);
            cluster.set_clock_skew(node, 0);
            cluster.restart(node);
        }
        if !cluster.run_until(5_000, |cluster| cluster.leader().is_some()) {
            let description = cluster.describe();
            return cluster.checker.add_violation("no leader", description);
        }
        // Allow a long time: a leader that is being removed waits for pending writes, which the remaining replicas may be
        // too few to acknowledge, and one membership change may follow another.
        if !cluster.run_until(10_000, Cluster::has_converged) {
            let description = cluster.describe();
            return cluster.checker.add_violation("no agreement", description);
        }
        // Retry, as a client would, because a leadership transfer may be in progress.
        let is_written = (0..5).any(|_| {
            let write = cluster.leader().map(|leader| cluster.push(leader));
            cluster.run(500);
            write.is_some_and(|write| cluster.is_done(write))
        });
        if !is_written {
            let description = cluster.describe();
            return cluster.checker.add_violation("no progress", description);
        }
        cluster.check_acknowledged();
    }
}

impl Cluster {
    /// Whether there is a leader, no change is in progress, and every replica is a member with the leader's state.
    pub fn has_converged(&self) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let (replica, state) = (self.replica(leader), self.disk(leader).state());
        let members = replica.configuration().members();
        let matches_leader = |&id: &NodeId| {
            let node = self.node(id);
            let (Some(replica), Some(disk)) = (&node.replica, &node.disk) else {
                return false;
            };
            let flags = replica.state();
            members.contains(&disk.me())
                && disk.state().at == state.at
                && disk.state().digest() == state.digest()
                && !flags.has_diverged
                && !flags.may_have_lost_entries
        };
        let connected = self.nodes_connected_to(&members);
        !replica.configuration().is_joint()
            && replica.applied() == replica.last()
            && connected.len() == members.len()
            && connected.iter().all(matches_leader)
    }

    /// Returns the nodes whose replicas are members, or can discover the membership through the voters in their
    /// configuration, transitively. Replicas with no such voter are excluded: their nodes must remove them, based on the
    /// placement.
    fn nodes_connected_to(&self, members: &SortedSet<Member>) -> SortedSet<NodeId> {
        let member_on = |node| self.node(node).disk.as_ref().map(Disk::me);
        let has_connected_voter = |node: &Node, connected: &SortedSet<NodeId>| {
            let Some(replica) = &node.replica else {
                return node.disk.is_some();
            };
            let configuration = replica.configuration();
            configuration.members().iter().any(|other| {
                configuration.is_voter(other.node)
                    && connected.contains(&other.node)
                    && member_on(other.node) == Some(*other)
            })
        };
        let is_member = |node| member_on(node).is_some_and(|member| members.contains(&member));
        let mut connected = SortedSet::new();
        loop {
            let before = connected.len();
            for node in &self.nodes {
                if is_member(node.id) || has_connected_voter(node, &connected) {
                    connected.insert(node.id);
                }
            }
            if connected.len() == before {
                return connected;
            }
        }
    }

    /// Formats the last `limit` events, for a failure report.
    pub fn last_events(&self, limit: usize) -> String {
        let from = self.events.len().saturating_sub(limit);
        let line = |(node, event): &(NodeId, _)| format!("  {node} {event:?}\n");
        self.events[from..].iter().map(line).collect()
    }

    /// Whether no safety check has failed, whether or not the cluster made progress.
    pub fn is_safe(&self) -> bool {
        let is_liveness = |violation: &String| violation.starts_with("no ");
        self.violations().iter().all(is_liveness)
    }

    /// Formats the state of every replica, for a failure report.
    pub fn describe(&self) -> String {
        let describe_replica = |replica: &Replica| {
            format!(
                "term {} {} {:?} last {} stored {} commit {} applied {} {:?} in {:?}",
                replica.term(),
                if replica.is_leader() {
                    "leader"
                } else {
                    "follower"
                },
                replica.leader(),
                replica.last(),
                replica.stored(),
                replica.commit(),
                replica.applied(),
                (
                    replica.state().may_have_lost_entries,
                    replica.state().has_diverged
                ),
                replica.configuration(),
            )
        };
        let lines = self.nodes.iter().map(|node| {
            let replica = node.replica.as_ref();
            let replica = replica.map_or("none".to_owned(), describe_replica);
            let me = node.disk.as_ref().map(Disk::me);
            format!("\n  {} {me:?}: {replica}", node.id)
        });
        lines.collect()
    }

    /// Checks that every acknowledged write is in the leader's log or, if the quorums allow losses, is reported as lost.
    pub fn check_acknowledged(&mut self) {
        let Some(leader) = self.leader() else {
            return;
        };
        let last = self.replica(leader).last();
        let log = self.checker.history(last, 0);
        let acknowledged = self.checker.acknowledged();
        let missing = Vec::from_iter(acknowledged.filter(|(at, _)| !log.contains(at)));
        for (at, write) in missing {
            let detail = format!("write {write}, acknowledged at {at}");
            if self.checker.writes_survive_failover {
                self.checker.add_violation("missing", detail);
            } else if !self.checker.is_loss_accounted_for(at, write) {
                self.checker.add_violation("unreported loss", detail);
            }
        }
    }
}
