//! Serves Redis replicas: an RDB snapshot, then the commands of all later entries.
//!
//! The commands are the same as the AOF's, but bypass its feed, which may be off and blocks apply when it is full. Nothing
//! here may delay apply: a subscription that falls too far behind is ended instead.

mod deferred;
mod snapshot;
mod stream;
mod subscription;

use super::Archiver;
use trilith_store::db::closing_error;
use trilith_store::{Result, Runtime, Storage};

pub use snapshot::{ReplicaSnapshot, SnapshotReader};
pub(super) use stream::Stream;
pub use stream::StreamPosition;
pub use subscription::{Backlog, EndReason, Subscription};

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Pins the current state, and subscribes to the entries after it. The unread backlog is limited to `max_bytes`.
    pub async fn subscribe(
        &self,
        max_bytes: usize,
    ) -> Result<(ReplicaSnapshot<S, R>, Subscription<S, R>)> {
        self.db.upgrade()?.await_counts().await?;
        self.between_batches(move |this| {
            let state = this.pin_state()?;
            let archiver = this.weak_self.upgrade().ok_or_else(closing_error)?;
            // Library changes are not log entries, so this lock orders each one before or after the snapshot.
            let libraries = this.libraries.lock();
            let sources = libraries.sources.clone().unwrap_or_default();
            let snapshot = ReplicaSnapshot::new(archiver.clone(), state, sources);
            Ok(Some((snapshot, Subscription::new(archiver, max_bytes))))
        })
        .await
    }

    /// The end of the replication stream, excluding deferred commands that no subscription has generated yet.
    pub fn stream_position(&self) -> StreamPosition {
        self.stream.end().known
    }

    /// The end of the replication stream, including every write that a read has observed so far.
    pub async fn exact_stream_position(&self) -> Result<StreamPosition> {
        let end = self.between_batches(|this| Ok(Some(this.stream.end())));
        end.await?.resolve(&self.db.upgrade()?).await
    }

    /// Adds a PING to the stream, which lets replicas distinguish an idle primary from a failed one.
    pub fn ping_replicas(&self) {
        self.stream.add_commands(b"*1\r\n$4\r\nPING\r\n");
    }

    /// Adds a REPLCONF GETACK to the stream, to which replicas reply with their offset.
    pub fn request_acknowledgements(&self) {
        self.stream
            .add_commands(b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n");
    }

    /// A counter that increases whenever a whole range is replaced or removed.
    pub fn stream_gap_count(&self) -> u64 {
        self.stream.gap_count()
    }
}
