//! Pending requests, to a shard or to another node, and their outcomes.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::Mutex;

use crate::ring::effect::Outcome;
use crate::ring::ids::{LogId, RequestId};
use trilith_redis::command::Reply;
use trilith_store::sorted::Queue;

/// Requests that one task makes and then awaits together.
#[derive(Clone, Default)]
pub struct RequestGroup(Arc<Mutex<GroupState>>);

#[derive(Default)]
struct GroupState {
    outcomes: Vec<Option<Outcome>>,
    pending: usize,
    waker: Option<Waker>,
}

impl RequestGroup {
    /// Adds a request, with its outcome if that is already known. Returns its index.
    pub fn add(&self, outcome: Option<Outcome>) -> usize {
        let mut state = self.0.lock();
        state.pending += usize::from(outcome.is_none());
        state.outcomes.push(outcome);
        state.outcomes.len() - 1
    }

    /// Stores the outcome of a request. Returns the waiting task's waker if no other request is pending.
    fn complete(&self, index: usize, outcome: Outcome) -> Option<Waker> {
        let mut state = self.0.lock();
        *state.outcomes.get_mut(index)? = Some(outcome);
        state.pending -= 1;
        (state.pending == 0).then(|| state.waker.take())?
    }

    pub async fn wait_all(&self) -> Vec<Outcome> {
        poll_fn(|context| {
            let mut state = self.0.lock();
            if state.pending == 0 {
                let outcomes = std::mem::take(&mut state.outcomes);
                return Poll::Ready(outcomes.into_iter().flatten().collect());
            }
            match &mut state.waker {
                Some(waker) => waker.clone_from(context.waker()),
                waker => *waker = Some(context.waker().clone()),
            }
            Poll::Pending
        })
        .await
    }

    pub async fn wait_one(&self) -> Outcome {
        self.wait_all().await.pop().unwrap_or(Outcome::Unknown)
    }
}

/// Builds the outcome of a request that completed with `reply`, at log index `index` of its range.
pub fn done_outcome(reply: Reply, index: u64) -> Outcome {
    let at = LogId { term: 0, index };
    Outcome::Done { reply, at }
}

struct PendingRequest {
    group: RequestGroup,
    index: usize,
    /// The time on the monotonic clock at which the request times out.
    deadline_ms: u64,
    /// The request's outcome if it times out or the node stops.
    fallback: Outcome,
}

/// A table of pending requests. Each shard has one, and another holds the requests to other nodes.
pub struct PendingRequests {
    pending: Queue<PendingRequest>,
    next: RequestId,
    /// Whether the node has been closed. No tick or packet will complete a request any more, so new requests get their
    /// fallback outcome immediately.
    is_closed: bool,
}

impl PendingRequests {
    /// Creates an empty set of requests, whose IDs start at `first`.
    pub fn new(first: RequestId) -> Self {
        Self {
            pending: Queue::new(),
            next: first,
            is_closed: false,
        }
    }

    /// Adds a request to a group, and returns its ID. If the deadline passes, the request's outcome is `fallback`.
    pub fn add(&mut self, group: &RequestGroup, deadline_ms: u64, fallback: Outcome) -> RequestId {
        let index = group.add(self.is_closed.then(|| fallback.clone()));
        if !self.is_closed {
            let group = group.clone();
            let pending = PendingRequest {
                group,
                index,
                deadline_ms,
                fallback,
            };
            self.pending.insert(self.next, pending);
        }
        self.next += 1;
        self.next - 1
    }

    pub fn contains(&self, request: RequestId) -> bool {
        self.pending.get(request).is_some()
    }

    /// The IDs of the pending requests that may have side effects.
    pub fn pending_write_ids(&self) -> Vec<RequestId> {
        let all = self.pending.iter();
        let writes = all.filter(|(_, pending)| pending.fallback == Outcome::Unknown);
        writes.map(|(request, _)| request).collect()
    }

    pub fn complete(&mut self, request: RequestId, outcome: Outcome) -> Option<Waker> {
        let pending = self.pending.remove(request)?;
        pending.group.complete(pending.index, outcome)
    }

    /// Times out the requests whose deadline is at most `now_ms`. Returns the wakers, to be woken after all locks are
    /// released.
    pub fn expire(&mut self, now_ms: u64, is_closed: bool) -> Vec<Waker> {
        self.is_closed |= is_closed;
        let expired = self.pending.extract_if(|entry| entry.deadline_ms <= now_ms);
        let time_out = |entry: PendingRequest| entry.group.complete(entry.index, entry.fallback);
        expired.into_iter().filter_map(time_out).collect()
    }
}
