//! A one-shot channel that passes a value from a JavaScript callback to a future.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{self, Context, Poll};

use crate::panic::is_poisoned;

struct Shared<T> {
    value: Option<T>,
    waker: Option<task::Waker>,
}

/// The receiving end: a future that resolves to the value.
pub(crate) struct Slot<T>(Rc<RefCell<Shared<T>>>);

/// The sending end. Only the first value is kept.
pub(crate) struct Waker<T>(Rc<RefCell<Shared<T>>>);

impl<T> Clone for Waker<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Creates an empty slot and its sending end.
pub(crate) fn slot<T>() -> (Slot<T>, Waker<T>) {
    let shared = Rc::new(RefCell::new(Shared {
        value: None,
        waker: None,
    }));
    (Slot(shared.clone()), Waker(shared))
}

impl<T> Waker<T> {
    pub(crate) fn set(&self, value: T) {
        if is_poisoned() {
            return;
        }
        let waker = {
            let mut shared = self.0.borrow_mut();
            shared.value.get_or_insert(value);
            shared.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<T> Future for Slot<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let mut shared = self.0.borrow_mut();
        match shared.value.take() {
            Some(value) => Poll::Ready(value),
            None => {
                shared.waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}
