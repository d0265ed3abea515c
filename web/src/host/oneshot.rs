//! A one-shot channel that passes a value from a JavaScript callback to a future.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use crate::panic::is_poisoned;

struct Shared<T> {
    value: Option<T>,
    waker: Option<Waker>,
}

/// The receiving end: a future that resolves to the value.
pub(crate) struct Receiver<T>(Rc<RefCell<Shared<T>>>);

/// The sending end. Only the first value is kept.
pub(crate) struct Sender<T>(Rc<RefCell<Shared<T>>>);

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

pub(crate) fn channel<T>() -> (Receiver<T>, Sender<T>) {
    let shared = Rc::new(RefCell::new(Shared {
        value: None,
        waker: None,
    }));
    (Receiver(shared.clone()), Sender(shared))
}

impl<T> Sender<T> {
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

impl<T> Future for Receiver<T> {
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
