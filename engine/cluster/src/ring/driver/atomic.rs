//! Atomic cross-range batches: commands about keys of several slots that cannot be split, and transactions over several
//! slots. Where this node is the whole cluster, they take effect atomically, as in a store without slots.
//!
//! A range's log is independent of the others. So such a command runs on an overlay over the present state, and its
//! writes are logged as one entry for each range, all of them in one record, if none of the ranges has been written to
//! since. Otherwise it is tried again; after several failures it blocks other writes meanwhile.

use std::sync::Arc;

use crate::ring::store::{Overlay, Submission};
use bytes::Bytes;
use parking_lot::Mutex;

use super::execute::{NO_LEADER, RETRY_TIMEOUT_MS, UNKNOWN};
use super::inner::Inner;
use super::local::{Finished, Standing};
use super::route::CROSSSLOT;
use super::scan_cache::ScanCache;
use super::view::Consistency;
use crate::ring::ids::RangeId;
use trilith_redis::command::{
    Builds, Built, Command, Paging, Reads, Reply, STORAGE_FULL, Scope, Search, SearchResults,
    State, effect_payloads, exec, step,
};
use trilith_store::db::Pin;
use trilith_store::halt::Halt;
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{MaybeSend, Result, Runtime, Storage};

/// How often a command is tried before it blocks other writes.
const TRIES: u32 = 4;
/// How long to wait until the ranges are under exclusive ownership.
const REST_MS: u64 = 5;

/// The most bytes that are logged atomically.
const BYTES_MAX: usize = 512 << 20;

pub(super) const TOO_LARGE: Reply = Reply::error(
    "ERR the request exceeds the 512 MiB limit for an atomic write, and nothing was written: split it into \
     smaller requests",
);

const NO_PATTERNS: Reply = Reply::error(
    "ERR BY and GET options of SORT denied in Cluster mode: the keys they refer to may be on other nodes",
);

/// What has become of an atomic batch.
pub(super) enum Logged {
    Applied,
    /// Nothing was logged, as one of its ranges was written to, or the storage ran out of space, meanwhile.
    Overtaken,
}

/// The result of a command that had an overlay to itself.
pub(super) struct RanAlone {
    pub reply: Reply,
    pub reads: Reads,
    /// See [`State::expired_in`].
    pub expired_in: SortedSet<RangeId>,
    /// Its effects on each range.
    pub payloads: SortedMap<RangeId, Bytes>,
    pub builds: Option<Box<Builds>>,
    /// The search that it needs. It has then had no effect.
    pub search: Option<Box<Search>>,
}

/// What a request has found out while other writes continued, for the run that holds them back.
#[derive(Default)]
pub(super) struct Prepared {
    pub scans: Mutex<ScanCache>,
    pub searches: Mutex<SearchResults>,
}

/// The result of one attempt at an atomic batch.
enum Attempt<S: Storage, R: Runtime> {
    /// It has taken effect at this time.
    Done(RanAlone, u64),
    /// It needs a search on this state.
    Search(Pin<S, R>, Box<Search>),
    /// The ranges were written to meanwhile, or are not all under exclusive ownership.
    Overtaken,
}

/// Whether this many bytes are too many to be logged atomically.
pub(super) fn is_too_large(bytes: usize) -> bool {
    bytes > BYTES_MAX
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Whether this node is its cluster's only member.
    pub(super) fn is_all(&self) -> bool {
        let view = self.view.load();
        (view.map.as_ref()).is_some_and(|map| map.members.len() == 1)
    }

    pub(super) async fn execute_atomic(
        self: &Arc<Self>,
        command: &Command,
        how: Consistency,
    ) -> Reply {
        let keys = command.keys().map(|key| self.mode.range_of(key));
        let ranges: SortedSet<RangeId> = match command.touches_any_range() {
            true => self.mode.ranges().collect(),
            false => keys.collect(),
        };
        let prepared = Prepared::default();
        if self.is_all()
            && let Err(reply) = self.prepare_scans(command, &prepared.scans).await
        {
            return reply;
        }
        let began_ms = self.now_ms();
        let mut tries = 0;
        loop {
            if !self.is_all() || how.w > 1 || how.r > 1 {
                return match command.unwrapped().1 {
                    Command::Call(call) if call.reads_unnamed_keys() => NO_PATTERNS,
                    _ => CROSSSLOT,
                };
            }
            let tried = if tries < TRIES {
                let _passes = self.pass_gate().await;
                self.try_atomic(command, &ranges, how, &prepared).await
            } else {
                let _closed = self.close_gate().await;
                self.try_atomic(command, &ranges, how, &prepared).await
            };
            match tried {
                Ok(Attempt::Done(ran, time_ms)) => {
                    // Its effects are applied, so the reply stands even if this fails.
                    self.log_expiry(&ran.expired_in, time_ms).await;
                    return ran.reply;
                }
                Err(reply) => return reply,
                Ok(Attempt::Search(pin, search)) => {
                    match self.store.search(pin, search).await {
                        Ok(result) => prepared.searches.lock().add(result),
                        Err(error) => return error.into(),
                    }
                    continue;
                }
                Ok(Attempt::Overtaken) => tries += 1,
            }
            // However long it takes, it gets one attempt that no write can overtake.
            if (tries > TRIES && self.due_ms() >= began_ms + RETRY_TIMEOUT_MS)
                || self.stop_reason().is_some()
            {
                self.counters.refused.add(1);
                return NO_LEADER;
            }
            // Other writes are not the reason: some range is not under exclusive ownership yet.
            if tries > TRIES || !ranges.iter().all(|&range| self.local.has(range)) {
                self.counters.waits.add(1);
                self.sleep_ms(REST_MS).await;
            }
        }
    }

    async fn try_atomic(
        self: &Arc<Self>,
        command: &Command,
        ranges: &SortedSet<RangeId>,
        how: Consistency,
        prepared: &Prepared,
    ) -> Result<Attempt<S, R>, Reply> {
        if command.is_write()
            && let Some(error) = self.store.trouble()
        {
            return Err(error.into());
        }
        let (now_ms, standing) = match self.await_standing(ranges.iter().copied()).await? {
            Some(standing) => (standing.time_ms, Some(standing)),
            // Entries that are stuck were not acknowledged, so a read need not see them.
            None if !command.is_write() && self.store.trouble().is_some() => {
                (self.latest_time(), None)
            }
            None => return Ok(Attempt::Overtaken),
        };
        let scope = self.scope_of_overlay(now_ms);
        let (mut ran, overlay) = self
            .run_on_overlay(command, scope, how, None, prepared)
            .await?;
        if let Some(search) = ran.search.take() {
            return Ok(Attempt::Search(overlay.pin(), search));
        }
        drop(overlay);
        let payloads = std::mem::take(&mut ran.payloads);
        if let Some(standing) = standing
            && let Logged::Overtaken = self.log_atomic(&standing, payloads, ()).await?
        {
            return Ok(Attempt::Overtaken);
        }
        self.counters.note_reads(ran.reads.hits, ran.reads.misses);
        Ok(Attempt::Done(ran, now_ms))
    }

    /// Runs a command by itself on the present state. With `built` it may ask for large values to be built.
    pub(super) async fn run_on_overlay(
        self: &Arc<Self>,
        command: &Command,
        scope: Scope,
        how: Consistency,
        built: Option<Vec<Built>>,
        prepared: &Prepared,
    ) -> Result<(RanAlone, Overlay<'_, S, R>), Reply> {
        if scope.is_delete_only && command.adds_data() {
            return Err(STORAGE_FULL);
        }
        let scope = Scope {
            paging: Paging::indirect(how.streams),
            ..scope
        };
        let scans = self.scans_of(command, &prepared.scans).await?;
        let run = |state: &mut State<'_>| {
            state.builds = built.clone().map(Builds::new);
            state.searches = Some(prepared.searches.lock().for_run());
            let reply = match self.watches_hold(command) {
                true => {
                    state.within_quota(command, |state| run_with_scans(command, &scans, state))?
                }
                false => Reply::NullArray,
            };
            let author = how.author.map(|author| (author, 0..state.event_offset()));
            let ran = RanAlone {
                reply,
                reads: state.reads,
                expired_in: std::mem::take(&mut state.expired_in),
                payloads: effect_payloads(state, author.as_slice()),
                builds: state.builds.take(),
                search: state.take_search(),
            };
            Ok((ran, std::mem::take(&mut state.pagers)))
        };
        let mut overlay = self.store.overlay();
        let (mut ran, pagers) = overlay.run(&scope, run).await?;
        overlay.attach(&mut ran.reply, pagers);
        Ok((ran, overlay))
    }

    /// Waits for the writes that are under way, and holds others until the result is dropped.
    pub(super) async fn close_gate(&self) -> impl MaybeSend {
        let turn = self.gatekeepers.wait().await;
        (self.gate.write().await, turn)
    }

    /// Keeps the gate open until the result is dropped. Writes that find it closed queue with the batches that close
    /// it. In the lock's own queue they would starve behind a series of batches, and wake each other in a busy loop.
    pub(super) async fn pass_gate(&self) -> async_lock::RwLockReadGuard<'_, ()> {
        if let Some(passes) = self.gate.try_read() {
            return passes;
        }
        let _turn = self.gatekeepers.wait().await;
        self.gate.read().await
    }

    /// Where the logs of ranges stand, once all of that is applied. `None` unless all are under exclusive
    /// ownership, and while the store cannot apply their entries.
    pub(super) async fn await_standing(
        &self,
        ranges: impl ExactSizeIterator<Item = RangeId>,
    ) -> Result<Option<Standing>> {
        let Some(mut standing) = self.local.standing(ranges, || self.now()) else {
            return Ok(None);
        };
        if let Some(ticket) = standing.ticket {
            let finish = self.store.ranges().finish(ticket);
            match self.store.unless_unwritable(finish).await {
                Ok(finished) => finished?,
                Err(_unwritable) => return Ok(None),
            }
        }
        standing.is_delete_only = self.is_delete_only();
        Ok(Some(standing))
    }

    pub(super) fn scope_of_overlay(&self, now_ms: u64) -> Scope {
        Scope {
            bounds: self.overlay_bounds(),
            // The AOF may be on where and when the effects are applied.
            journals: true,
            logs_effects: true,
            is_delete_only: self.is_delete_only(),
            ..Scope::at(self.mode, now_ms, self.runtime.seed())
        }
    }

    /// Logs payloads atomically, and waits until they are applied. `gate` is dropped as soon as their order is fixed.
    pub(super) async fn log_atomic(
        self: &Arc<Self>,
        standing: &Standing,
        payloads: SortedMap<RangeId, Bytes>,
        gate: impl MaybeSend,
    ) -> Result<Logged, Reply> {
        if payloads.is_empty() {
            return Ok(Logged::Applied);
        }
        let bytes = payloads.values().map(Bytes::len).sum();
        if is_too_large(bytes) {
            return Err(TOO_LARGE);
        }
        if self.is_read_only()
            && !self.is_delete_only()
            && let Some(error) = self.store.trouble()
        {
            return Err(error.into());
        }
        self.store.admit(bytes).await?;
        if self.is_delete_only() && !Box::pin(self.accepts_effects(standing)).await {
            return Ok(Logged::Overtaken);
        }
        let submission = Submission::default();
        let Some(ticket) = self.append_atomic(standing, payloads, &submission)? else {
            return Ok(Logged::Overtaken);
        };
        drop(gate);
        match self.finish_local(ticket, &submission).await {
            Finished::Applied => Ok(Logged::Applied),
            Finished::Void => Ok(Logged::Overtaken),
            Finished::Interrupted => {
                self.counters.unknown.add(1);
                Err(UNKNOWN)
            }
        }
    }
}

/// Runs a command, given the replies of its scans.
fn run_with_scans(
    command: &Command,
    scanned: &[Reply],
    state: &mut State<'_>,
) -> Result<Reply, Halt> {
    let mut scanned = scanned.iter();
    let mut run = |command: &Command, state: &mut State<'_>| {
        let before = command.scans().then(|| scanned.next()).flatten();
        match before {
            Some(before) => state.scanned(command, before.clone()),
            None => step(command, state),
        }
    };
    match command {
        Command::Exec(transaction) => exec(transaction, state, &mut run),
        command => run(command, state),
    }
}
