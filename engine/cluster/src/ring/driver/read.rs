//! Reads of ranges that are not here: forwarded to a node that has a replica, which reads as for a client of its own.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::clients::Op;
use super::inner::Inner;
use super::requests::{Round, Waiter};
use super::view::Consistency;
use crate::ring::effect::{Input, Outcome, ReadLevel, Refusal};
use crate::ring::ids::{Index, LogId, NodeId, RangeId, RequestId};
use crate::ring::node::{ForwardedRead, NodeInput, Packet, Said};
use crate::ring::store::Seen;
use trilith_redis::command::{Command, Paging, Reply, command_in, command_payload};
use trilith_store::{Result, Runtime, Storage};

/// How long to wait for one node before another one is asked.
const READ_TIMEOUT_MS: u64 = 1_500;

/// The same for a command that may read all keys.
const UNBOUNDED_SCAN_MS: u64 = 30_000;

/// The most reads for other nodes in progress at a time.
const MAX_SERVED_READS: usize = 4096;

/// Once the replies to a packet take this much memory, its other reads are rejected, and their sender asks again.
const MAX_ANSWER_BYTES: u64 = 4 << 20;

/// The result of a read.
pub(super) enum Read {
    Answer(Reply),
    /// A key may have expired: the log's clock has to move forward first.
    Elapses,
    /// The replica that was read is being replaced, or a clock has just stepped back.
    Again,
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Other nodes that may be asked about a range, the likeliest first.
    fn holders_elsewhere(&self, range: RangeId) -> Vec<NodeId> {
        let view = self.view.load();
        let route = view.routes.get(range as usize).copied();
        let holders = view
            .map
            .iter()
            .flat_map(|map| map.wanted(range).0.into_owned());
        let mut nodes: Vec<NodeId> = Vec::new();
        for node in route.into_iter().chain(holders) {
            if node != self.id && !view.silent.contains(&node) && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes
    }

    /// The node to ask about a range after `tries` failed attempts.
    pub(super) fn next_holder(&self, range: RangeId, tries: usize) -> Option<NodeId> {
        let holders = self.holders_elsewhere(range);
        holders.get(tries % holders.len().max(1)).copied()
    }

    /// Forwards reads of one range to another node, a different one at each try of the first. They share a packet, so
    /// that they run in order.
    pub(super) fn read_elsewhere<'a>(
        &self,
        first: &Op<'_>,
        reads: impl Iterator<Item = &'a Op<'a>>,
        how: Consistency,
        round: &Arc<Round>,
    ) {
        let next = || self.next_holder(first.range, first.tries);
        let Some(to) = first.hint.filter(|&node| node != self.id).or_else(next) else {
            // The round is not awaited yet, so there is no task to wake.
            return reads.for_each(|_| drop(round.put(round.add(), Outcome::NotLeader(None))));
        };
        let kind = match how.streams && self.is_upgraded() {
            true => Said::AskedToPage,
            false => Said::AskedToRead,
        };
        let ask = |op: &Op<'_>| {
            kind(ForwardedRead {
                request: self.await_remote(round, round.add(), READ_TIMEOUT_MS),
                range: op.range,
                level: how.level(),
                payload: op.command.map(command_payload).unwrap_or_default(),
            })
        };
        self.tell_all(to, reads.map(ask).collect());
    }

    /// Whether a forwarded weak read saw an older state than the local replica has. It must then be repeated: a client
    /// that was told of a change here, by a wake-up or an invalidation, would miss it and never be told again.
    pub(super) fn is_outdated(&self, range: RangeId, read_at: LogId, how: Consistency) -> bool {
        // A void replica has another history. So may one with a full disk, which cannot find out; it reports no changes.
        let is_comparable = (self.shards[self.shard_of(range)].lock().node.range(range))
            .is_some_and(|replica| {
                !replica.state().void
                    && !replica.is_read_only()
                    && replica.may_be_stale(how.level())
            });
        // The store reports a change before the replica learns that it is applied.
        is_comparable
            && (self.store.ranges().status(range))
                .is_ok_and(|status| read_at.index < status.applied.index)
    }

    /// Has another node count or scan the keys that it serves.
    pub(super) async fn read_keys_at(
        &self,
        to: NodeId,
        command: &Command,
        level: ReadLevel,
    ) -> Outcome {
        let timeout_ms = match command.unwrapped().1 {
            Command::Keys(_) | Command::ScanRange(_) => UNBOUNDED_SCAN_MS,
            _ => READ_TIMEOUT_MS,
        };
        let round = Round::new(1);
        let asked = ForwardedRead {
            request: self.await_remote(&round, 0, timeout_ms),
            range: 0,
            level,
            payload: command_payload(command),
        };
        self.tell(to, Said::AskedToRead(asked));
        round.all().await.pop().unwrap_or(Outcome::NotLeader(None))
    }

    /// Numbers a request to another driver, whose outcome goes to `place` in `round`.
    pub(super) fn await_remote(
        &self,
        round: &Arc<Round>,
        place: usize,
        timeout_ms: u64,
    ) -> RequestId {
        self.remote.lock().add(Waiter {
            round: Arc::clone(round),
            place,
            until_ms: self.now_ms() + timeout_ms,
            at_last: Outcome::NotLeader(None),
        })
    }

    /// Sends one message to another node.
    pub(super) fn tell(&self, to: NodeId, said: Said) {
        self.tell_all(to, vec![said]);
    }

    /// Sends a message that needs semantics 4 to all other members, if they know it.
    pub(super) fn tell_members(&self, said: &Said) {
        let map = self.map().filter(|_| self.is_upgraded());
        let members = map.iter().flat_map(|map| map.members.keys());
        for &node in members.filter(|&&node| node != self.id) {
            self.tell(node, said.clone());
        }
    }

    fn tell_all(&self, to: NodeId, said: Vec<Said>) {
        // The lock is released first: sending a large message takes it again.
        let map_version = self.known.lock().version();
        self.send(Packet {
            from: self.id,
            to,
            map_version,
            said,
        });
    }

    pub(super) fn take_answered_read(
        self: &Arc<Self>,
        from: NodeId,
        request: RequestId,
        mut outcome: Outcome,
    ) {
        // Dropping the pages of a repeated answer would close those of the first.
        if let Outcome::Done { reply, .. } = &mut outcome
            && self.remote.lock().has(request)
        {
            self.import_pages(from, reply);
        }
        let waker = self.remote.lock().answer(request, outcome);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    pub(super) fn expire_remote(&self) {
        let mut wakers = Vec::new();
        let due_ms = self.due_ms().saturating_sub(self.slack_ms());
        self.remote.lock().expire(due_ms, &mut wakers);
        wakers.into_iter().for_each(|waker| waker.wake());
    }

    pub(super) fn forget_remote(&self) {
        let mut wakers = Vec::new();
        self.remote.lock().give_up(&mut wakers);
        wakers.into_iter().for_each(|waker| waker.wake());
    }

    /// Serves the reads of another node's packet, in order.
    pub(super) fn serve(self: &Arc<Self>, to: NodeId, reads: Vec<(ForwardedRead, Paging)>) {
        let (this, count) = (Arc::clone(self), reads.len());
        let is_busy = self.serving.fetch_add(count, SeqCst) >= MAX_SERVED_READS
            || self.stop_reason().is_some();
        self.run(async move {
            let (mut answers, mut granted) = (Vec::with_capacity(count), None);
            let mut bytes = 0;
            for (asked, paging) in &reads {
                let mut outcome = match is_busy || bytes > MAX_ANSWER_BYTES {
                    true => Outcome::Refused(Refusal::Busy),
                    false => this.read_here(asked, *paging, &mut granted).await,
                };
                if let Outcome::Done { reply, .. } = &mut outcome {
                    bytes += reply.logical_bytes();
                    this.export_pages(reply);
                }
                let request = asked.request;
                answers.push(Said::AnsweredRead { request, outcome });
            }
            this.serving.fetch_sub(count, SeqCst);
            this.tell_all(to, answers);
        });
    }

    /// `granted` is the last request for a read index and its outcome. It holds for all reads that arrived together.
    async fn read_here(
        self: &Arc<Self>,
        asked: &ForwardedRead,
        paging: Paging,
        granted: &mut Option<(RangeId, ReadLevel, Outcome)>,
    ) -> Outcome {
        let (range, level) = (asked.range, asked.level);
        let Some(command) = command_in(&asked.payload) else {
            // The command may be of a later version, which another node may know.
            return Outcome::NotLeader(None);
        };
        if command.is_for_store() {
            let (reply, at) = (self.read_keys_here(&command, level).await, LogId::default());
            return reply.map_or(Outcome::NotLeader(None), |reply| Outcome::Done {
                reply,
                at,
            });
        }
        if let Some(lane) = self.shards[self.shard_of(range)]
            .lock()
            .lanes
            .get_mut(&range)
        {
            lane.reads += 1;
        }
        let mut has_elapsed = false;
        loop {
            let outcome = if has_elapsed {
                let elapse = |request| NodeInput::Range(range, Input::Elapse { request });
                self.ask_one(range, Outcome::NotLeader(None), elapse).await
            } else if let Some((.., outcome)) = granted
                .as_ref()
                .filter(|last| (last.0, last.1) == (range, level))
            {
                outcome.clone()
            } else {
                let outcome = self.read_index(range, level).await;
                granted.insert((range, level, outcome)).2.clone()
            };
            let Outcome::Read { index, behind_ms } = outcome else {
                return outcome;
            };
            let strong_at = behind_ms.is_none().then_some(index);
            match self
                .read_state(range, &command, strong_at, has_elapsed, paging)
                .await
            {
                Ok(Read::Answer(reply)) => {
                    let at = LogId { term: 0, index };
                    return Outcome::Done { reply, at };
                }
                Ok(Read::Elapses) if self.leads(range) => has_elapsed = true,
                Ok(Read::Elapses) => return Outcome::NotLeader(self.leader_of(range)),
                Ok(Read::Again) | Err(_) => return Outcome::NotLeader(None),
            }
        }
    }

    pub(super) fn leader_of(&self, range: RangeId) -> Option<NodeId> {
        let shard = self.shards[self.shard_of(range)].lock();
        shard.node.leader_of(range)
    }

    /// Reads the state of a range on this node, at an index that was confirmed for it, or as it is.
    pub(super) async fn read_state(
        self: &Arc<Self>,
        range: RangeId,
        command: &Command,
        strong_at: Option<Index>,
        has_elapsed: bool,
        paging: Paging,
    ) -> Result<Read> {
        let at_least = strong_at.unwrap_or(0);
        let seen = self
            .store
            .read_in(range, command, at_least, || self.time_of(range), paging)
            .await?;
        let Some(seen) = seen else {
            return Ok(Read::Again);
        };
        self.counters.note_reads(seen.hits, seen.misses);
        if let Some(first_ms) = seen.expired_field_ms {
            self.remove_fields_read_by(command, range, first_ms);
        }
        let Seen {
            reply,
            later,
            elapses,
            ..
        } = seen;
        Ok(match (elapses, strong_at) {
            (true, Some(_)) if !has_elapsed => Read::Elapses,
            // By the log's clock the key is alive, and that clock decides.
            (true, Some(_)) => Read::Answer(reply),
            _ => Read::Answer(later.unwrap_or(reply)),
        })
    }
}
