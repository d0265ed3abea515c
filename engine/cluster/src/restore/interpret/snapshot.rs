//! Passes the values of a snapshot to the sink: [in bulk](Bulk) while it offers that, and otherwise as commands.

use bytes::Bytes;
use trilith_redis::archive::StringCommands;
use trilith_redis::archive::rdb::{ElementDeadline, Piece};
use trilith_store::Result;

use super::{Hold, Interpreter, Key};
use crate::restore::{Bulk, Sink};

impl<K: Sink> Interpreter<'_, K> {
    /// Commands that are yet to be sent have to come first.
    fn bulk(&mut self) -> Option<&mut dyn Bulk> {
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
            return Box::pin(self.put(key, Bytes::copy_from_slice(value), deadline_ms)).await;
        }
        if let Some(deadline_ms) = self.deadline_for_sink(&key, deadline_ms, Hold::of_string(value))
            && let Some(bulk) = self.bulk()
        {
            bulk.put_string((key.database as u8, &key.name), value, deadline_ms)?;
        }
        self.drain_bulk().await
    }

    /// Makes room for a collection or a long string. Returns its deadline in the sink, or `None` if it has expired for good.
    pub(in crate::restore) async fn begin_value(
        &mut self,
        key: &Key,
        deadline_ms: u64,
    ) -> Result<Option<u64>> {
        if self.bulk().is_none() {
            Box::pin(self.delete(key)).await?;
        }
        Ok(self.deadline_for_sink(key, deadline_ms, Hold::Collections))
    }

    /// Loads the next part of a long string, or `None` after the last.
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

    /// `in_sink_ms` is what [`Self::begin_value`] has made of the deadline.
    pub(in crate::restore) async fn end_value(
        &mut self,
        key: &Key,
        deadline_ms: u64,
        in_sink_ms: u64,
    ) -> Result<()> {
        match self.bulk() {
            Some(bulk) => bulk.end_value((key.database as u8, &key.name), in_sink_ms),
            None => Box::pin(self.set_deadline(key, deadline_ms)).await,
        }
    }
}
