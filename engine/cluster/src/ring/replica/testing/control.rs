//! The methods with which a test controls a cluster.

use super::cluster::{Cluster, DiskJob, RequestKind};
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
    pub(in crate::ring::replica) fn tick(&mut self, node: u64, ms: u64) {
        self.now_ms += ms;
        self.step(NodeId(node), Input::Tick);
    }

    /// Advances the time, and ticks every node. Delivers no messages and runs no disk jobs.
    pub(in crate::ring::replica) fn tick_all(&mut self, ms: u64) {
        self.now_ms += ms;
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            self.step(id, Input::Tick);
        }
    }

    /// Runs disk jobs and delivers messages until none are left. Stalled disks and cut links are skipped.
    pub(in crate::ring::replica) fn quiesce(&mut self) {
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
    pub(in crate::ring::replica) fn drain_disks(&mut self) -> bool {
        let mut busy = false;
        for id in (1..=self.nodes.len() as u64).map(NodeId) {
            busy |= self.drain_disk_by_id(id);
        }
        busy
    }

    fn drain_disk_by_id(&mut self, id: NodeId) -> bool {
        let mut busy = false;
        for _ in 0..1000 {
            let node = self.node_mut(id);
            let is_idle = node.disk.as_ref().is_none_or(super::disk::Disk::is_idle);
            if is_idle || node.is_stalled || node.replica.is_none() {
                break;
            }
            busy = true;
            for job in [
                DiskJob::Write,
                DiskJob::Sync,
                DiskJob::Apply,
                DiskJob::Respond,
            ] {
                self.run_disk_job(id, job);
            }
        }
        busy
    }

    /// Runs for `ms` without network or disk latency.
    pub(in crate::ring::replica) fn run(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        self.quiesce();
        while self.now_ms < end_ms {
            self.tick_all(TICK_MS);
            self.quiesce();
        }
    }

    /// Runs until `condition` holds, for at most `ms`. Returns whether it holds.
    pub(in crate::ring::replica) fn run_until(
        &mut self,
        ms: u64,
        condition: impl Fn(&Self) -> bool,
    ) -> bool {
        let end_ms = self.now_ms + ms;
        while !condition(self) && self.now_ms < end_ms {
            self.run(TICK_MS);
        }
        condition(self)
    }

    /// Delivers the matching messages in order, but none that they trigger. Returns their number.
    pub(in crate::ring::replica) fn deliver(&mut self, filter: impl Fn(&Message) -> bool) -> usize {
        let messages = self.network.copy_matching(&filter);
        self.network.drop_matching(&filter);
        let count = messages.len();
        for message in messages {
            self.receive(message);
        }
        count
    }

    /// Drops the matching messages, and returns their number.
    pub(in crate::ring::replica) fn drop_messages(
        &mut self,
        filter: impl Fn(&Message) -> bool,
    ) -> usize {
        self.network.drop_matching(filter)
    }

    /// Copies the matching in-flight messages, to be replayed later.
    pub(in crate::ring::replica) fn copy_messages(
        &mut self,
        filter: impl Fn(&Message) -> bool,
    ) -> Vec<Message> {
        self.network.copy_matching(filter)
    }

    /// Delivers messages that were copied earlier.
    pub(in crate::ring::replica) fn replay(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.receive(message);
        }
    }

    /// Stalls a node's disk, which performs no I/O until it is resumed.
    pub(in crate::ring::replica) fn stall_disk(&mut self, node: u64) {
        self.node_mut(NodeId(node)).is_stalled = true;
    }

    /// Limits the bytes of entries that a node may send to learners.
    pub(in crate::ring::replica) fn limit_learner_bytes(&mut self, node: u64, bytes: usize) {
        if let Some(replica) = &mut self.node_mut(NodeId(node)).replica {
            replica.set_learner_budget(bytes);
        }
    }

    /// The bytes of entries that a node has sent to learners since the last call.
    pub(in crate::ring::replica) fn take_learner_bytes(&mut self, node: u64) -> usize {
        let replica = &mut self.node_mut(NodeId(node)).replica;
        replica.as_mut().map_or(0, Replica::take_learner_bytes)
    }

    /// Stalls a node's disk, and notifies its replica that the store is read-only.
    pub(in crate::ring::replica) fn fill_disk(&mut self, node: u64) {
        self.stall_disk(node);
        self.step(NodeId(node), Input::ReadOnly(true));
    }

    /// Resumes a node's disk, and notifies its replica that the store is writable.
    pub(in crate::ring::replica) fn resume_disk(&mut self, node: u64) {
        self.node_mut(NodeId(node)).is_stalled = false;
        self.step(NodeId(node), Input::ReadOnly(false));
    }

    /// Runs a node's disk until it is idle.
    pub(in crate::ring::replica) fn drain_disk(&mut self, node: u64) {
        self.drain_disk_by_id(NodeId(node));
    }

    /// Writes and syncs a node's log, without applying any entries.
    pub(in crate::ring::replica) fn sync_without_apply(&mut self, node: u64) {
        for _ in 0..20 {
            for job in [DiskJob::Write, DiskJob::Sync, DiskJob::Respond] {
                self.run_disk_job(NodeId(node), job);
            }
        }
    }

    /// Runs one write, one sync and one response on a stalled disk, and stalls it again.
    pub(in crate::ring::replica) fn sync_stalled_disk(&mut self, node: u64) {
        self.node_mut(NodeId(node)).is_stalled = false;
        for job in [DiskJob::Write, DiskJob::Sync, DiskJob::Respond] {
            self.run_disk_job(NodeId(node), job);
        }
        self.node_mut(NodeId(node)).is_stalled = true;
    }

    /// Writes a node's log without syncing it, and applies the committed entries.
    pub(in crate::ring::replica) fn write_without_sync(&mut self, node: u64) {
        for _ in 0..20 {
            self.run_disk_job(NodeId(node), DiskJob::Write);
            self.run_disk_job(NodeId(node), DiskJob::Apply);
        }
    }

    /// Persists the applied state, and compacts the log except for the last `keep` applied entries.
    pub(in crate::ring::replica) fn flush(&mut self, node: u64, keep: u64) {
        self.run_disk_job(NodeId(node), DiskJob::Flush(keep));
    }

    /// Kills the process.
    pub(in crate::ring::replica) fn crash(&mut self, node: u64) {
        self.stop(NodeId(node), false, 0);
    }

    /// Cuts the machine's power.
    pub(in crate::ring::replica) fn lose_power(&mut self, node: u64) {
        self.stop(NodeId(node), true, 0);
    }

    pub(in crate::ring::replica) fn restart(&mut self, node: u64) {
        self.start(NodeId(node));
    }

    /// Sets the offset of a node's wall clock.
    pub(in crate::ring::replica) fn set_clock_skew(&mut self, node: u64, ms: i64) {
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

    /// Submits a client's write.
    pub(in crate::ring::replica) fn propose(&mut self, node: u64, command: Command) -> RequestId {
        self.propose_with_acks(node, command, 0)
    }

    /// Submits a write that at least `min_replicas` replicas must store.
    pub(in crate::ring::replica) fn propose_with_acks(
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
    pub(in crate::ring::replica) fn push(&mut self, node: u64) -> RequestId {
        self.propose(node, Command::Push(0))
    }

    /// Submits a client's read.
    pub(in crate::ring::replica) fn read(&mut self, node: u64, level: ReadLevel) -> RequestId {
        let is_strong = match level {
            ReadLevel::Configured => self.checker.reads_are_strong,
            ReadLevel::Strong { .. } => true,
            ReadLevel::Weak => false,
        };
        let min_read_index = self.checker.min_read_index();
        self.submit(
            node,
            RequestKind::Read {
                min_read_index,
                is_strong,
            },
            |request| Input::Read { request, level },
        )
    }

    /// Submits a change of membership or quorums.
    pub(in crate::ring::replica) fn change(
        &mut self,
        node: u64,
        change: ConfigChange,
    ) -> RequestId {
        self.submit(node, RequestKind::Other, |request| Input::Change {
            request,
            change,
        })
    }

    /// Starts a leadership transfer from `node`.
    pub(in crate::ring::replica) fn handover(&mut self, node: u64, to: Option<u64>) {
        self.step(NodeId(node), Input::Handover { to: to.map(NodeId) });
    }

    /// Forces a node's replica to become the range's only member, as an operator would.
    pub(in crate::ring::replica) fn recover(&mut self, node: u64) -> RequestId {
        self.submit(node, RequestKind::Other, |request| Input::Recover {
            request,
        })
    }

    /// Requests an entry that advances the log's time, as a read does that cannot determine whether a key has expired.
    pub(in crate::ring::replica) fn advance_log_time(&mut self, node: u64) -> RequestId {
        self.submit(node, RequestKind::Other, |request| Input::AdvanceClock {
            request,
        })
    }

    /// Starts a scrub, which compares the replicas' states.
    pub(in crate::ring::replica) fn scrub(&mut self, node: u64) {
        self.step(NodeId(node), Input::Scrub);
    }

    /// Notifies a node's replica that its storage has failed.
    pub(in crate::ring::replica) fn fail_storage(&mut self, node: u64) {
        self.step(NodeId(node), Input::Failed);
    }

    /// Silently corrupts a node's applied state, differently on each node.
    pub(in crate::ring::replica) fn corrupt_state(&mut self, node: u64) {
        if let Some(disk) = &mut self.node_mut(NodeId(node)).disk {
            disk.corrupt_state(node);
        }
    }

    /// Removes a node's replica from the cluster, for a test that manipulates it directly.
    pub(in crate::ring::replica) fn take_replica(&mut self, node: u64) -> Replica {
        self.node_mut(NodeId(node)).replica.take().unwrap()
    }

    /// Starts recording trace events.
    pub(in crate::ring::replica) fn start_tracing(&mut self) {
        self.is_tracing = true;
    }

    pub(in crate::ring::replica) fn has_replica(&self, node: u64) -> bool {
        self.nodes[node as usize - 1].disk.is_some()
    }

    /// The nodes that scrubs have so far reported as divergent.
    pub(in crate::ring::replica) fn mismatches(&self) -> Vec<u64> {
        let found = self.events.iter().filter_map(|(_, event)| match event {
            Event::Mismatch { node, .. } => Some(node.0),
            _ => None,
        });
        found.collect()
    }

    /// The number of scrubs so far in which no digest had a majority.
    pub(in crate::ring::replica) fn inconclusive_scrubs(&self) -> usize {
        let is_inconclusive = |(_, event): &&(_, Event)| matches!(event, Event::Undecided { .. });
        self.events.iter().filter(is_inconclusive).count()
    }

    pub(in crate::ring::replica) fn snapshots_started(&self) -> usize {
        let is_start = |(_, event): &&(_, Event)| matches!(event, Event::SnapshotStarted { .. });
        self.events.iter().filter(is_start).count()
    }

    /// The outcome of a client's request, once it has completed.
    pub(in crate::ring::replica) fn outcome(&self, request: RequestId) -> Option<&Outcome> {
        self.outcomes.get(&request)
    }

    /// Whether a write, read or configuration change has succeeded.
    pub(in crate::ring::replica) fn is_done(&self, request: RequestId) -> bool {
        matches!(
            self.outcome(request),
            Some(Outcome::Done { .. } | Outcome::Read { .. } | Outcome::Changed(_))
        )
    }

    /// Cuts all links of a node.
    pub(in crate::ring::replica) fn isolate(&mut self, node: u64) {
        for other in 1..=self.nodes.len() as u64 {
            self.partition(node, other);
        }
    }

    /// Cuts both links between two nodes.
    pub(in crate::ring::replica) fn partition(&mut self, a: u64, b: u64) {
        self.cut(a, b);
        self.cut(b, a);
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
        let replicas = self
            .nodes
            .iter()
            .filter_map(|node| Some((node.id, node.replica.as_ref()?)));
        let leaders = replicas.filter(|(_, replica)| replica.is_leader());
        leaders
            .max_by_key(|(_, replica)| replica.term())
            .map(|(id, _)| id.0)
    }

    /// Runs until `node` is the leader, transferring leadership to it if necessary.
    ///
    /// # Panics
    ///
    /// If the node is not elected in time.
    pub(in crate::ring::replica) fn elect(&mut self, node: u64) {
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
