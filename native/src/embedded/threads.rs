//! Spawns threads with the default scheduling policy.
//!
//! A new thread inherits the scheduling policy of its parent. Threads are started on first use, possibly by a background
//! thread, so a single spawner thread with the default policy starts all of them.

use std::io;
use std::sync::OnceLock;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{Builder, JoinHandle};

/// The stack size of each thread, sized for Lua scripts.
pub(crate) const STACK_BYTES: usize = 8 << 20;
#[cfg(feature = "server")]
const _: () = assert!(STACK_BYTES >= trilith_lua::STACK_BYTES);

type Work = Box<dyn FnOnce() + Send>;

struct SpawnRequest {
    name: String,
    work: Work,
    reply: Sender<io::Result<JoinHandle<()>>>,
}

/// The channel to the spawner thread. `None` if it could not be started, in which case callers spawn threads directly.
static SPAWNER: OnceLock<Option<Sender<SpawnRequest>>> = OnceLock::new();

/// Starts a thread with the process's default priority.
///
/// # Errors
/// Fails if the OS cannot create another thread.
pub(crate) fn start(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let Some(spawner) = SPAWNER.get_or_init(start_spawner) else {
        return builder(name.to_owned()).spawn(work);
    };
    let (reply, result) = mpsc::channel();
    let request = SpawnRequest {
        name: name.to_owned(),
        work: Box::new(work),
        reply,
    };
    let exited = || io::Error::other("the thread spawner has exited");
    spawner.send(request).map_err(|_| exited())?;
    result.recv().map_err(|_| exited())?
}

fn builder(name: String) -> Builder {
    Builder::new().name(name).stack_size(STACK_BYTES)
}

fn start_spawner() -> Option<Sender<SpawnRequest>> {
    let (spawner, requests) = mpsc::channel();
    let builder = Builder::new().name("trilith-threads".to_owned());
    match builder.spawn(move || run_spawner(&requests)) {
        Ok(_detached) => Some(spawner),
        Err(error) => {
            tracing::warn!(%error, "cannot start the thread spawner; new threads may inherit a low priority");
            None
        }
    }
}

fn run_spawner(requests: &Receiver<SpawnRequest>) {
    for request in requests {
        let result = builder(request.name).spawn(request.work);
        // The caller is waiting for the result, so this cannot fail.
        let _ = request.reply.send(result);
    }
}
