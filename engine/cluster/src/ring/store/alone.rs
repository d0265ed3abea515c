//! Writes of ranges that this node holds alone: logged and applied without their replicas' state machines.

use super::{LocalEntry, RangeStore, Ticket};
use trilith_redis::command::Reply;
use trilith_store::db::Replies;
use trilith_store::{Result, Runtime, Storage};

/// The replies to such entries. They are complete once the ticket of their append is
/// [finished](RangeStore::finish_local).
pub type LocalReplies = Replies<Reply>;

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Logs entries of ranges that this node holds alone.
    ///
    /// # Errors
    /// `Full` or `ReadOnly` while the log is being repaired; any other error is final. `entries` is not read in either
    /// case.
    pub fn append_local(
        &self,
        entries: impl Iterator<Item = LocalEntry>,
        replies: &LocalReplies,
    ) -> Result<Ticket> {
        self.ranges().append_local(entries, replies).map(Ticket)
    }

    /// Waits until what was logged this way, up to the ticket, is as durable as the store's entries have to be, and has
    /// been applied.
    ///
    /// # Errors
    /// Final: `Unknown`, or why an entry could not be applied.
    pub async fn finish_local(&self, ticket: Ticket) -> Result<()> {
        self.ranges().finish(ticket.0).await
    }
}
