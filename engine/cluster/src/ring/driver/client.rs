//! The client on whose behalf commands run. If the client disconnected during an outage, its writes are dropped (rule 17):
//! the client has probably retried them on another node, followed by later writes.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use trilith_store::MaybeSync;

/// A wait for a leader that is shorter than this counts as a normal leadership transfer rather than an outage.
pub const MAX_HANDOVER_WAIT_MS: u64 = 200;

/// The connection of a client.
pub trait Client: MaybeSync {
    /// Whether the client has closed its side, even if unread input remains. Called only after an outage, because some
    /// clients half-close and still wait for their replies.
    fn has_hung_up(&self) -> bool {
        false
    }
}

/// A client that never hangs up.
impl Client for () {}

/// A client's connection state for the duration of one driver call.
pub struct Caller<'a> {
    client: &'a dyn Client,
    is_disconnected: AtomicBool,
}

impl<'a> Caller<'a> {
    pub fn new(client: &'a dyn Client, is_disconnected: bool) -> Self {
        Self {
            client,
            is_disconnected: is_disconnected.into(),
        }
    }

    /// Creates a caller for the node itself, or for a client whose connection is not monitored.
    pub fn internal() -> Self {
        Self::new(&(), false)
    }

    /// Checks whether the client has disconnected. Called after an outage or a wait for a leader.
    pub fn check(&self) {
        self.is_disconnected
            .fetch_or(self.client.has_hung_up(), Relaxed);
    }

    /// Whether any check has found the connection closed.
    #[inline]
    pub fn is_disconnected(&self) -> bool {
        self.is_disconnected.load(Relaxed)
    }
}
