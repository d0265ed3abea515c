//! Limits the replies that are gathered outside a [`State`](super::State): lists of keys, and the parts of a command.

use super::{Quota, Reply};

/// The memory that replies may take, and how much of it they have taken.
pub struct ReplyQuota {
    max_bytes: u64,
    used_bytes: u64,
}

impl ReplyQuota {
    pub fn new(max_bytes: u64) -> Self {
        Self {
            max_bytes,
            used_bytes: 0,
        }
    }

    /// Charges for a reply that is kept.
    ///
    /// # Errors
    /// The quota is exceeded: the reply to send instead.
    pub fn charge(&mut self, reply: &Reply) -> Result<(), Reply> {
        self.used_bytes += reply.logical_bytes();
        match self.used_bytes > self.max_bytes {
            true => Err(Quota::Memory(self.max_bytes).refusal()),
            false => Ok(()),
        }
    }
}
