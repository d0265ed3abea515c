//! Routes clients' commands: to their ranges as operations, or to the overlay, the scripts' queue or all ranges.

use std::sync::Arc;

use bytes::Bytes;

use super::atomic::{TOO_LARGE, is_atomic, is_too_large};
use super::backlog::Backlog;
use super::clients::{Kind, Op};
use super::inner::Inner;
use super::options::Transport;
use super::scatter::Scattered;
use super::view::Consistency;
use crate::ring::ids::RangeId;
use trilith_redis::command::{Bounds, Command, Reply, bounded_payload};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::{Error, Result, Runtime, Storage};

/// How long to wait until a range has a leader.
pub(super) const PATIENCE_MS: u64 = 5_000;
pub(super) const CROSSSLOT: Reply =
    Reply::error("CROSSSLOT Keys in request don't hash to the same slot");
pub(super) const UNKNOWN: Reply =
    Reply::error("UNKNOWN the outcome of this write is unknown: it may or may not take effect");
pub(super) const NO_LEADER: Reply = Reply::error(
    "TRYAGAIN no node could take this command in time: nothing was written, try again",
);
pub(super) const NOT_UPGRADED: Reply = Reply::error(
    "ERR this command needs every member of the cluster to run this version or a later one, and nothing was written: upgrade the other nodes first",
);

/// How a command is run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// As an operation on its range, or one for each of its slots.
    ByRange,
    /// On all ranges that are led here.
    Whole,
    /// As an atomic cross-range batch.
    Atomic,
    Script,
}

impl Way {
    #[inline]
    fn of(command: &Command, is_all: bool) -> Self {
        match command {
            Command::Get(_) | Command::Set(_) => Self::ByRange,
            _ if command.first_script().is_some() => Self::Script,
            _ if command.is_about_all() => Self::Whole,
            _ if is_atomic(command, is_all) => Self::Atomic,
            _ => Self::ByRange,
        }
    }
}

/// The reply of a node that has stopped; clients of a cluster then look for another one.
fn has_stopped(error: &Error) -> Reply {
    let text = format!(
        "CLUSTERDOWN this node has stopped, and nothing was written: ask another one, and see this one's log ({error})"
    );
    Reply::Error(text.into())
}

/// The range of a command's keys, all of which have to be in one slot; `None` if it has none.
pub(super) fn range_of(command: &Command) -> Result<Option<RangeId>, Reply> {
    let mut slots = command.keys().map(|key| slot_of(key));
    let Some(slot) = slots.next() else {
        return Ok(None);
    };
    if slots.any(|other| other != slot) {
        return Err(CROSSSLOT);
    }
    Ok(Some(RangeId::from(range_of_slot(slot))))
}

impl<S: Storage, R: Runtime, T: Transport> Inner<S, R, T> {
    pub(super) async fn execute(
        self: &Arc<Self>,
        batch: Vec<Command>,
        how: Consistency,
    ) -> Vec<Reply> {
        self.execute_within(&batch, how, Backlog::new(false)).await
    }

    /// Answers the commands of a batch, or as many of them as `backlog` allows.
    pub(super) async fn execute_within(
        self: &Arc<Self>,
        batch: &[Command],
        how: Consistency,
        mut backlog: Backlog,
    ) -> Vec<Reply> {
        if let Some(error) = self.trouble() {
            return vec![has_stopped(&error); batch.len()];
        }
        let is_all = self.is_all();
        let way = |command: &Command| Way::of(command, is_all);
        let mut replies = Vec::with_capacity(batch.len());
        // A run of commands that go one way finishes before the next one starts.
        while let rest @ [first, ..] = &batch[replies.len()..]
            && !backlog.is_full()
        {
            let first_way = way(first);
            let alike = || {
                &rest[..=rest[1..]
                    .iter()
                    .take_while(|next| way(next) == first_way)
                    .count()]
            };
            let reply = match first_way {
                Way::ByRange => {
                    let run =
                        backlog.window(alike(), |command| self.has_unknown_reply(command, is_all));
                    self.execute_by_range(run, how, is_all, &mut backlog, &mut replies)
                        .await;
                    continue;
                }
                Way::Script => {
                    replies
                        .extend(Box::pin(self.execute_scripts(alike(), how, &mut backlog)).await);
                    continue;
                }
                Way::Whole => Box::pin(self.execute_whole(first, how)).await,
                Way::Atomic => Box::pin(self.execute_atomic(first, how)).await,
            };
            backlog.add(&reply);
            replies.push(reply);
        }
        replies
    }

    /// Whether a command may have a long reply that this node cannot hold back once the command was submitted.
    fn has_unknown_reply(&self, command: &Command, is_all: bool) -> bool {
        if command.is_write() {
            return command.writes_and_returns_values();
        }
        let is_forwarded = |key: &Bytes| !self.is_here(range_of_slot(slot_of(key)).into());
        !is_all && command.keys().any(is_forwarded)
    }

    /// Runs commands as operations on ranges, and appends their replies to `out`.
    async fn execute_by_range(
        self: &Arc<Self>,
        commands: &[Command],
        how: Consistency,
        is_all: bool,
        backlog: &mut Backlog,
        out: &mut Vec<Reply>,
    ) {
        let bounds = self.bounds();
        let numbered = || commands.iter().enumerate();
        let all_scattered: Vec<Scattered> = numbered()
            .filter_map(|(place, command)| Scattered::of(place, command))
            .collect();
        let mut scattered = all_scattered.iter().peekable();
        // The replies of parts follow those of whole commands.
        let mut replies: Vec<Option<Reply>> = vec![None; commands.len()];
        let mut ops = Vec::with_capacity(commands.len());
        for (place, command) in numbered() {
            let Some(scattered) = scattered.next_if(|scattered| scattered.place == place) else {
                self.open(place, command, bounds, &mut ops, &mut replies);
                continue;
            };
            let first = ops.len();
            for part in &scattered.parts {
                replies.push(None);
                self.open(
                    replies.len() - 1,
                    &part.command,
                    bounds,
                    &mut ops,
                    &mut replies,
                );
            }
            // If one part is refused, none is run.
            let mut refusal = replies.iter().rev().take(scattered.parts.len()).flatten();
            let bytes = ops[first..].iter().map(|op| op.payload.len()).sum();
            let too_large = (is_all && is_too_large(bytes)).then_some(TOO_LARGE);
            if let Some(refusal) = refusal.next().cloned().or(too_large) {
                ops.drain(first..)
                    .for_each(|op| replies[op.place] = Some(refusal.clone()));
            }
            // Each part but the last is linked to the next one.
            ops[first..]
                .iter_mut()
                .rev()
                .skip(1)
                .for_each(|op| op.continues = is_all);
        }
        if is_all && !all_scattered.is_empty() {
            self.await_clocks(&ops).await;
        }
        let owners = all_scattered.iter().flat_map(Scattered::owners);
        backlog.begin_run(commands.len(), owners);
        self.run_ops_within(ops, how, &mut replies, backlog).await;
        let mut replies = replies.into_iter().map(|reply| reply.unwrap_or(UNKNOWN));
        let first = out.len();
        out.extend(replies.by_ref().take(commands.len()));
        for scattered in &all_scattered {
            let parts = replies.by_ref().take(scattered.parts.len()).collect();
            out[first + scattered.place] = scattered.gather(&commands[scattered.place], parts);
        }
        out.truncate(first + backlog.end().unwrap_or(commands.len()));
    }

    /// Adds a command to the operations, or answers at once why it cannot run.
    fn open<'a>(
        &self,
        place: usize,
        command: &'a Command,
        bounds: Option<Bounds>,
        ops: &mut Vec<Op<'a>>,
        replies: &mut [Option<Reply>],
    ) {
        let range = range_of(command)
            .and_then(|range| range.ok_or(Reply::error("ERR this command names no key")));
        match range.and_then(|range| self.operation_on(range, place, command, bounds)) {
            Ok(op) => ops.push(op),
            Err(reply) => replies[place] = Some(reply),
        }
    }

    /// A command as an operation on a range.
    pub(super) fn operation_on<'a>(
        &self,
        range: RangeId,
        place: usize,
        command: &'a Command,
        bounds: Option<Bounds>,
    ) -> Result<Op<'a>, Reply> {
        if bounds.is_none() && command.semantics() >= 3 {
            return Err(NOT_UPGRADED);
        }
        let (kind, payload) = match command.is_write() {
            true => (Kind::Write, bounded_payload(command, bounds)),
            false => (Kind::Read, Bytes::new()),
        };
        let fits = self.store.check_needs(command, &payload, bounds);
        fits.map_err(|error| Reply::from(&error))?;
        Ok(Op {
            place,
            range,
            command: Some(command),
            payload,
            kind,
            has_elapsed: false,
            tries: 0,
            hint: None,
            short_since_ms: None,
            continues: false,
        })
    }
}
