//! The replica multiplexer: steps all replicas of one shard together.
//!
//! The multiplexer routes inputs to its replicas, batches their messages into one packet per peer, creates replicas at a
//! leader's request, and forwards client requests to leaders. Like a replica it does no I/O: the driver executes its
//! effects.

mod confirmations;
mod deadline;
mod forward;
mod interface;
mod orphans;
mod ownership;
mod pacer;
mod packet;
mod pauses;
mod receipts;
mod reconcile;
mod serve;
mod throttle;

use super::effect::{Effect, Input, Now, Outcome};
use super::ids::{LogId, NodeId, RangeId};
use super::message::Message;
use super::replica::{Options, RecoveredReplica, Replica};
use crate::ring::HAS_PEERS;
use trilith_store::random::Random;
use trilith_store::sorted::{SortedMap, sort_unstable};

use confirmations::Confirmations;
use forward::{OutboundRequest, OutboundRequests};
use pacer::MovePacer;
use packet::PacketQueue;
use reconcile::{INTERNAL_REQUEST_BIT, Reconciler};
use serve::InboundRequests;
use throttle::Throttle;

pub use deadline::{Deadline, PeerClock};
pub use interface::{CallOptions, MuxEffect, MuxInput, PeerView};
pub use packet::{
    ForwardedRead, ForwardedRequest, LeadershipClaim, OldestWaiter, Packet, PageRequest,
    PeerMessage, RequestKind, RequestStatus, StatusQuery,
};
pub(crate) use pauses::{MAX_TICK_GAP_MS, PauseDetector};
pub use reconcile::MoveProgress;
pub use serve::{Call, CallOrigin};

/// Process-wide state that applies to all replicas, including those created later.
#[derive(Debug, Default)]
struct ProcessState {
    /// Identifies the process, and so its monotonic clock.
    token: u64,
    /// The store currently rejects writes.
    is_read_only: bool,
    is_stalled: bool,
    is_rolled_back: bool,
}

/// Multiplexes the replicas of one shard, without I/O.
pub struct ReplicaMux {
    id: NodeId,
    options: Options,
    rng: Random,
    replicas: SortedMap<RangeId, Replica>,
    /// The owned ranges, each with the inputs that are deferred until the driver returns the ownership.
    raft_bypassed: SortedMap<RangeId, Vec<Input>>,
    /// The last destroyed incarnation of each range's replica. Incarnations up to it must never be recreated.
    destroyed: SortedMap<RangeId, LogId>,
    outbound: OutboundRequests,
    pauses: PauseDetector,
    inbound: InboundRequests,
    confirmations: Confirmations,
    outbox: PacketQueue,
    reconciler: Reconciler,
    throttle: Throttle,
    pacer: MovePacer,
    peers: PeerView,
    /// This shard's index, and the number of shards.
    shard: (u64, u64),
    process: ProcessState,
    /// The ranges that may have output to flush.
    dirty: Vec<RangeId>,
    /// Whether the set of locally led ranges has changed since the last `take_leader_change`.
    leader_changed: bool,
    effects: Vec<Effect>,
}

impl ReplicaMux {
    /// Creates a multiplexer without replicas. `seed` seeds its random number generator.
    pub fn new(id: NodeId, options: Options, seed: u64) -> Self {
        let mut rng = Random::new(seed);
        Self {
            id,
            options,
            outbound: OutboundRequests::new(rng.next()),
            pauses: PauseDetector::default(),
            inbound: InboundRequests::default(),
            confirmations: Confirmations::default(),
            rng,
            replicas: SortedMap::new(),
            raft_bypassed: SortedMap::new(),
            destroyed: SortedMap::new(),
            outbox: PacketQueue::default(),
            reconciler: Reconciler::default(),
            throttle: Throttle::default(),
            pacer: MovePacer::default(),
            peers: PeerView::default(),
            shard: (0, 1),
            process: ProcessState::default(),
            dirty: Vec::new(),
            leader_changed: false,
            effects: Vec::new(),
        }
    }

    /// Sets this multiplexer's `index` among the node's `count` separately driven shards. Shard 0 performs node-wide tasks.
    /// Forwarded requests get ids that are congruent to `index` modulo `count`.
    pub fn set_shard(&mut self, index: u64, count: u64) {
        self.shard = (index, count.max(1));
        self.outbound.set_shard(index, count.max(1));
    }

    /// Sets the random id of this process, by which the deadlines of forwarded requests refer to its monotonic clock.
    pub fn set_process_token(&mut self, token: u64) {
        self.process.token = token;
    }

    /// Updates the driver's view of the other nodes.
    pub fn set_peers(&mut self, peers: PeerView) {
        for replica in self.replicas.values_mut() {
            replica.set_timeout_extension(peers.timeout_extension_ms, &peers.leader_extension_ms);
            replica.set_eligibility(&peers.eligibility);
        }
        self.peers = peers;
    }

    /// Adds a replica that was recovered from the store.
    pub fn restore(&mut self, recovered: RecoveredReplica) {
        let seed = self.rng.next();
        let range = recovered.range;
        let replica = Replica::restore(recovered, self.options.clone(), seed);
        self.replicas.insert(range, replica);
    }

    /// Records that the store has snapshot parts for a range from before a restart.
    pub fn mark_partial_snapshot(&mut self, range: RangeId) {
        if let Some(replica) = self.replicas.get_mut(&range) {
            replica.mark_partial_snapshot();
        }
    }

    /// Records a destroyed replica, so that its incarnation is never recreated.
    pub fn record_destroyed(&mut self, range: RangeId, incarnation: LogId) {
        let last = self.destroyed.entry(range).or_default();
        *last = incarnation.max(*last);
    }

    /// Processes one input. Its effects are emitted by the next [`flush`](Self::flush), so that many inputs share an append
    /// and a packet.
    pub fn step(&mut self, now: Now, input: MuxInput, out: &mut Vec<MuxEffect>) {
        match input {
            MuxInput::Tick => self.tick(now, out),
            MuxInput::Packet(_) | MuxInput::CallFinished { .. } if !HAS_PEERS => {}
            MuxInput::Packet(packet) => self.handle_packet(now, packet, out),
            MuxInput::Range(range, input) => self.step_range(now, range, input, out),
            MuxInput::ReadOnly(is_read_only) => {
                self.process.is_read_only = is_read_only;
                self.step_all(now, &Input::ReadOnly(is_read_only), out);
            }
            MuxInput::Stalled(is_stalled) => {
                self.process.is_stalled = is_stalled;
                (self.replicas.values_mut()).for_each(|replica| replica.set_stalled(is_stalled));
            }
            MuxInput::RolledBack => {
                self.process.is_rolled_back = true;
                self.step_all(now, &Input::RolledBack, out);
            }
            MuxInput::Stopping => self.replicas.values_mut().for_each(Replica::set_stopping),
            MuxInput::Write {
                request,
                range,
                payloads,
                min_replicas,
                has_piggybacked_reads,
                deadline_ms,
            } => {
                let (kind, key) = (RequestKind::Write, (request, range));
                let mut pending =
                    OutboundRequest::new(now, kind, key, payloads, min_replicas, deadline_ms);
                pending.has_piggybacked_reads = has_piggybacked_reads;
                self.submit(now, pending, out)
            }
            MuxInput::Call {
                request,
                range,
                payload,
                options,
            } => self.submit(
                now,
                OutboundRequest::call(now, (request, range), payload, options),
                out,
            ),
            MuxInput::CallFinished { request, outcome } => self.respond(request, outcome, out),
            MuxInput::Read {
                request,
                range,
                level,
            } => self.read(now, request, range, level, out),
        }
    }

    /// Emits the effects that have accumulated since the last flush.
    pub fn flush(&mut self, now: Now, out: &mut Vec<MuxEffect>) {
        sort_unstable(&mut self.dirty, Ord::cmp);
        self.dirty.dedup();
        self.fill_throttle(now);
        let mut dirty = std::mem::take(&mut self.dirty);
        for range in dirty.drain(..) {
            let mut effects = std::mem::take(&mut self.effects);
            if let Some(replica) = self.replicas.get_mut(&range) {
                let was_leader = replica.is_leader();
                let map = self.reconciler.map.as_ref();
                let is_throttled =
                    !map.is_some_and(|map| reconcile::has_permanent_learners(map, replica));
                let budget = is_throttled.then(|| self.throttle.entry_budget());
                replica.set_learner_budget(budget.unwrap_or(usize::MAX));
                replica.flush(now, &mut effects);
                let sent = replica.take_learner_bytes();
                self.throttle.charge(if is_throttled { sent } else { 0 });
                self.leader_changed |= replica.is_leader() != was_leader;
            }
            self.route_effects(range, effects, out);
        }
        self.dirty = dirty;
        if !HAS_PEERS {
            return;
        }
        self.dispatch_snapshot_reads(out);
        self.send_confirmation_queries(now);
        let packets = self.outbox.take(self.id, self.map_version());
        out.extend(packets.map(MuxEffect::Packet));
    }

    fn tick(&mut self, now: Now, out: &mut Vec<MuxEffect>) {
        if let pause_ms @ 1.. = self.pauses.tick(now.monotonic_ms) {
            for replica in self.replicas.values_mut() {
                replica.postpone_undecided(pause_ms);
            }
        }
        self.step_all(now, &Input::Tick, out);
        if !HAS_PEERS {
            return self.reconcile(now, out);
        }
        self.tick_outbound(now, out);
        self.inbound.expire(now);
        self.expire_confirmations(now, out);
        self.update_pacer(now);
        self.reconcile(now, out);
        self.probe_for_orphans(now);
    }

    fn update_pacer(&mut self, now: Now) {
        let now_ms = now.monotonic_ms;
        let write_times = self.replicas().filter_map(Replica::oldest_pending_write_ms);
        let wait_ms = write_times.min().map(|ms| now_ms.saturating_sub(ms));
        let is_moving = self.replicas().any(Replica::has_learners);
        let max_concurrent = self.map().map_or(0, |map| map.rebalancing.max_concurrent);
        let limits = (u64::from(max_concurrent), self.shard.1);
        self.pacer.record_sample(now_ms, wait_ms, is_moving, limits);
    }

    fn step_all(&mut self, now: Now, input: &Input, out: &mut Vec<MuxEffect>) {
        let ranges: Vec<RangeId> = self.replicas.keys().copied().collect();
        for range in ranges {
            self.step_range(now, range, input.clone(), out);
        }
    }

    fn step_range(&mut self, now: Now, range: RangeId, input: Input, out: &mut Vec<MuxEffect>) {
        let Some(input) = self.defer_if_raft_bypassed(range, input, out) else {
            return;
        };
        if let Input::Applied { upto, replies } = &input {
            self.complete_from_receipts(range, upto.index, replies, out);
        }
        if let Input::SnapshotRead { bytes, .. } = &input {
            self.throttle.charge(bytes.len());
        }
        let mut effects = std::mem::take(&mut self.effects);
        let supports_semantics_v4 = self.supports_semantics_v4();
        let read_mode = self.map().map(|map| map.reads).unwrap_or_default();
        if let Some(replica) = self.replicas.get_mut(&range) {
            let was_leader = replica.is_leader();
            replica.set_supports_semantics_v4(supports_semantics_v4);
            replica.set_read_mode(read_mode);
            replica.step(now, input, &mut effects);
            self.leader_changed |= replica.is_leader() != was_leader;
            self.dirty.push(range);
        } else if let Some(request) = super::replica::request_id_of(&input) {
            // The replica was removed after the driver had selected it. Without a reply, the request would time out.
            let outcome = Outcome::NotLeader(self.redirect_hint(range));
            effects.push(Effect::Reply { request, outcome });
        }
        self.route_effects(range, effects, out);
    }

    /// Queues messages, replies to requests, and passes the remaining effects to the driver.
    fn route_effects(
        &mut self,
        range: RangeId,
        mut effects: Vec<Effect>,
        out: &mut Vec<MuxEffect>,
    ) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Send(_) if !HAS_PEERS => {}
                Effect::Send(message) => self.outbox.add_replica_message(message),
                // Internal requests need no reply: the next reconciliation sees their result.
                Effect::Reply { request, .. } if request & INTERNAL_REQUEST_BIT != 0 => {}
                Effect::Reply { request, outcome } => self.respond(request, outcome, out),
                Effect::Appended { request, first } => out.push(MuxEffect::Appended {
                    request,
                    range,
                    first,
                }),
                Effect::Apply(entries) => {
                    self.scan_receipts(range, &entries, out);
                    out.push(MuxEffect::Range(range, Effect::Apply(entries)));
                }
                Effect::Destroy => {
                    if let Some(replica) = self.replicas.remove(&range) {
                        self.leader_changed |= replica.is_leader();
                        self.record_destroyed(range, replica.me().incarnation);
                    }
                    out.push(MuxEffect::Range(range, Effect::Destroy));
                }
                Effect::SnapshotRead { id, number } => self.throttle.queue(range, id, number),
                Effect::SnapshotClose { id } => {
                    self.throttle.cancel_snapshot(id);
                    out.push(MuxEffect::Range(range, Effect::SnapshotClose { id }));
                }
                effect => out.push(MuxEffect::Range(range, effect)),
            }
        }
        self.effects = effects;
    }

    fn handle_packet(&mut self, now: Now, packet: Packet, out: &mut Vec<MuxEffect>) {
        if packet.to != self.id {
            return;
        }
        self.send_map_if_newer(packet.from, packet.map_version);
        for message in packet.messages {
            match message {
                PeerMessage::Replica(message) => self.handle_message(now, message, out),
                PeerMessage::Request(_)
                | PeerMessage::RequestInTerm { .. }
                | PeerMessage::RequestWithDeadline { .. } => {
                    self.handle_forwarded(now, packet.from, message, out)
                }
                PeerMessage::ExtendDeadline {
                    request, deadline, ..
                } => self.handle_extend_deadline(packet.from, request, deadline),
                PeerMessage::StatusQuery(inquiry) => {
                    self.handle_status_query(now, packet.from, inquiry)
                }
                PeerMessage::Status { request, status } => self.handle_status(now, request, status),
                PeerMessage::Map(map) => self.update_map(*map),
                PeerMessage::MapGossip => self.handle_gossip(packet.from, packet.map_version),
                PeerMessage::Probe(range, member) => self.handle_probe(now, range, member, out),
                PeerMessage::Response { request, outcome } => {
                    self.handle_response(now, request, outcome, out);
                }
                PeerMessage::LeaderConfirmed { request, refused } => {
                    self.handle_confirmation(now, (packet.from, request), &refused, out);
                }
                // Handled by the driver.
                PeerMessage::LedRanges(_)
                | PeerMessage::ConfirmLeader { .. }
                | PeerMessage::Health(_)
                | PeerMessage::Quota(_)
                | PeerMessage::LargeTransfer(_)
                | PeerMessage::KeyLock { .. }
                | PeerMessage::PagedReadRequest(_)
                | PeerMessage::Pages(_)
                | PeerMessage::Watches { .. }
                | PeerMessage::HostRequest { .. }
                | PeerMessage::Waiters(_)
                | PeerMessage::ReadRequest(_)
                | PeerMessage::ReadResponse { .. } => {}
            }
        }
    }

    fn handle_message(&mut self, now: Now, message: Message, out: &mut Vec<MuxEffect>) {
        if !self.replicas.contains_key(&message.range) {
            self.maybe_create_replica(now, &message, out);
        }
        self.step_range(now, message.range, Input::Message(message), out);
    }

    /// Creates a missing replica if a leader's message is addressed to it.
    fn maybe_create_replica(&mut self, now: Now, message: &Message, out: &mut Vec<MuxEffect>) {
        let (range, me) = (message.range, message.to);
        let destroyed = self.destroyed.get(&range);
        let was_destroyed = destroyed.is_some_and(|&last| me.incarnation <= last);
        if was_destroyed
            && me.node == self.id
            && let Some(response) = message.response_if_destroyed()
        {
            self.outbox.add_replica_message(response);
        }
        // A bootstrap member is never created here: its replica either exists from the start or is permanently lost.
        if self.process.is_read_only
            || !message.body.is_from_leader()
            || was_destroyed
            || me.incarnation == LogId::default()
            || me.node != self.id
        {
            return;
        }
        let seed = self.rng.next();
        let mut replica = Replica::empty(range, me, self.options.clone(), seed);
        replica.set_stalled(self.process.is_stalled);
        self.replicas.insert(range, replica);
        out.push(MuxEffect::CreateReplica { range, me });
        if self.process.is_rolled_back {
            // The data directory was rolled back, so this replica may have existed before, and lost its entries and vote.
            self.step_range(now, range, Input::RolledBack, out);
        }
    }

    // Queries for drivers, clients and observers.

    /// Whether the set of locally led ranges has changed since the last call.
    pub fn take_leader_change(&mut self) -> bool {
        std::mem::take(&mut self.leader_changed)
    }

    /// The id of the local node.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The local replica of a range, if any.
    pub fn replica(&self, range: RangeId) -> Option<&Replica> {
        self.replicas.get(&range)
    }

    /// Reads the clock of a range with a local replica: see [`Replica::read_clock`].
    pub fn read_clock(&mut self, range: RangeId, now: Now) -> Option<u64> {
        Some(self.replicas.get_mut(&range)?.read_clock(now))
    }

    /// The local replicas, in order of range id.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.values()
    }
}
