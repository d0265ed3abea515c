//! Simulated disk latency: a delay before each write or sync.

use std::pin::Pin;
use std::sync::Arc;

use super::FaultyStorage;
use crate::task::Task;
use crate::{Durability, MaybeSend, MaybeSync};

/// Generates the delay for each write or sync.
pub(super) type Latency = Arc<dyn LatencyModel>;

pub(super) trait LatencyModel: MaybeSend + MaybeSync {
    fn sample(&self, to: Durability) -> Pin<Box<dyn Task>>;
}

impl<D, W> LatencyModel for D
where
    D: Fn(Durability) -> W + MaybeSend + MaybeSync,
    W: Task + 'static,
{
    fn sample(&self, to: Durability) -> Pin<Box<dyn Task>> {
        Box::pin(self(to))
    }
}

impl FaultyStorage {
    /// Simulates disk latency: each later write or sync first awaits the future that `delay` returns.
    ///
    /// This keeps writes in flight long enough for a crash to lose them. Call it again on the storage that a restart
    /// returns.
    pub fn set_latency<W: Future<Output = ()> + MaybeSend + 'static>(
        &self,
        delay: impl Fn(Durability) -> W + MaybeSend + MaybeSync + 'static,
    ) {
        self.core.state.lock().latency = Some(Arc::new(delay));
    }
}
