//! A seeded adversary: it delivers, loses, duplicates and delays messages, crashes nodes, cuts links, changes members
//! and moves clocks at random; then it heals everything, and expects a leader and agreement.

use super::cluster::{Cluster, Job};
use super::disk::Policy;
use super::machine::Command;
use crate::ring::effect::{Change, ReadLevel};
use crate::ring::ids::NodeId;
use crate::ring::membership::Member;
use crate::ring::quorum::Quorum;
use crate::ring::replica::{Mutation, Options, Replica};
use trilith_store::random::Random;
use trilith_store::sorted::SortedSet;

/// How often each kind of fault occurs, in ten thousand steps.
#[derive(Clone, Copy, Debug)]
pub(in crate::ring::replica) struct Faults {
    pub(in crate::ring::replica) crash: u64,
    pub(in crate::ring::replica) power: u64,
    pub(in crate::ring::replica) part: u64,
    pub(in crate::ring::replica) lose: u64,
    pub(in crate::ring::replica) double: u64,
    pub(in crate::ring::replica) hold: u64,
    /// A disk is held, and its replica is told that the store accepts no writes.
    pub(in crate::ring::replica) full: u64,
    pub(in crate::ring::replica) skew: u64,
    pub(in crate::ring::replica) change: u64,
    pub(in crate::ring::replica) handover: u64,
    pub(in crate::ring::replica) flush: u64,
}

impl Default for Faults {
    fn default() -> Self {
        Self {
            crash: 20,
            power: 10,
            part: 25,
            lose: 150,
            double: 150,
            hold: 20,
            full: 0,
            skew: 10,
            change: 40,
            handover: 15,
            flush: 60,
        }
    }
}

/// One walk. See the module.
#[derive(Clone, Copy, Debug)]
pub(in crate::ring::replica) struct Walk {
    pub(in crate::ring::replica) seed: u64,
    pub(in crate::ring::replica) steps: u64,
    pub(in crate::ring::replica) row: (u8, u8, u8),
    pub(in crate::ring::replica) machines: u64,
    pub(in crate::ring::replica) policy: Policy,
    pub(in crate::ring::replica) faults: Faults,
    pub(in crate::ring::replica) mutation: Option<Mutation>,
    /// Whether events are kept, for a report.
    pub(in crate::ring::replica) traced: bool,
}

impl Walk {
    /// A walk with every fault.
    pub(in crate::ring::replica) fn new(row: (u8, u8, u8), seed: u64) -> Self {
        Self {
            seed,
            steps: 4_000,
            row,
            machines: u64::from(row.0) + 2,
            policy: Policy::Always,
            faults: Faults::default(),
            mutation: None,
            traced: false,
        }
    }

    /// Runs the walk; returns the cluster as it is in the end, healed.
    pub(in crate::ring::replica) fn run(&self) -> Cluster {
        let (n, w, r) = self.row;
        let survives = Quorum::new(n, w, r).is_ok_and(Quorum::writes_survive);
        let options = Options {
            // Entries that have to be named when they are lost must still be held.
            keep_bytes: if survives { 600 } else { 1 << 20 },
            unapplied_bytes: 900,
            announces_commits: self.seed % 4 == 3,
            message_bytes: 300,
            inflight: 3,
            trace: true,
            mutation: self.mutation,
            ..Options::default()
        };
        let mut random = Random::new(self.seed);
        let seed = random.next();
        let mut walker = Walker {
            cluster: Cluster::with(self.row, self.machines, options, self.policy, seed),
            walk: *self,
            survives,
            random,
        };
        walker.cluster.records_events = self.traced;
        walker.cluster.is_upgraded = self.seed % 2 == 1;
        walker.cluster.retains_log = self.seed % 3 == 1;
        walker.cluster.run(1_000);
        for _ in 0..self.steps {
            walker.go();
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
    survives: bool,
    walk: Walk,
    random: Random,
}

impl Walker {
    fn node(&mut self) -> u64 {
        1 + self.random.below(self.walk.machines)
    }

    fn one_in(&mut self, bound: u64) -> bool {
        self.random.below(bound) == 0
    }

    fn go(&mut self) {
        let faults = self.walk.faults;
        let mut draw = self.random.below(10_000);
        let mut falls = |weight: u64| {
            let is_it = draw < weight;
            draw = if is_it {
                u64::MAX
            } else {
                draw.saturating_sub(weight)
            };
            is_it
        };
        if falls(4_200) {
            self.deliver();
        } else if falls(3_000) {
            self.work();
        } else if falls(900) {
            self.pass();
        } else if falls(450) {
            self.write();
        } else if falls(250) {
            self.read();
        } else if falls(faults.lose) {
            self.lose();
        } else if falls(faults.double) {
            self.double();
        } else if falls(faults.flush) {
            let keep = if self.survives {
                self.random.below(6)
            } else {
                u64::MAX
            };
            let node = self.node();
            self.cluster.flush(node, keep);
        } else if falls(faults.crash) {
            self.end(false);
        } else if falls(faults.power) {
            self.end(true);
        } else if falls(faults.crash + 2 * faults.power) {
            let node = self.node();
            self.cluster.restart(node);
        } else if falls(faults.part) {
            self.part();
        } else if falls(faults.part) {
            self.cluster.heal();
        } else if falls(faults.hold) {
            let node = self.node();
            self.cluster.hold_settles(node);
        } else if falls(faults.full) {
            let node = self.node();
            self.cluster.fill(node);
        } else if falls(3 * (faults.hold + faults.full)) {
            let node = self.node();
            self.cluster.release(node);
        } else if falls(faults.skew) {
            let (node, ms) = (self.node(), self.random.below(4_000) as i64 - 2_000);
            self.cluster.skew(node, ms);
        } else if falls(faults.change) {
            self.change();
        } else if falls(faults.handover) {
            let to = self.one_in(2).then(|| self.node());
            let node = self.someone();
            self.cluster.handover(node, to);
        } else {
            self.deliver();
        }
    }

    /// The leader, mostly; otherwise any node.
    fn someone(&mut self) -> u64 {
        let anybody = self.node();
        let Some(leader) = self.cluster.leader() else {
            return anybody;
        };
        if self.one_in(5) { anybody } else { leader }
    }

    fn deliver(&mut self) {
        let flying = self.cluster.network.len();
        if flying == 0 {
            return;
        }
        let place = if self.one_in(4) {
            self.random.index(flying)
        } else {
            self.random.index(flying.min(3))
        };
        if let Some(message) = self.cluster.network.take(place, false) {
            self.cluster.hear(message);
        }
    }

    fn double(&mut self) {
        let flying = self.cluster.network.len();
        if flying > 0 {
            let place = self.random.index(flying);
            if let Some(message) = self.cluster.network.take(place, true) {
                self.cluster.hear(message);
            }
        }
    }

    fn lose(&mut self) {
        let flying = self.cluster.network.len();
        if flying > 0 {
            let place = self.random.index(flying);
            self.cluster.network.take(place, false);
        }
        while self.cluster.network.len() > 150 {
            let place = self.random.index(self.cluster.network.len());
            self.cluster.network.take(place, false);
        }
    }

    fn work(&mut self) {
        let first = self.node();
        let job = match self.random.below(8) {
            0..=1 => Job::Write,
            2..=4 => Job::Sync,
            5..=6 => Job::Apply,
            _ => Job::Answer,
        };
        for more in 0..self.walk.machines {
            let node = NodeId(1 + (first + more) % self.walk.machines);
            if self.cluster.work(node, job) {
                if matches!(job, Job::Sync) && self.one_in(2) {
                    self.cluster.work(node, Job::Write);
                }
                return;
            }
        }
    }

    fn pass(&mut self) {
        let node = self.node();
        let ms = if self.one_in(40) {
            self.random.below(600)
        } else {
            self.random.below(20)
        };
        if self.one_in(3) {
            self.cluster.tick(node, ms);
        } else {
            self.cluster.pass(ms);
        }
    }

    fn write(&mut self) {
        let node = self.someone();
        let list = self.random.below(4) as u8;
        let command = if self.one_in(6) {
            Command::Clear(list)
        } else {
            Command::Push(list)
        };
        let at_least = if self.one_in(10) { 2 } else { 0 };
        self.cluster.propose_to(node, command, at_least);
    }

    fn read(&mut self) {
        let node = if self.one_in(2) {
            self.someone()
        } else {
            self.node()
        };
        let level = match self.random.below(6) {
            0 => ReadLevel::Weak,
            1 => ReadLevel::Strong { at_least: 2 },
            2 => ReadLevel::Strong { at_least: 0 },
            _ => ReadLevel::Configured,
        };
        self.cluster.read(node, level);
    }

    fn end(&mut self, power: bool) {
        let (node, more) = (self.node(), self.random.below(3) as usize);
        self.cluster.end(NodeId(node), power, more);
    }

    fn part(&mut self) {
        match self.random.below(4) {
            0 => {
                let node = self.node();
                self.cluster.isolate(node);
            }
            1 => {
                let (one, other) = (self.node(), self.node());
                self.cluster.cut(one, other);
            }
            2 => {
                let (one, other) = (self.node(), self.node());
                self.cluster.part(one, other);
            }
            _ => {
                let sides = self.random.next();
                for one in 1..=self.walk.machines {
                    for other in 1..one {
                        if (sides >> one) & 1 != (sides >> other) & 1 {
                            self.cluster.part(one, other);
                        }
                    }
                }
            }
        }
    }

    fn change(&mut self) {
        let Some(leader) = self.cluster.leader() else {
            return;
        };
        let configuration = self.cluster.range(leader).configuration().clone();
        let members: Vec<NodeId> = configuration.members().iter().map(|m| m.node).collect();
        let learners: Vec<NodeId> = configuration.learners.iter().map(|m| m.node).collect();
        let node = NodeId(self.node());
        let change = if self.one_in(3) && !members.contains(&node) {
            Change::Learners {
                add: vec![node],
                remove: Vec::new(),
            }
        } else if self.one_in(6) && !learners.is_empty() {
            Change::Learners {
                add: Vec::new(),
                remove: learners,
            }
        } else {
            let Some((nodes, quorum)) = self.voters(members) else {
                return;
            };
            Change::Voters { nodes, quorum }
        };
        self.cluster.change(leader, change);
    }

    fn voters(&mut self, mut among: Vec<NodeId>) -> Option<(Vec<NodeId>, Quorum)> {
        let (n, w, r) = self.walk.row;
        let may_change = w + r > n && n == 3;
        let (n, w, r) = match self.random.below(8) {
            0 if may_change => (3, 3, 1),
            1 if may_change => (3, 2, 2),
            2 if may_change => (3, 1, 3),
            3 if may_change => (1, 1, 1),
            _ => (n, w, r),
        };
        while among.len() > usize::from(n) {
            let out = self.random.index(among.len());
            among.remove(out);
        }
        if among.len() < usize::from(n) {
            return None;
        }
        let first = self.random.index(among.len());
        among.swap(0, first);
        Some((among, Quorum::new(n, w, r).ok()?))
    }

    /// Heals everything, and checks that the cluster recovers.
    fn recover(&mut self) {
        let cluster = &mut self.cluster;
        cluster.heal();
        for node in 1..=self.walk.machines {
            cluster.release(node);
            cluster.skew(node, 0);
            cluster.restart(node);
        }
        if !cluster.run_until(5_000, |cluster| cluster.leader().is_some()) {
            let what = cluster.describe();
            return cluster.checks.violate("no leader", what);
        }
        // A leader that is left out waits a while for writes that too few replicas are left to acknowledge, and one
        // change may follow another.
        if !cluster.run_until(10_000, Cluster::agrees) {
            let what = cluster.describe();
            return cluster.checks.violate("no agreement", what);
        }
        // Leadership may be moving to another node: a client asks again.
        let is_written = (0..5).any(|_| {
            let write = cluster.leader().map(|leader| cluster.push(leader));
            cluster.run(500);
            write.is_some_and(|write| cluster.is_done(write))
        });
        if !is_written {
            let what = cluster.describe();
            return cluster.checks.violate("no progress", what);
        }
        cluster.check_acknowledged();
    }
}

impl Cluster {
    /// Whether there is a leader, no change is under way, and every replica is a member with the leader's state.
    pub(in crate::ring::replica) fn agrees(&self) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let (range, state) = (self.range(leader), self.disk(leader).state());
        let members = range.configuration().members();
        let is_like = |node: &super::cluster::Node| {
            let (Some(range), Some(disk)) = (&node.range, &node.disk) else {
                return false;
            };
            let flags = range.state();
            members.contains(&disk.me())
                && disk.state().at == state.at
                && disk.state().digest() == state.digest()
                && !flags.void
                && !flags.amnesiac
        };
        let holding = self.nodes_that_can_learn_of(&members);
        let is_like = |node: &NodeId| is_like(&self.nodes[node.0 as usize - 1]);
        !range.configuration().is_joint()
            && range.applied() == range.last()
            && holding.len() == members.len()
            && holding.iter().all(is_like)
    }

    /// The nodes whose replicas are members, or would hear of the members by asking the voters that they know, and so
    /// on. Replicas that have no node left to ask are not among them: their nodes have to remove these, by the
    /// placement.
    fn nodes_that_can_learn_of(&self, members: &SortedSet<Member>) -> SortedSet<NodeId> {
        let copy = |node: NodeId| {
            let disk = self.nodes[node.0 as usize - 1].disk.as_ref();
            disk.map(super::disk::Disk::me)
        };
        let knows = |node: &super::cluster::Node, aware: &SortedSet<NodeId>| {
            let Some(range) = &node.range else {
                return node.disk.is_some();
            };
            let known = range.configuration();
            known.members().iter().any(|other| {
                known.is_voter(other.node)
                    && aware.contains(&other.node)
                    && copy(other.node) == Some(*other)
            })
        };
        let is_member = |node: NodeId| copy(node).is_some_and(|copy| members.contains(&copy));
        let mut aware: SortedSet<NodeId> = SortedSet::new();
        loop {
            let before = aware.len();
            for node in &self.nodes {
                if is_member(node.id) || knows(node, &aware) {
                    aware.insert(node.id);
                }
            }
            if aware.len() == before {
                return aware;
            }
        }
    }

    /// The last events, for a report.
    pub(in crate::ring::replica) fn last_events(&self, most: usize) -> String {
        let from = self.events.len().saturating_sub(most);
        let lines = self.events[from..]
            .iter()
            .map(|(node, event)| format!("  {node} {event:?}\n"));
        lines.collect()
    }

    /// Whether no safety check has failed, whether or not the cluster made progress.
    pub(in crate::ring::replica) fn is_safe(&self) -> bool {
        self.violations().iter().all(|what| what.starts_with("no "))
    }

    /// The state of every replica, for a report.
    pub(in crate::ring::replica) fn describe(&self) -> String {
        let of = |range: &Replica| {
            format!(
                "term {} {} {:?} last {} stored {} commit {} applied {} {:?} in {:?}",
                range.term(),
                if range.is_leader() {
                    "master"
                } else {
                    "follows"
                },
                range.leader(),
                range.last(),
                range.stored(),
                range.commit(),
                range.applied(),
                (range.state().amnesiac, range.state().void),
                range.configuration(),
            )
        };
        let each = self.nodes.iter().map(|node| {
            let range = node.range.as_ref().map_or("none".to_owned(), of);
            let me = node.disk.as_ref().map(super::disk::Disk::me);
            format!("\n  {} {me:?}: {range}", node.id)
        });
        each.collect()
    }

    /// Acknowledged writes must be in the leader's log, or be named as lost where they may be lost.
    pub(in crate::ring::replica) fn check_acknowledged(&mut self) {
        let Some(leader) = self.leader() else {
            return;
        };
        let last = self.range(leader).last();
        let held = self.checks.history(last, 0);
        let missing: Vec<_> = self
            .checks
            .acknowledged()
            .filter(|(at, _)| !held.contains(at))
            .collect();
        for (at, write) in missing {
            if self.checks.survive {
                self.checks
                    .violate("missing", format!("write {write}, acknowledged at {at}"));
            } else if !self.checks.is_named(at, write) {
                self.checks.violate(
                    "lost unnamed",
                    format!("write {write}, acknowledged at {at}"),
                );
            }
        }
    }
}
