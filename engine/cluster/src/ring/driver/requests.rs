//! Pending requests, and the answers to them.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::Mutex;

use crate::ring::effect::Outcome;
use crate::ring::ids::RequestId;
use trilith_store::sorted::Queue;

/// Requests that are made and awaited in one batch.
pub(super) struct Round(Mutex<Answers>);

struct Answers {
    outcomes: Vec<Option<Outcome>>,
    open: usize,
    waker: Option<Waker>,
}

impl Round {
    pub(super) fn new(requests: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Answers {
            outcomes: vec![None; requests],
            open: requests,
            waker: None,
        })))
    }

    /// Adds a request before the round is awaited, and returns its place.
    pub(super) fn add(&self) -> usize {
        let mut answers = self.0.lock();
        answers.open += 1;
        answers.outcomes.push(None);
        answers.outcomes.len() - 1
    }

    /// Stores the outcome of one of them. Returns the waker of the waiting task, if it was the last.
    pub(super) fn put(&self, place: usize, outcome: Outcome) -> Option<Waker> {
        let mut answers = self.0.lock();
        let slot = answers.outcomes.get_mut(place)?;
        if slot.replace(outcome).is_some() {
            return None;
        }
        answers.open -= 1;
        if answers.open == 0 {
            answers.waker.take()
        } else {
            None
        }
    }

    /// Waits for the outcomes of all of them.
    pub(super) async fn all(&self) -> Vec<Outcome> {
        poll_fn(|context| {
            let mut answers = self.0.lock();
            if answers.open == 0 {
                let outcomes = std::mem::take(&mut answers.outcomes);
                return Poll::Ready(outcomes.into_iter().flatten().collect());
            }
            match &mut answers.waker {
                Some(waker) => waker.clone_from(context.waker()),
                waker => *waker = Some(context.waker().clone()),
            }
            Poll::Pending
        })
        .await
    }
}

/// A pending request.
pub(super) struct Waiter {
    pub(super) round: Arc<Round>,
    pub(super) place: usize,
    /// When it times out, by the monotonic clock.
    pub(super) until_ms: u64,
    /// Its outcome then, or if the node stops.
    pub(super) at_last: Outcome,
}

/// The pending requests of one shard, or those to other nodes.
#[derive(Default)]
pub(super) struct Waiting {
    by_request: Queue<Waiter>,
    next: RequestId,
}

impl Waiting {
    /// Requests are numbered from `first` on.
    pub(super) fn new(first: RequestId) -> Self {
        Self {
            by_request: Queue::new(),
            next: first,
        }
    }

    /// Adds a request, and returns its number.
    pub(super) fn add(&mut self, waiter: Waiter) -> RequestId {
        let request = self.next;
        self.next += 1;
        self.by_request.insert(request, waiter);
        request
    }

    pub(super) fn has(&self, request: RequestId) -> bool {
        self.by_request.get(request).is_some()
    }

    /// The requests that may have an effect.
    pub(super) fn writes(&self) -> Vec<RequestId> {
        self.by_request
            .iter()
            .filter(|(_, waiter)| waiter.at_last == Outcome::Unknown)
            .map(|(request, _)| request)
            .collect()
    }

    pub(super) fn answer(&mut self, request: RequestId, outcome: Outcome) -> Option<Waker> {
        let waiter = self.by_request.remove(request)?;
        waiter.round.put(waiter.place, outcome)
    }

    /// Ends the requests that have timed out.
    pub(super) fn expire(&mut self, now_ms: u64, wakers: &mut Vec<Waker>) {
        let late = self
            .by_request
            .extract_if(|waiter| waiter.until_ms <= now_ms)
            .into_iter();
        wakers.extend(late.filter_map(|waiter| waiter.round.put(waiter.place, waiter.at_last)));
    }

    pub(super) fn give_up(&mut self, wakers: &mut Vec<Waker>) {
        self.expire(u64::MAX, wakers);
    }
}
