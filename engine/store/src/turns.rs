//! A lock that can be held across waits, and that tasks get in the order in which they asked.
//!
//! The locks of `async_lock` read the clock to find out whether a task has waited long enough to go first, so a
//! simulated node's behaviour would depend on the speed of the machine. Here no clock decides, and a seed replays a
//! run.
#![allow(
    clippy::disallowed_types,
    reason = "the lock within is free whenever it is asked for, so it never looks at the clock"
)]

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A queue of tasks. It is the first one's turn.
#[derive(Debug, Default)]
pub struct Turns(Mutex<Line>);

#[derive(Debug, Default)]
struct Line {
    last: u64,
    tasks: VecDeque<(u64, Option<Waker>)>,
}

/// A place in the queue. When it is dropped, the next task moves up.
pub struct Turn<'a> {
    turns: &'a Turns,
    number: u64,
}

impl Turns {
    /// Waits until all tasks that asked before are done, or have given up.
    pub async fn wait(&self) -> Turn<'_> {
        let turn = self.join();
        poll_fn(|context| {
            let mut line = self.0.lock();
            if line.tasks[0].0 == turn.number {
                return Poll::Ready(());
            }
            let own = line
                .tasks
                .iter_mut()
                .find(|(number, _)| *number == turn.number);
            if let Some((_, waker)) = own {
                *waker = Some(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
        turn
    }

    fn join(&self) -> Turn<'_> {
        let mut line = self.0.lock();
        line.last += 1;
        let number = line.last;
        line.tasks.push_back((number, None));
        Turn {
            turns: self,
            number,
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let next = {
            let mut line = self.turns.0.lock();
            let mut numbers = line.tasks.iter().map(|(number, _)| *number);
            let place = numbers.position(|number| number == self.number);
            line.tasks.remove(place.expect("a turn is in its queue"));
            let first = line.tasks.front_mut().filter(|_| place == Some(0));
            first.and_then(|(_, waker)| waker.take())
        };
        if let Some(waker) = next {
            waker.wake();
        }
    }
}

/// A value that one task at a time can lock.
#[derive(Debug, Default)]
pub struct Lock<T> {
    turns: Turns,
    /// Free whenever a task's turn comes, so that the mutex's own rules never apply.
    value: async_lock::Mutex<T>,
}

/// Access to the value, until this is dropped. Fields are dropped in their order: the value is free before the next
/// turn comes.
pub struct Locked<'a, T> {
    value: async_lock::MutexGuard<'a, T>,
    _turn: Turn<'a>,
}

impl<T> Lock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            turns: Turns::default(),
            value: async_lock::Mutex::new(value),
        }
    }

    /// Waits until the value is free and all tasks that asked before have had it.
    pub async fn lock(&self) -> Locked<'_, T> {
        let turn = self.turns.wait().await;
        Locked {
            value: self.value.lock().await,
            _turn: turn,
        }
    }
}

impl<T> Deref for Locked<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Locked<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::Context;

    use super::*;

    fn is_ready<F: Future>(task: std::pin::Pin<&mut F>) -> Option<F::Output> {
        match task.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => Some(output),
            Poll::Pending => None,
        }
    }

    #[test]
    fn a_request_that_asked_first_is_first_however_long_it_takes() {
        let lock = Lock::new(0);
        let mut first = is_ready(pin!(lock.lock())).unwrap();
        *first += 1;
        let mut second = pin!(lock.lock());
        assert!(is_ready(second.as_mut()).is_none());
        drop(first);
        let mut late = pin!(lock.lock());
        assert!(
            is_ready(late.as_mut()).is_none(),
            "it has overtaken one that waits"
        );
        let held = is_ready(second.as_mut()).unwrap();
        assert_eq!(*held, 1);
        drop(held);
        assert!(is_ready(late.as_mut()).is_some());
    }

    #[test]
    fn one_that_gives_up_holds_up_nobody() {
        let lock = Lock::new(());
        let held = is_ready(pin!(lock.lock())).unwrap();
        let mut gives_up = Box::pin(lock.lock());
        assert!(is_ready(gives_up.as_mut()).is_none());
        let mut last = pin!(lock.lock());
        assert!(is_ready(last.as_mut()).is_none());
        drop(held);
        // It is this task's turn, and it never takes it.
        drop(gives_up);
        assert!(is_ready(last.as_mut()).is_some());
    }
}
