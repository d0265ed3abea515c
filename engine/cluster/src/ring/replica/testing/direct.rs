//! Calls by which a test directs a cluster.

use super::cluster::{Asked, Cluster, Job};
use super::machine::Command;
use crate::ring::effect::{Change, Input, Outcome, ReadLevel};
use crate::ring::ids::{NodeId, RequestId};
use crate::ring::message::Message;
use crate::ring::replica::Replica;
use crate::ring::trace::Event;

/// How often replicas get a tick in a calm run.
const TICK_MS: u64 = 10;

impl Cluster {
    /// Lets time pass for one node.
    pub(in crate::ring::replica) fn tick(&mut self, node: u64, ms: u64) {
        self.now_ms += ms;
        self.step(NodeId(node), Input::Tick);
    }

    /// Lets time pass for every node, with no message delivered and no disk at work.
    pub(in crate::ring::replica) fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            self.step(id, Input::Tick);
        }
    }

    /// Lets all disks and links work until nothing is left to do, except for disks that are held and links that are
    /// cut.
    pub(in crate::ring::replica) fn settle(&mut self) {
        for _ in 0..200 {
            let mut busy = self.settle_disks();
            for message in self.network.take_all() {
                busy = true;
                self.hear(message);
            }
            if !busy {
                return;
            }
        }
        self.checks.violate("quiet", "messages go on and on");
    }

    /// Lets all disks work until nothing is left to do; returns whether there was anything.
    pub(in crate::ring::replica) fn settle_disks(&mut self) -> bool {
        let mut busy = false;
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            busy |= self.settle_disk(id);
        }
        busy
    }

    fn settle_disk(&mut self, id: NodeId) -> bool {
        let mut busy = false;
        for _ in 0..1000 {
            let node = self.at(id);
            let is_idle = node.disk.as_ref().is_none_or(super::disk::Disk::is_idle);
            if is_idle || node.is_held || node.range.is_none() {
                break;
            }
            busy = true;
            for job in [Job::Write, Job::Sync, Job::Apply, Job::Answer] {
                self.work(id, job);
            }
        }
        busy
    }

    /// Runs for so long with a calm network and fast disks.
    pub(in crate::ring::replica) fn run(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        self.settle();
        while self.now_ms < end_ms {
            self.pass(TICK_MS);
            self.settle();
        }
    }

    /// Runs until `holds` is true, but no longer than this; returns whether it is.
    pub(in crate::ring::replica) fn run_until(
        &mut self,
        ms: u64,
        holds: impl Fn(&Self) -> bool,
    ) -> bool {
        let end_ms = self.now_ms + ms;
        while !holds(self) && self.now_ms < end_ms {
            self.run(TICK_MS);
        }
        holds(self)
    }

    /// Delivers the picked messages, in order, and none that follow from them; returns how many there were.
    pub(in crate::ring::replica) fn deliver(&mut self, picked: impl Fn(&Message) -> bool) -> usize {
        let all = self.network.copies(&picked);
        self.network.lose(&picked);
        let count = all.len();
        for message in all {
            self.hear(message);
        }
        count
    }

    /// Loses the picked messages; returns how many there were.
    pub(in crate::ring::replica) fn drop_messages(
        &mut self,
        picked: impl Fn(&Message) -> bool,
    ) -> usize {
        self.network.lose(picked)
    }

    /// Copies the picked messages in flight, to be delivered again later.
    pub(in crate::ring::replica) fn copy(
        &mut self,
        picked: impl Fn(&Message) -> bool,
    ) -> Vec<Message> {
        self.network.copies(picked)
    }

    /// Delivers messages that were kept.
    pub(in crate::ring::replica) fn replay(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.hear(message);
        }
    }

    /// Holds a node's disk: it does no work from now on.
    pub(in crate::ring::replica) fn hold_settles(&mut self, node: u64) {
        self.at(NodeId(node)).is_held = true;
    }

    /// Limits the bytes of entries that a node may send to learners.
    pub(in crate::ring::replica) fn feed(&mut self, node: u64, bytes: usize) {
        if let Some(range) = &mut self.at(NodeId(node)).range {
            range.feed_learners(bytes);
        }
    }

    /// The bytes of entries that a node has sent to learners since the last call.
    pub(in crate::ring::replica) fn fed(&mut self, node: u64) -> usize {
        let range = &mut self.at(NodeId(node)).range;
        range.as_mut().map_or(0, Replica::take_fed)
    }

    /// Holds a node's disk, and tells its replica that the store accepts no writes.
    pub(in crate::ring::replica) fn fill(&mut self, node: u64) {
        self.hold_settles(node);
        self.step(NodeId(node), Input::ReadOnly(true));
    }

    /// Lets a node's disk work again, and tells its replica that the store accepts writes.
    pub(in crate::ring::replica) fn release(&mut self, node: u64) {
        self.at(NodeId(node)).is_held = false;
        self.step(NodeId(node), Input::ReadOnly(false));
    }

    /// Lets one disk work until nothing is left to do.
    pub(in crate::ring::replica) fn settle_log(&mut self, node: u64) {
        self.settle_disk(NodeId(node));
    }

    /// Lets a disk write and sync its log; nothing is applied.
    pub(in crate::ring::replica) fn log_only(&mut self, node: u64) {
        for _ in 0..20 {
            for job in [Job::Write, Job::Sync, Job::Answer] {
                self.work(NodeId(node), job);
            }
        }
    }

    /// Lets a disk that is held write and sync what it has, and nothing that follows from that.
    pub(in crate::ring::replica) fn settle_held(&mut self, node: u64) {
        self.at(NodeId(node)).is_held = false;
        for job in [Job::Write, Job::Sync, Job::Answer] {
            self.work(NodeId(node), job);
        }
        self.at(NodeId(node)).is_held = true;
    }

    /// Writes a disk's log without syncing it, and applies what there is to apply.
    pub(in crate::ring::replica) fn write_only(&mut self, node: u64) {
        for _ in 0..20 {
            self.work(NodeId(node), Job::Write);
            self.work(NodeId(node), Job::Apply);
        }
    }

    /// Writes the applied state into the store's own files; the log keeps `keep` entries before that.
    pub(in crate::ring::replica) fn flush(&mut self, node: u64, keep: u64) {
        self.work(NodeId(node), Job::Flush(keep));
    }

    /// Kills the process.
    pub(in crate::ring::replica) fn crash(&mut self, node: u64) {
        self.end(NodeId(node), false, 0);
    }

    /// Cuts the machine's power.
    pub(in crate::ring::replica) fn lose_power(&mut self, node: u64) {
        self.end(NodeId(node), true, 0);
    }

    /// Starts the process again.
    pub(in crate::ring::replica) fn restart(&mut self, node: u64) {
        self.start(NodeId(node));
    }

    /// Sets how far a node's clock is off.
    pub(in crate::ring::replica) fn skew(&mut self, node: u64, ms: i64) {
        self.at(NodeId(node)).skew_ms = ms;
    }

    fn ask(
        &mut self,
        node: u64,
        asked: Asked,
        input: impl FnOnce(RequestId) -> Input,
    ) -> RequestId {
        self.requests += 1;
        let request = self.requests;
        if self.at(NodeId(node)).range.is_some() {
            self.asked.insert(request, (NodeId(node), asked));
            self.step(NodeId(node), input(request));
        }
        request
    }

    /// A client writes.
    pub(in crate::ring::replica) fn propose(&mut self, node: u64, command: Command) -> RequestId {
        self.propose_to(node, command, 0)
    }

    /// A client writes and asks for at least this many replicas.
    pub(in crate::ring::replica) fn propose_to(
        &mut self,
        node: u64,
        command: Command,
        at_least: u8,
    ) -> RequestId {
        let write = self.requests + 1;
        let payload = command.encode(write);
        self.ask(node, Asked::Write(write), |request| Input::Propose {
            deadline_ms: u64::MAX,
            request,
            payloads: vec![payload],
            at_least,
        })
    }

    /// A client appends to list 0.
    pub(in crate::ring::replica) fn push(&mut self, node: u64) -> RequestId {
        self.propose(node, Command::Push(0))
    }

    /// A client reads.
    pub(in crate::ring::replica) fn read(&mut self, node: u64, level: ReadLevel) -> RequestId {
        let is_strong = match level {
            ReadLevel::Configured => self.checks.strong,
            ReadLevel::Strong { .. } => true,
            ReadLevel::Weak => false,
        };
        let floor = self.checks.floor();
        self.ask(node, Asked::Read { floor, is_strong }, |request| {
            Input::Read { request, level }
        })
    }

    /// An operator changes members or quorums.
    pub(in crate::ring::replica) fn change(&mut self, node: u64, change: Change) -> RequestId {
        self.ask(node, Asked::Else, |request| Input::Change {
            request,
            change,
        })
    }

    /// A leader hands over.
    pub(in crate::ring::replica) fn handover(&mut self, node: u64, to: Option<u64>) {
        self.step(NodeId(node), Input::Handover { to: to.map(NodeId) });
    }

    /// An operator makes a node's replica the whole range.
    pub(in crate::ring::replica) fn recover(&mut self, node: u64) -> RequestId {
        self.ask(node, Asked::Else, |request| Input::Recover { request })
    }

    /// A read at the leader cannot tell whether a key has expired.
    pub(in crate::ring::replica) fn elapse(&mut self, node: u64) -> RequestId {
        self.ask(node, Asked::Else, |request| Input::Elapse { request })
    }

    /// The replicas' states are compared.
    pub(in crate::ring::replica) fn scrub(&mut self, node: u64) {
        self.step(NodeId(node), Input::Scrub);
    }

    /// A node's storage fails.
    pub(in crate::ring::replica) fn fail(&mut self, node: u64) {
        self.step(NodeId(node), Input::Failed);
    }

    /// Corrupts a node's applied state without notice, on each node in another way.
    pub(in crate::ring::replica) fn rot(&mut self, node: u64) {
        if let Some(disk) = &mut self.at(NodeId(node)).disk {
            disk.rot(node);
        }
    }

    /// Removes a node's replica from the bench, for a test that manipulates it directly.
    pub(in crate::ring::replica) fn take_replica(&mut self, node: u64) -> Replica {
        self.at(NodeId(node)).range.take().unwrap()
    }

    /// Keeps events from now on.
    pub(in crate::ring::replica) fn watch(&mut self) {
        self.records_events = true;
    }

    /// Whether a node holds a replica.
    pub(in crate::ring::replica) fn holds_copy(&self, node: u64) -> bool {
        self.nodes[node as usize - 1].disk.is_some()
    }

    /// The nodes whose replicas were found to differ, so far.
    pub(in crate::ring::replica) fn mismatches(&self) -> Vec<u64> {
        let found = self.events.iter().filter_map(|(_, event)| match event {
            Event::Mismatch { node, .. } => Some(node.0),
            _ => None,
        });
        found.collect()
    }

    /// How often no state was that of most replicas, so far.
    pub(in crate::ring::replica) fn undecided(&self) -> usize {
        let is_undecided = |(_, event): &&(_, Event)| matches!(event, Event::Undecided { .. });
        self.events.iter().filter(is_undecided).count()
    }

    /// How many snapshots were begun, so far.
    pub(in crate::ring::replica) fn snapshots_started(&self) -> usize {
        let is_start = |(_, event): &&(_, Event)| matches!(event, Event::SnapshotStarted { .. });
        self.events.iter().filter(is_start).count()
    }

    /// The answer that a client has got.
    pub(in crate::ring::replica) fn outcome(&self, request: RequestId) -> Option<&Outcome> {
        self.outcomes.get(&request)
    }

    /// Whether a write was acknowledged, or a read answered.
    pub(in crate::ring::replica) fn is_done(&self, request: RequestId) -> bool {
        matches!(
            self.outcome(request),
            Some(Outcome::Done { .. } | Outcome::Read { .. } | Outcome::Changed(_))
        )
    }

    /// Cuts all links of a node.
    pub(in crate::ring::replica) fn isolate(&mut self, node: u64) {
        for other in 1..=self.nodes.len() as u64 {
            self.part(node, other);
        }
    }

    /// Cuts both links between two nodes.
    pub(in crate::ring::replica) fn part(&mut self, one: u64, other: u64) {
        self.cut(one, other);
        self.cut(other, one);
    }

    /// Cuts the link from one node to another.
    pub(in crate::ring::replica) fn cut(&mut self, from: u64, to: u64) {
        if from != to {
            self.network.cut(NodeId(from), NodeId(to));
        }
    }

    /// Restores all links.
    pub(in crate::ring::replica) fn heal(&mut self) {
        self.network.heal();
    }

    /// The leader of the newest term, if any.
    pub(in crate::ring::replica) fn leader(&self) -> Option<u64> {
        let ranges = self
            .nodes
            .iter()
            .filter_map(|node| Some((node.id, node.range.as_ref()?)));
        let leaders = ranges.filter(|(_, range)| range.is_leader());
        leaders
            .max_by_key(|(_, range)| range.term())
            .map(|(id, _)| id.0)
    }

    /// Runs until this node is the leader; hands over to it if another one is.
    ///
    /// # Panics
    ///
    /// If it is not elected in time.
    pub(in crate::ring::replica) fn elect(&mut self, node: u64) {
        for _ in 0..60 {
            if self.range(node).is_leader() && self.leader() == Some(node) {
                return;
            }
            if let Some(leader) = self.leader() {
                self.handover(leader, Some(node));
            }
            self.run(200);
        }
        panic!("node {node} is never elected: {:?}", self.violations());
    }
}
