//! Starting threads.
//!
//! A new thread inherits the scheduling policy of the one that starts it. Threads of all kinds are started when they are
//! first needed, which may be by background work, so one thread with the default policy starts them all.

use std::io;
use std::sync::OnceLock;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{Builder, JoinHandle};

/// The stack of a thread. Scripts need the most.
pub(crate) const STACK_BYTES: usize = 8 << 20;
#[cfg(feature = "server")]
const _: () = assert!(STACK_BYTES >= trilith_lua::STACK_BYTES);

type Work = Box<dyn FnOnce() + Send>;

/// A thread that is wanted, and the channel to the caller that waits for it.
struct Order {
    name: String,
    work: Work,
    started: Sender<io::Result<JoinHandle<()>>>,
}

/// `None` where it could not be started: then callers start their own.
static STARTER: OnceLock<Option<Sender<Order>>> = OnceLock::new();

/// Starts a thread of the process's own priority.
///
/// # Errors
/// The system has no more threads to give.
pub(crate) fn start(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let Some(starter) = STARTER.get_or_init(begin) else {
        return Builder::new()
            .name(name.to_owned())
            .stack_size(STACK_BYTES)
            .spawn(work);
    };
    let (started, thread) = mpsc::channel();
    let order = Order {
        name: name.to_owned(),
        work: Box::new(work),
        started,
    };
    let gone = |_| io::Error::other("the thread spawner has exited");
    starter
        .send(order)
        .map_err(|error| gone(error.to_string()))?;
    thread.recv().map_err(|error| gone(error.to_string()))?
}

fn begin() -> Option<Sender<Order>> {
    let (starter, orders) = mpsc::channel();
    let builder = Builder::new().name("trilith-threads".to_owned());
    match builder.spawn(move || serve(&orders)) {
        Ok(_never_ends) => Some(starter),
        Err(error) => {
            tracing::warn!(%error, "cannot start the thread spawner; new threads may inherit a low priority");
            None
        }
    }
}

fn serve(orders: &Receiver<Order>) {
    for order in orders {
        let started = Builder::new()
            .name(order.name)
            .stack_size(STACK_BYTES)
            .spawn(order.work);
        // The caller waits for it.
        let _ = order.started.send(started);
    }
}
