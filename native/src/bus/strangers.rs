//! Connections that are not authenticated yet. There is room for so many of them, and the newest gets it: a client that
//! holds connections open and says nothing keeps no node out.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// See the module.
pub(super) struct Strangers {
    most: usize,
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    admitted: u64,
    /// By when they came. Dropped, it ends one.
    ends: VecDeque<(u64, oneshot::Sender<()>)>,
}

/// One connection's place. Dropped, it is free.
pub(super) struct Stranger {
    number: u64,
    end: oneshot::Receiver<()>,
    strangers: Arc<Strangers>,
}

impl Strangers {
    pub(super) fn new(most: usize) -> Arc<Self> {
        Arc::new(Self {
            most,
            registry: Mutex::default(),
        })
    }

    /// A place, for which the oldest has to go if there is none.
    pub(super) fn admit(self: &Arc<Self>) -> Stranger {
        let mut registry = self.registry.lock();
        if registry.ends.len() >= self.most {
            registry.ends.pop_front();
        }
        let number = registry.admitted;
        registry.admitted += 1;
        let (keep, end) = oneshot::channel();
        registry.ends.push_back((number, keep));
        Stranger {
            number,
            end,
            strangers: Arc::clone(self),
        }
    }
}

impl Stranger {
    /// Ready when a newer one needs the place.
    pub(super) async fn crowded_out(&mut self) {
        // Nothing is ever sent.
        let _dropped = (&mut self.end).await;
    }
}

impl Drop for Stranger {
    fn drop(&mut self) {
        let ends = &mut self.strangers.registry.lock().ends;
        ends.retain(|&(number, _)| number != self.number);
    }
}
