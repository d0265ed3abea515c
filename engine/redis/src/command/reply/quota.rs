//! A quota for replies that are assembled outside a [`State`](crate::command::State): key listings, and the parts of a split
//! command.

use crate::command::{Quota, Reply};

/// A memory limit for replies, and the amount used so far.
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

    /// Charges a retained reply to the quota.
    ///
    /// # Errors
    /// The error reply to send instead, if the quota is exceeded.
    pub fn charge(&mut self, reply: &Reply) -> Result<(), Reply> {
        self.used_bytes += reply.logical_bytes();
        match self.used_bytes > self.max_bytes {
            true => Err(Quota::Memory(self.max_bytes).error_reply()),
            false => Ok(()),
        }
    }
}
