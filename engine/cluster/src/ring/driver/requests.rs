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
pub struct RequestGroup(Arc<Mutex<Outcomes>>);

#[derive(Default)]
struct Outcomes {
    outcomes: Vec<Option<Outcome>>,
    open: usize,
    waker: Option<Waker>,
}

impl RequestGroup {
    /// Adds a request with its outcome, if that is known already. Returns its index.
    pub fn add(&self, outcome: Option<Outcome>) -> usize {
        let mut all = self.0.lock();
        all.open += usize::from(outcome.is_none());
        all.outcomes.push(outcome);
        all.outcomes.len() - 1
    }

    /// Stores the outcome of a request. Returns the waker of the waiting task, if it was the last.
    fn put(&self, index: usize, outcome: Outcome) -> Option<Waker> {
        let mut all = self.0.lock();
        *all.outcomes.get_mut(index)? = Some(outcome);
        all.open -= 1;
        (all.open == 0).then(|| all.waker.take())?
    }

    /// Waits for the outcomes of all requests.
    pub async fn all(&self) -> Vec<Outcome> {
        poll_fn(|context| {
            let mut all = self.0.lock();
            if all.open == 0 {
                let outcomes = std::mem::take(&mut all.outcomes);
                return Poll::Ready(outcomes.into_iter().flatten().collect());
            }
            match &mut all.waker {
                Some(waker) => waker.clone_from(context.waker()),
                waker => *waker = Some(context.waker().clone()),
            }
            Poll::Pending
        })
        .await
    }

    /// Waits for the outcome of the only request.
    pub async fn only(&self) -> Outcome {
        self.all().await.pop().unwrap_or(Outcome::Unknown)
    }
}

/// The outcome of a request that has a reply, and has seen its range at this index.
pub fn done(reply: Reply, index: u64) -> Outcome {
    let at = LogId { term: 0, index };
    Outcome::Done { reply, at }
}

struct Pending {
    group: RequestGroup,
    index: usize,
    /// When it times out, by the monotonic clock.
    deadline_ms: u64,
    /// Its outcome then, or if the node stops.
    fallback: Outcome,
}

/// The pending requests of one shard, or those to other nodes.
pub struct Requests {
    pending: Queue<Pending>,
    next: RequestId,
    /// No tick or packet will end a request any more, so each gets its fallback at once.
    is_closed: bool,
}

impl Requests {
    /// Requests are numbered from `first` on.
    pub fn new(first: RequestId) -> Self {
        Self {
            pending: Queue::new(),
            next: first,
            is_closed: false,
        }
    }

    /// Adds a request to a group, and returns its number. At the deadline its outcome is `fallback`.
    pub fn add(&mut self, group: &RequestGroup, deadline_ms: u64, fallback: Outcome) -> RequestId {
        let index = group.add(self.is_closed.then(|| fallback.clone()));
        if !self.is_closed {
            let group = group.clone();
            let pending = Pending {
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

    pub fn has(&self, request: RequestId) -> bool {
        self.pending.get(request).is_some()
    }

    /// The requests that may have an effect.
    pub fn writes(&self) -> Vec<RequestId> {
        let all = self.pending.iter();
        let writes = all.filter(|(_, pending)| pending.fallback == Outcome::Unknown);
        writes.map(|(request, _)| request).collect()
    }

    pub fn answer(&mut self, request: RequestId, outcome: Outcome) -> Option<Waker> {
        let pending = self.pending.remove(request)?;
        pending.group.put(pending.index, outcome)
    }

    /// Ends the requests whose deadline is at most `now_ms`. Returns the tasks to wake once no lock is held.
    pub fn expire(&mut self, now_ms: u64, is_closed: bool) -> Vec<Waker> {
        self.is_closed |= is_closed;
        let late = self.pending.extract_if(|it| it.deadline_ms <= now_ms);
        let end = |it: Pending| it.group.put(it.index, it.fallback);
        late.into_iter().filter_map(end).collect()
    }
}
