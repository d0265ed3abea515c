//! Passes RDB values to the sink: [in bulk](BulkSink) while the sink supports it, and otherwise as commands.

use bytes::Bytes;
use trilith_redis::archive::StringCommands;
use trilith_redis::archive::rdb::{ElementDeadline, Piece};
use trilith_store::Result;

use super::{DeadlineDeferral, Interpreter, Key};
use crate::restore::{BulkSink, Sink};

impl<K: Sink> Interpreter<'_, K> {
    /// Returns the sink's bulk interface, or `None` if it has none or buffered commands must be sent first.
    fn bulk(&mut self) -> Option<&mut dyn BulkSink> {
        self.sink.bulk().filter(|_| self.batch.is_empty())
    }

    async fn drain_bulk(&mut self) -> Result<()> {
        if self.bulk().is_some_and(|bulk| bulk.is_full()) {
            Box::pin(self.sink.run(Vec::new())).await?;
        }
        Ok(())
    }

    pub(in crate::restore) async fn load_string(
        &mut self,
        key: Key,
        value: &[u8],
        deadline_ms: u64,
    ) -> Result<()> {
        if self.bulk().is_none() {
            return Box::pin(self.put_string(key, Bytes::copy_from_slice(value), deadline_ms))
                .await;
        }
        let min_level = DeadlineDeferral::for_string(value);
        if let Some(deadline_ms) = self.deadline_for_sink(&key, deadline_ms, min_level)
            && let Some(bulk) = self.bulk()
        {
            bulk.put_string((key.database as u8, &key.name), value, deadline_ms)?;
        }
        self.drain_bulk().await
    }

    /// Starts a collection or long string, deleting any previous value. Returns its deadline in the sink, or `None` if it
    /// has expired.
    pub(in crate::restore) async fn begin_value(
        &mut self,
        key: &Key,
        deadline_ms: u64,
    ) -> Result<Option<u64>> {
        if self.bulk().is_none() {
            Box::pin(self.delete(key)).await?;
        }
        Ok(self.deadline_for_sink(key, deadline_ms, DeadlineDeferral::Collections))
    }

    /// Loads the next part of a long string. `part` is `None` after the last one.
    pub(in crate::restore) async fn load_string_part(
        &mut self,
        key: &Key,
        string: &mut StringCommands,
        part: Option<Bytes>,
    ) -> Result<()> {
        match (self.bulk(), part) {
            (Some(bulk), Some(part)) => {
                bulk.add_string_part((key.database as u8, &key.name), part)?
            }
            (Some(_), None) => {}
            (None, part) => Box::pin(self.send_string_part(key, string, part)).await?,
        }
        self.drain_bulk().await
    }

    pub(in crate::restore) async fn load_piece(
        &mut self,
        key: &Key,
        mut piece: Piece,
        deadlines: &[ElementDeadline],
    ) -> Result<()> {
        self.expire_elements(key, &mut piece, deadlines);
        match self.bulk() {
            Some(bulk) => bulk.add_piece((key.database as u8, &key.name), piece)?,
            None => Box::pin(self.send_piece(key, piece)).await?,
        }
        self.drain_bulk().await
    }

    /// Completes a value. `sink_deadline_ms` is the result of [`Self::begin_value`].
    pub(in crate::restore) async fn end_value(
        &mut self,
        key: &Key,
        deadline_ms: u64,
        sink_deadline_ms: u64,
    ) -> Result<()> {
        match self.bulk() {
            Some(bulk) => bulk.end_value((key.database as u8, &key.name), sink_deadline_ms),
            None => Box::pin(self.set_deadline(key, deadline_ms)).await,
        }
    }
}
