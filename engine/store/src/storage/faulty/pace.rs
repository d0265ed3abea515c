//! Slow disks: the wait before a `settle` call begins.

use std::pin::Pin;
use std::sync::Arc;

use super::FaultyStorage;
use crate::task::Task;
use crate::{Durability, MaybeSend, MaybeSync};

/// Draws a wait for each `settle` call.
pub(super) type Pace = Arc<dyn Draw>;

pub(super) trait Draw: MaybeSend + MaybeSync {
    fn draw(&self, to: Durability) -> Pin<Box<dyn Task>>;
}

impl<D, W> Draw for D
where
    D: Fn(Durability) -> W + MaybeSend + MaybeSync,
    W: Task + 'static,
{
    fn draw(&self, to: Durability) -> Pin<Box<dyn Task>> {
        Box::pin(self(to))
    }
}

impl FaultyStorage {
    /// Simulates disk latency: each later `settle` call first awaits the future that `draw` returns.
    ///
    /// This keeps writes in flight long enough for a crash to lose them. Call it again on the storage that a restart
    /// returns.
    pub fn set_pace<W: Future<Output = ()> + MaybeSend + 'static>(
        &self,
        draw: impl Fn(Durability) -> W + MaybeSend + MaybeSync + 'static,
    ) {
        self.core.state.lock().pace = Some(Arc::new(draw));
    }
}
