//! The methods with which a test controls a cluster.

use super::cluster::DiskJob::{Apply, Flush, Respond, Sync, Write};
use super::cluster::{Cluster, RequestKind};
use super::disk::Disk;
use super::machine::Command;
use crate::ring::effect::{ConfigChange, Input, Outcome, ReadLevel};
use crate::ring::ids::{NodeId, RequestId};
use crate::ring::message::Message;
use crate::ring::replica::Replica;
use crate::ring::trace::Event;

/// The tick interval in a fault-free run.
const TICK_MS: u64 = 10;

impl Cluster {
    /// Advances the time, and ticks one node.
    pub fn tick(&mut self, node: u64, ms: u64) {
        self.now_ms += ms;
        self.step(NodeId(node), Input::Tick);
    }

    /// Advances the time, and ticks every node. Delivers no messages and runs no disk jobs.
    pub fn tick_all(&mut self, ms: u64) {
        self.now_ms += ms;
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            self.step(id, Input::Tick);
        }
    }

    /// Runs disk jobs and delivers messages until none are left. Stalled disks and cut links are skipped.
    pub fn quiesce(&mut self) {
        for _ in 0..200 {
            let mut busy = self.drain_disks();
            for message in self.network.take_all() {
                busy = true;
                self.receive(message);
            }
            if !busy {
                return;
            }
        }
        self.checker
            .add_violation("quiet", "the cluster does not quiesce");
    }

    /// Runs all disks until they are idle. Returns whether any had work to do.
    pub fn drain_disks(&mut self) -> bool {
        let mut busy = false;
        for node in 1..=self.nodes.len() as u64 {
            busy |= self.drain_disk(node);
        }
        busy
    }

    /// Runs a node's disk until it is idle. Returns whether it had work to do.
    pub fn drain_disk(&mut self, node: u64) -> bool {
        let id = NodeId(node);
        let mut busy = false;
        for _ in 0..1000 {
            let node = self.node(id);
            let is_idle = node.disk.as_ref().is_none_or(Disk::is_idle);
            if is_idle || node.is_stalled || node.replica.is_none() {
                break;
            }
            busy = true;
            for job in [Write, Sync, Apply, Respond] {
                self.run_disk_job(id, job);
            }
        }
        busy
    }

    /// Runs for `ms` without network or disk latency.
    pub fn run(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        self.quiesce();
        while self.now_ms < end_ms {
            self.tick_all(TICK_MS);
            self.quiesce();
        }
    }

    /// Runs until `condition` holds, for at most `ms`. Returns whether it holds.
    pub fn run_until(&mut self, ms: u64, condition: impl Fn(&Self) -> bool) -> bool {
        let end_ms = self.now_ms + ms;
        while !condition(self) && self.now_ms < end_ms {
            self.run(TICK_MS);
        }
        condition(self)
    }

    /// Delivers the matching messages in order, but none that they trigger. Returns their number.
    pub fn deliver(&mut self, filter: impl Fn(&Message) -> bool) -> usize {
        let messages = self.take_messages(filter);
        let count = messages.len();
        self.replay(messages);
        count
    }

    /// Removes and returns the matching in-flight messages.
    pub fn take_messages(&mut self, filter: impl Fn(&Message) -> bool) -> Vec<Message> {
        self.network.take_matching(filter)
    }

    /// Copies the matching in-flight messages, to be replayed later.
    pub fn copy_messages(&self, filter: impl Fn(&Message) -> bool) -> Vec<Message> {
        self.network.copy_matching(filter)
    }

    /// Delivers messages that were copied earlier.
    pub fn replay(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.receive(message);
        }
    }

    /// Stalls a node's disk, which performs no I/O until it is resumed.
    pub fn stall_disk(&mut self, node: u64) {
        self.node_mut(NodeId(node)).is_stalled = true;
    }

    /// Limits the bytes of entries that a node may send to learners.
    pub fn limit_learner_bytes(&mut self, node: u64, bytes: usize) {
        if let Some(replica) = &mut self.node_mut(NodeId(node)).replica {
            replica.set_learner_budget(bytes);
        }
    }

    /// The bytes of entries that a node has sent to learners since the last call.
    pub fn take_learner_bytes(&mut self, node: u64) -> usize {
        let replica = &mut self.node_mut(NodeId(node)).replica;
        replica.as_mut().map_or(0, Replica::take_learner_bytes)
    }

    /// Stalls a node's disk, and notifies its replica that the store is read-only.
    pub fn fill_disk(&mut self, node: u64) {
        self.stall_disk(node);
        self.step(NodeId(node), Input::ReadOnly(true));
    }

    /// Resumes a node's disk, and notifies its replica that the store is writable.
    pub fn resume_disk(&mut self, node: u64) {
        self.node_mut(NodeId(node)).is_stalled = false;
        self.step(NodeId(node), Input::ReadOnly(false));
    }

    /// Writes and syncs a node's log, without applying any entries.
    pub fn sync_without_apply(&mut self, node: u64) {
        for _ in 0..20 {
            for job in [Write, Sync, Respond] {
                self.run_disk_job(NodeId(node), job);
            }
        }
    }

    /// Runs one write, one sync and one response on a stalled disk, and stalls it again.
    pub fn sync_stalled_disk(&mut self, node: u64) {
        self.node_mut(NodeId(node)).is_stalled = false;
        for job in [Write, Sync, Respond] {
            self.run_disk_job(NodeId(node), job);
        }
        self.node_mut(NodeId(node)).is_stalled = true;
    }

    /// Writes a node's log without syncing it, and applies the committed entries.
    pub fn write_without_sync(&mut self, node: u64) {
        for _ in 0..20 {
            self.run_disk_job(NodeId(node), Write);
            self.run_disk_job(NodeId(node), Apply);
        }
    }

    /// Persists the applied state, and compacts the log except for the last `keep` applied entries.
    pub fn flush(&mut self, node: u64, keep: u64) {
        self.run_disk_job(NodeId(node), Flush(keep));
    }

    /// Kills the process.
    pub fn crash(&mut self, node: u64) {
        self.stop(NodeId(node), false, 0);
    }

    pub fn lose_power(&mut self, node: u64) {
        self.stop(NodeId(node), true, 0);
    }

    pub fn restart(&mut self, node: u64) {
        self.start(NodeId(node));
    }

    /// Sets the offset of a node's wall clock.
    pub fn set_clock_skew(&mut self, node: u64, ms: i64) {
        self.node_mut(NodeId(node)).skew_ms = ms;
    }

    fn submit(
        &mut self,
        node: u64,
        kind: RequestKind,
        input: impl FnOnce(RequestId) -> Input,
    ) -> RequestId {
        self.last_request += 1;
        let request = self.last_request;
        if self.node_mut(NodeId(node)).replica.is_some() {
            self.pending.insert(request, (NodeId(node), kind));
            self.step(NodeId(node), input(request));
        }
        request
    }

    pub fn propose(&mut self, node: u64, command: Command) -> RequestId {
        self.propose_with_acks(node, command, 0)
    }

    /// Submits a write that at least `min_replicas` replicas must store.
    pub fn propose_with_acks(
        &mut self,
        node: u64,
        command: Command,
        min_replicas: u8,
    ) -> RequestId {
        let write = self.last_request + 1;
        let payload = command.encode(write);
        self.submit(node, RequestKind::Write(write), |request| Input::Propose {
            deadline_ms: u64::MAX,
            request,
            payloads: vec![payload],
            min_replicas,
        })
    }

    /// Submits a write that appends to list 0.
    pub fn push(&mut self, node: u64) -> RequestId {
        self.propose(node, Command::Push(0))
    }

    pub fn read(&mut self, node: u64, level: ReadLevel) -> RequestId {
        let is_strong = match level {
            ReadLevel::Default => self.checker.reads_are_strong,
            ReadLevel::Strong { .. } => true,
            ReadLevel::Weak => false,
        };
        let kind = RequestKind::Read(self.checker.min_read_index(), is_strong);
        self.submit(node, kind, |request| Input::Read { request, level })
    }

    pub fn change(&mut self, node: u64, change: ConfigChange) -> RequestId {
        let input = |request| Input::ChangeConfig { request, change };
        self.submit(node, RequestKind::Other, input)
    }

    /// Starts a leadership transfer from `node`.
    pub fn handover(&mut self, node: u64, to: Option<u64>) {
        self.step(NodeId(node), Input::Handover { to: to.map(NodeId) });
    }

    /// Forces a node's replica to become the range's only member, as an operator would.
    pub fn recover(&mut self, node: u64) -> RequestId {
        let input = |request| Input::Recover { request };
        self.submit(node, RequestKind::Other, input)
    }

    /// Requests a no-op entry with the current timestamp, like a read that cannot determine whether a key has expired.
    pub fn advance_log_time(&mut self, node: u64) -> RequestId {
        let input = |request| Input::AdvanceClock { request };
        self.submit(node, RequestKind::Other, input)
    }

    pub fn scrub(&mut self, node: u64) {
        self.step(NodeId(node), Input::Scrub);
    }

    /// Notifies a node's replica that its storage has failed.
    pub fn fail_storage(&mut self, node: u64) {
        self.step(NodeId(node), Input::Failed);
    }

    /// Silently corrupts a node's applied state, differently on each node.
    pub fn corrupt_state(&mut self, node: u64) {
        if let Some(disk) = &mut self.node_mut(NodeId(node)).disk {
            disk.corrupt_state(node);
        }
    }

    /// Removes a node's replica from the cluster, for a test that manipulates it directly.
    pub fn take_replica(&mut self, node: u64) -> Replica {
        self.node_mut(NodeId(node)).replica.take().unwrap()
    }

    pub fn start_tracing(&mut self) {
        self.is_tracing = true;
    }

    pub fn has_replica(&self, node: u64) -> bool {
        self.nodes[node as usize - 1].disk.is_some()
    }

    /// The nodes that scrubs have so far reported as divergent.
    pub fn scrub_mismatches(&self) -> Vec<u64> {
        let found = self.events.iter().filter_map(|(_, event)| match event {
            Event::Mismatch { node, .. } => Some(node.0),
            _ => None,
        });
        found.collect()
    }

    /// The number of scrubs so far in which no digest had a majority.
    pub fn inconclusive_scrubs(&self) -> usize {
        let is_inconclusive =
            |(_, event): &&(_, Event)| matches!(event, Event::ScrubInconclusive { .. });
        self.events.iter().filter(is_inconclusive).count()
    }

    pub fn snapshots_started(&self) -> usize {
        let is_start = |(_, event): &&(_, Event)| matches!(event, Event::SnapshotStarted { .. });
        self.events.iter().filter(is_start).count()
    }

    /// The outcome of a client's request, once it has completed.
    pub fn outcome(&self, request: RequestId) -> Option<&Outcome> {
        self.outcomes.get(&request)
    }

    /// Whether a write, read or configuration change has succeeded.
    pub fn is_done(&self, request: RequestId) -> bool {
        matches!(
            self.outcome(request),
            Some(Outcome::Done { .. } | Outcome::Read { .. } | Outcome::ConfigChanged(_))
        )
    }

    /// Cuts all links of a node.
    pub fn isolate(&mut self, node: u64) {
        for other in 1..=self.nodes.len() as u64 {
            self.partition(node, other);
        }
    }

    /// Cuts both links between two nodes.
    pub fn partition(&mut self, a: u64, b: u64) {
        self.cut(a, b);
        self.cut(b, a);
    }

    /// Cuts the link from one node to another.
    pub fn cut(&mut self, from: u64, to: u64) {
        if from != to {
            self.network.cut(NodeId(from), NodeId(to));
        }
    }

    /// Restores all links.
    pub fn heal(&mut self) {
        self.network.heal();
    }

    /// The leader of the newest term, if any.
    pub fn leader(&self) -> Option<u64> {
        let replicas = self.nodes.iter().filter_map(|node| node.replica.as_ref());
        let leaders = replicas.filter(|replica| replica.is_leader());
        Some(leaders.max_by_key(|replica| replica.term())?.me().node.0)
    }

    /// Runs until `node` is the leader, transferring leadership to it if necessary. Panics if that takes too long.
    pub fn elect(&mut self, node: u64) {
        for _ in 0..60 {
            if self.replica(node).is_leader() && self.leader() == Some(node) {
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
