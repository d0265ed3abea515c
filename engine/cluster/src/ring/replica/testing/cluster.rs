//! The replicas of one range with simulated disks and a simulated network, checked at every step.
//!
//! Nothing runs in the background: the test's calls alone determine the order of events.

use std::collections::BTreeMap;

use super::checker::{Checker, ShadowLog};
use super::disk::{Disk, FsyncPolicy};
use super::machine::WriteId;
use super::network::Network;
use crate::ring::effect::{Effect, Input, Now, Outcome, Record};
use crate::ring::ids::{Index, LogId, NodeId, RequestId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::message::{Body, Message};
use crate::ring::meta::ReadMode;
use crate::ring::quorum::Quorum;
use crate::ring::replica::{InvariantChecks, Mutation, Options, Replica, Violations};
use crate::ring::trace::Event;

/// A simulated server and its replica, if it has one.
pub(in crate::ring::replica) struct Node {
    pub(super) id: NodeId,
    /// `None` while the process is down, or if the node has no replica.
    pub(super) replica: Option<Replica>,
    pub(super) disk: Option<Disk>,
    pub(super) shadow: ShadowLog,
    pub(super) is_up: bool,
    /// Whether the disk is stalled, and performs no I/O.
    pub(super) is_stalled: bool,
    /// The offset of the node's wall clock.
    pub(super) skew_ms: i64,
    /// The newest destroyed incarnation. Neither it nor an earlier one is ever created again.
    tombstone: Option<LogId>,
    boots: u64,
}

/// The kind of a pending client request, with the data needed to check its outcome.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequestKind {
    Write(WriteId),
    /// The lowest index that the read must observe, and whether it is strong.
    Read(Index, bool),
    Other,
}

/// A deterministic test cluster for one range.
pub(in crate::ring::replica) struct Cluster {
    pub(super) options: Options,
    policy: FsyncPolicy,
    pub(super) now_ms: u64,
    pub(super) nodes: Vec<Node>,
    pub(super) network: Network,
    pub(super) checker: Checker,
    pub(super) pending: BTreeMap<RequestId, (NodeId, RequestKind)>,
    pub(super) outcomes: BTreeMap<RequestId, Outcome>,
    pub(super) last_request: RequestId,
    pub(super) events: Vec<(NodeId, Event)>,
    pub(super) is_tracing: bool,
    /// Whether disks serve optional log reads too, and not only those required after a snapshot.
    pub(super) retains_log: bool,
    /// Whether replicas use the messages of semantics version 4 (release 0.2.0).
    pub(super) supports_semantics_v4: bool,
    pub read_mode: ReadMode,
    /// Violations that the replicas' own invariant checks have reported since the last step.
    invariant_violations: Violations,
    effects: Vec<Effect>,
    seed: u64,
}

/// The id of the range under test.
pub(super) const RANGE: u32 = 7;
const EPOCH_MS: u64 = 1_700_000_000_000;

impl Cluster {
    /// Creates nodes 1 to `node_count`. The first N bootstrap a range with the quorums `nwr`, that is (N, W, R).
    pub fn new(
        nwr: (u8, u8, u8),
        node_count: u64,
        mutation: Option<Mutation>,
        policy: FsyncPolicy,
    ) -> Self {
        let options = Options {
            mutation,
            trace: true,
            ..Options::default()
        };
        Self::with_options(nwr, node_count, options, policy, 1)
    }

    pub fn with_options(
        nwr: (u8, u8, u8),
        node_count: u64,
        mut options: Options,
        policy: FsyncPolicy,
        seed: u64,
    ) -> Self {
        let quorum = Quorum::new(nwr.0, nwr.1, nwr.2).unwrap();
        let voters: Vec<_> = (1..=u64::from(nwr.0)).map(NodeId).collect();
        let initial = Configuration::initial(&voters, quorum);
        let invariant_violations = Violations::default();
        // Not every test inspects the violations, so without a mutation they cause a panic.
        if options.mutation.is_some() {
            options.checks = InvariantChecks::Report(invariant_violations.clone());
        }
        let mut cluster = Self {
            options,
            policy,
            now_ms: 1_000,
            nodes: Vec::new(),
            network: Network::default(),
            checker: Checker::new(quorum),
            pending: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            last_request: 0,
            events: Vec::new(),
            is_tracing: false,
            read_mode: ReadMode::Quorum,
            retains_log: false,
            supports_semantics_v4: false,
            invariant_violations,
            effects: Vec::new(),
            seed,
        };
        for id in (1..=node_count).map(NodeId) {
            cluster.nodes.push(Node {
                id,
                replica: None,
                disk: None,
                shadow: ShadowLog::default(),
                is_up: true,
                is_stalled: false,
                skew_ms: 0,
                tombstone: None,
                boots: 0,
            });
            if let Some(me) = initial.member(id) {
                let seed = cluster.next_seed(id);
                let replica =
                    Replica::bootstrap(RANGE, me, initial.clone(), cluster.options.clone(), seed);
                cluster.add_replica(me, initial.clone(), replica);
            }
        }
        cluster
    }

    fn next_seed(&mut self, node: NodeId) -> u64 {
        let boots = &mut self.nodes[node.0 as usize - 1].boots;
        *boots += 1;
        self.seed
            .wrapping_mul(1_000_003)
            .wrapping_add(node.0 * 65_537 + *boots)
    }

    fn add_replica(&mut self, me: Member, configuration: Configuration, replica: Replica) {
        let merges_snapshots = self.options.mutation == Some(Mutation::MergeSnapshot);
        let policy = self.policy;
        let node = self.node_mut(me.node);
        node.disk = Some(Disk::new(me, configuration, policy, merges_snapshots));
        node.shadow = ShadowLog::default();
        node.replica = Some(replica);
    }

    pub(super) fn node(&self, node: NodeId) -> &Node {
        &self.nodes[node.0 as usize - 1]
    }

    pub(super) fn node_mut(&mut self, node: NodeId) -> &mut Node {
        &mut self.nodes[node.0 as usize - 1]
    }

    /// Returns a node's replica. Panics unless it is running.
    pub fn replica(&self, node: u64) -> &Replica {
        self.nodes[node as usize - 1].replica.as_ref().unwrap()
    }

    pub fn disk(&self, node: u64) -> &Disk {
        self.nodes[node as usize - 1].disk.as_ref().unwrap()
    }

    pub fn violations(&self) -> &[String] {
        self.checker.violations()
    }

    fn now_of(&self, node: NodeId) -> Now {
        let skew_ms = self.node(node).skew_ms;
        Now {
            monotonic_ms: self.now_ms + node.0 * 1_000_000,
            wall_ms: (EPOCH_MS + self.now_ms).saturating_add_signed(skew_ms),
        }
    }

    /// Steps a replica, if it is up.
    pub(super) fn step(&mut self, id: NodeId, input: Input) {
        self.checker.step += 1;
        let now = self.now_of(id);
        let mut effects = std::mem::take(&mut self.effects);
        let (supports_semantics_v4, read_mode) = (self.supports_semantics_v4, self.read_mode);
        let Some(replica) = &mut self.node_mut(id).replica else {
            return;
        };
        replica.set_supports_semantics_v4(supports_semantics_v4);
        replica.set_read_mode(read_mode);
        replica.step(now, input, &mut effects);
        replica.flush(now, &mut effects);
        for effect in effects.drain(..) {
            self.handle_effect(id, effect);
        }
        self.effects = effects;
        self.check_node(id);
        // Invariant violations repeat at every step, and would crowd out the others.
        let is_invariant = |violation: &String| violation.starts_with("invariant");
        if let Some(first) = self.invariant_violations.take().first()
            && !self.violations().iter().any(is_invariant)
        {
            self.checker.add_violation("invariant", first);
        }
    }

    fn check_node(&mut self, id: NodeId) {
        let node = &mut self.nodes[id.0 as usize - 1];
        let (Some(replica), Some(disk)) = (&node.replica, &mut node.disk) else {
            return;
        };
        let leader_term = replica.is_leader().then(|| replica.term());
        let (commit, term) = (replica.commit(), replica.term());
        self.checker
            .on_step(disk.me(), &mut node.shadow, leader_term, commit, term);
        for violation in disk.take_violations() {
            self.checker
                .add_violation("disk", format!("{id}: {violation}"));
        }
    }

    fn handle_effect(&mut self, id: NodeId, effect: Effect) {
        let node = &mut self.nodes[id.0 as usize - 1];
        let Some(disk) = &mut node.disk else {
            return;
        };
        match effect {
            Effect::Send(message) => self.send(message),
            Effect::Reply { request, outcome } => self.reply(id, request, outcome),
            Effect::Append {
                append,
                records,
                synced,
            } => {
                for record in &records {
                    match record {
                        Record::Entry(entry) => self.checker.on_append(id, &mut node.shadow, entry),
                        Record::HardState(state) => {
                            self.checker.on_hard_state(id, &mut node.shadow, *state)
                        }
                        Record::Truncate(from) => node.shadow.truncate(*from),
                    }
                }
                disk.append(append, records, synced);
            }
            Effect::Apply(entries) => disk.apply(entries),
            Effect::Digest { at, .. } => disk.digest(at),
            Effect::ReadLog(request) => disk.read_log(request, self.retains_log),
            Effect::Appended { .. } => {}
            Effect::DiscardSnapshotParts => disk.discard_parts(),
            Effect::SnapshotOpen { id } => disk.snapshot_open(id),
            Effect::SnapshotRead { id, number } => disk.snapshot_read(id, number),
            Effect::SnapshotClose { id } => disk.snapshot_close(id),
            Effect::StoreSnapshotPart {
                id,
                number,
                bytes,
                last,
            } => disk.store_part(id, number, bytes, last),
            Effect::SnapshotInstall { head, state } => {
                self.checker.on_hard_state(id, &mut node.shadow, state);
                node.shadow.begin_install(head.at, state);
                disk.install(head, state);
            }
            Effect::SaveLostWrites {
                entries,
                last_common,
            } => {
                self.checker.on_lost(&entries);
                disk.save_lost_writes(entries, last_common);
            }
            Effect::Destroy => self.destroy(id),
            Effect::Trace(event) => self.on_event(id, event),
        }
    }

    fn send(&mut self, message: Message) {
        let disk = self.nodes[message.from.node.0 as usize - 1].disk.as_ref();
        let (from, term) = (message.from, message.term);
        match &message.body {
            Body::VoteResponse {
                is_pre_vote: false,
                granted: true,
                ..
            } => {
                let is_synced = disk.is_some_and(|disk| disk.has_voted(term, message.to.node));
                self.checker.on_vote(from, term, message.to.node, is_synced);
            }
            Body::Report(report) => {
                let is_stored = disk.is_some_and(|disk| disk.is_durable(report.stored));
                self.checker.on_report(from, report.stored, is_stored);
            }
            _ => {}
        }
        self.network.send(message);
    }

    fn reply(&mut self, id: NodeId, request: RequestId, outcome: Outcome) {
        let Some((_, kind)) = self.pending.remove(&request) else {
            let detail = format!("request {request} at {id}");
            return self.checker.add_violation("answered twice", detail);
        };
        match (kind, &outcome) {
            (RequestKind::Write(write), Outcome::Done { reply, at }) => {
                self.checker.on_acknowledge(write, reply, *at)
            }
            (RequestKind::Write(write), Outcome::NotLeader(_) | Outcome::Rejected(_)) => {
                self.checker.on_reject(write)
            }
            (RequestKind::Read(min_index, is_strong), &Outcome::Read { index, .. }) => {
                if let Some(disk) = &self.nodes[id.0 as usize - 1].disk {
                    let state = disk.state();
                    self.checker.on_read(id, min_index, index, state, is_strong);
                }
            }
            _ => {}
        }
        self.outcomes.insert(request, outcome);
    }

    fn destroy(&mut self, id: NodeId) {
        let node = self.node_mut(id);
        let Some(disk) = node.disk.take() else {
            return;
        };
        node.tombstone = node.tombstone.max(Some(disk.me().incarnation));
        node.replica = None;
        let shadow = std::mem::take(&mut node.shadow);
        self.checker.on_destroy(disk.me(), &shadow);
        self.forget_requests(id);
    }

    fn on_event(&mut self, id: NodeId, event: Event) {
        if let Event::Elected {
            term,
            by_lossy_votes: true,
            ..
        } = event
        {
            let shadow = &self.nodes[id.0 as usize - 1].shadow;
            self.checker.on_lossy_election(term, shadow);
        }
        if self.is_tracing {
            self.events.push((id, event));
        }
    }

    fn forget_requests(&mut self, id: NodeId) {
        self.pending.retain(|_, (node, _)| *node != id);
    }

    /// Delivers a message. A node without a replica creates one if the message is a leader's append or snapshot part.
    pub(super) fn receive(&mut self, message: Message) {
        let (options, to) = (self.options.clone(), message.to);
        let node = self.node_mut(to.node);
        if !node.is_up {
            return;
        }
        let was_destroyed = node.tombstone >= Some(to.incarnation);
        if node.disk.is_none() && was_destroyed {
            if let Some(response) = message.response_if_destroyed() {
                self.send(response);
            }
            return;
        }
        if node.disk.is_none() && message.body.is_from_leader() {
            let seed = self.next_seed(to.node);
            let replica = Replica::empty(RANGE, to, options, seed);
            self.add_replica(to, Configuration::unknown(), replica);
        }
        self.step(to.node, Input::Message(message));
    }

    /// Simulates a process crash or a power loss. Up to `extra` log items survive beyond the guaranteed ones.
    pub(super) fn stop(&mut self, id: NodeId, is_power_loss: bool, extra: usize) {
        let node = self.node_mut(id);
        if !node.is_up {
            return;
        }
        node.is_up = false;
        node.replica = None;
        if let Some(disk) = &mut node.disk {
            if is_power_loss {
                disk.lose_power(extra);
            } else {
                disk.kill(extra);
            }
        }
        self.forget_requests(id);
    }

    pub(super) fn start(&mut self, id: NodeId) {
        let seed = self.next_seed(id);
        let options = self.options.clone();
        let node = self.node_mut(id);
        if node.is_up {
            return;
        }
        node.is_up = true;
        node.is_stalled = false;
        let Some(disk) = &node.disk else {
            return;
        };
        let recovered = disk.recover(RANGE);
        node.shadow = ShadowLog::recovered(&recovered);
        node.replica = Some(Replica::restore(recovered, options, seed));
    }

    /// Runs one job on a node's disk. Returns whether the disk had work to do.
    pub(super) fn run_disk_job(&mut self, id: NodeId, job: DiskJob) -> bool {
        let node = &mut self.nodes[id.0 as usize - 1];
        let (Some(disk), Some(replica)) = (&mut node.disk, &node.replica) else {
            return false;
        };
        let term = replica.term();
        if node.is_stalled || (disk.is_idle() && !matches!(job, DiskJob::Flush(_))) {
            return false;
        }
        let checker = &mut self.checker;
        let inputs: Vec<Input> = match job {
            DiskJob::Write => disk.write().into_iter().collect(),
            DiskJob::Sync => disk.sync(),
            DiskJob::Respond => disk.next_response().into_iter().collect(),
            DiskJob::Flush(keep) => disk.flush(keep),
            DiskJob::Apply => {
                let applied = disk.run_task(|entry, state, reply| {
                    checker.on_apply(id, entry, state, reply, term)
                });
                applied.into_iter().collect()
            }
        };
        let is_install = |input: &Input| matches!(input, Input::SnapshotInstalled { .. });
        if inputs.iter().any(is_install) {
            checker.on_install(id, disk.state());
            node.shadow.finish_install();
        }
        for input in inputs {
            self.step(id, input);
        }
        true
    }
}

/// A unit of work for a simulated disk.
#[derive(Clone, Copy, Debug)]
pub(super) enum DiskJob {
    Write,
    Sync,
    Apply,
    Respond,
    Flush(u64),
}
