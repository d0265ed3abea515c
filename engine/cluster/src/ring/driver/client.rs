//! The client on whose behalf commands run. Its writes are dropped if it has hung up during an outage (rule 17): it has
//! probably sent them again elsewhere, and later ones too.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use trilith_store::MaybeSync;

/// A shorter wait for a leader is a handover, which a healthy node has too.
pub const BRIEF_MS: u64 = 200;

/// The connection of a client.
pub trait Client: MaybeSync {
    /// Whether the client has closed its side, even if input is left to read. It is asked only after an outage, because
    /// some clients close their side and still wait for the replies.
    fn has_hung_up(&self) -> bool {
        false
    }
}

/// A client that never hangs up.
impl Client for () {}

/// A client during one call of the driver.
pub struct Caller<'a> {
    client: &'a dyn Client,
    is_gone: AtomicBool,
}

impl<'a> Caller<'a> {
    pub fn new(client: &'a dyn Client, is_gone: bool) -> Self {
        Self {
            client,
            is_gone: is_gone.into(),
        }
    }

    /// The node itself, or a client that is not watched.
    pub fn internal() -> Self {
        Self::new(&(), false)
    }

    /// Asks the client's connection, after an outage or a wait for a leader.
    pub fn check(&self) {
        self.is_gone.fetch_or(self.client.has_hung_up(), Relaxed);
    }

    /// Whether any check has found the connection closed.
    #[inline]
    pub fn is_gone(&self) -> bool {
        self.is_gone.load(Relaxed)
    }
}
