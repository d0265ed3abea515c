//! What a Redis replica receives: an RDB snapshot, and the commands of all later entries.
//!
//! The commands are those of the AOF, but do not pass through its feed, which may be off and makes apply wait when it is
//! full. Nothing here may delay apply: a subscription that falls too far behind is ended instead.

mod deferred;
mod snapshot;
mod stream;
mod subscription;

use super::Archiver;
use trilith_store::db::closing;
use trilith_store::{Result, Runtime, Storage};

pub use snapshot::{ReplicaSnapshot, SnapshotReader};
pub(super) use stream::Stream;
pub use stream::StreamPosition;
pub use subscription::{Backlog, Ended, Subscription};

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Pins the present state, and subscribes to the entries after it. At most `max_bytes` may wait to be read.
    pub async fn subscribe(
        &self,
        max_bytes: usize,
    ) -> Result<(ReplicaSnapshot<S, R>, Subscription<S, R>)> {
        self.db.upgrade()?.await_counts().await?;
        self.between_batches(move |this| {
            let (start, archiver) = (this.start()?, this.myself.upgrade().ok_or_else(closing)?);
            // Libraries change by no entry, so this lock puts each change on one side of the snapshot.
            let libraries = this.libraries.lock();
            let codes = libraries.codes.clone().unwrap_or_default();
            let snapshot = ReplicaSnapshot::new(archiver.clone(), start, codes);
            Ok(Some((snapshot, Subscription::new(archiver, max_bytes))))
        })
        .await
    }

    /// The end of the replication stream, without the commands that no subscription has generated yet.
    pub fn stream_position(&self) -> StreamPosition {
        self.stream.end().known
    }

    /// The end of the replication stream, after every write that a read has seen so far.
    pub async fn exact_stream_position(&self) -> Result<StreamPosition> {
        let end = self.between_batches(|this| Ok(Some(this.stream.end())));
        end.await?.resolve(&self.db.upgrade()?).await
    }

    /// Adds a PING to the stream, by which replicas tell an idle primary from a failed one.
    pub fn ping_replicas(&self) {
        self.stream.add_commands(b"*1\r\n$4\r\nPING\r\n");
    }

    /// Adds a REPLCONF GETACK to the stream, to which replicas reply with their offset.
    pub fn request_acknowledgements(&self) {
        self.stream
            .add_commands(b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n");
    }

    /// A number that grows whenever a range is replaced or removed as a whole.
    pub fn stream_gaps(&self) -> u64 {
        self.stream.gaps()
    }
}
