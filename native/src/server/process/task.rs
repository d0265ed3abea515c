//! Erases the types of tokio's tasks.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Spawns a [`boxed`] task on the current runtime.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(boxed(task))
}

/// Boxes a task before it is spawned. Tokio is otherwise compiled four times for each type of future.
pub(crate) fn boxed(
    task: impl Future<Output = ()> + Send + 'static,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(task)
}
