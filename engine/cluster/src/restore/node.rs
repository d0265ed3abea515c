//! Implements `Sink` for a running node.

use super::sink::Sink;
use crate::ring::driver::{Consistency, Driver};
use trilith_redis::Mode;
use trilith_redis::command::{Command, Reply};
use trilith_store::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Sink for Driver<S, R> {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        if let Some(error) = self.failure() {
            return Err(error);
        }
        let replies = self.execute(batch, Consistency::default()).await;
        // An error reply may say only that the outcome is unknown, so return the store's underlying error.
        if replies.iter().any(Reply::is_error)
            && let Some(cause) = self.transient_error().or_else(|| self.failure())
        {
            return Err(cause);
        }
        Ok(replies)
    }

    fn mode(&self) -> Mode {
        Driver::mode(self)
    }
}
