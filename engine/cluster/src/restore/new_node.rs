//! Bulk loading into a new node. RDB values are sorted and written directly to SSTables, bypassing the WAL and compaction.
//!
//! The load is not atomic, so the node's data directory is unusable until it has [finished](NewNode::finish).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::Mode;
use trilith_redis::archive::rdb::Piece;
use trilith_redis::command::{BulkEncoder, Command, Parsed, Reply, parse};
use trilith_store::abort::Abort;
use trilith_store::codec::Decoder;
use trilith_store::db::{Meta, Sorter};
use trilith_store::record::ValueType;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

use super::{BulkSink, Sink};
use crate::ring::driver::Driver;

/// The maximum size of a sorted run. Sorting larger runs costs more than merging additional ones.
const MAX_RUN_BYTES: u64 = 16 << 20;

/// A sink for a single node that has no archive and has never held a key.
pub struct NewNode<S: Storage, R: Runtime> {
    node: Driver<S, R>,
    /// `None` once the SSTables are written.
    bulk_load: Option<Box<BulkLoad<S, R>>>,
}

struct BulkLoad<S: Storage, R: Runtime> {
    encoder: BulkEncoder,
    records: Sorter<S, R>,
    /// The size up to which a collection is built in memory. Its remaining elements become commands that run after the bulk
    /// load.
    max_collection_bytes: u64,
    is_overflowing: bool,
    /// The deferred commands, keyed by collection number. `overflowed` maps each key that has such commands to its
    /// collection number. A key is removed from that map when a later value replaces its collection.
    commands: Sorter<S, R>,
    overflowed: BTreeMap<(u8, Bytes), u64>,
    collection_number: u64,
}

impl<S: Storage, R: Runtime> NewNode<S, R> {
    pub fn new(node: Driver<S, R>) -> Self {
        let context = node.store().ranges().context();
        let memory_share = context.options().memory_bytes as u64 / 8;
        let run_bytes = memory_share.min(MAX_RUN_BYTES) as usize;
        let sorter = || Sorter::new(Arc::clone(context), run_bytes);
        let bulk_load = BulkLoad {
            encoder: BulkEncoder::new(node.mode(), context.runtime().seed()),
            records: sorter(),
            max_collection_bytes: memory_share,
            is_overflowing: false,
            commands: sorter(),
            overflowed: BTreeMap::new(),
            collection_number: 0,
        };
        Self {
            node,
            bulk_load: Some(Box::new(bulk_load)),
        }
    }

    /// Returns the node, which may lack keys until [`Self::finish`] is called.
    pub fn node(&self) -> &Driver<S, R> {
        &self.node
    }

    /// Writes the values loaded so far. Later values are loaded as commands.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn finish(&mut self) -> Result<()> {
        let Some(mut bulk_load) = self.bulk_load.take() else {
            return Ok(());
        };
        bulk_load.write_tables(&self.node).await?;
        for (range, payload) in bulk_load.encoder.into_payloads() {
            check_reply(self.node.log_payload(range, payload).await)?;
        }
        let numbers = bulk_load.overflowed.values();
        let live: BTreeSet<_> = numbers.map(|number| number.to_be_bytes()).collect();
        let mut commands = bulk_load.commands.sorted().await?;
        while let Some((number, command)) = commands.peek().await? {
            if live.contains(number) {
                let replies = self.node.run(vec![Command::decode(command)?]).await?;
                replies.into_iter().try_for_each(check_reply)?;
            }
            commands.consume();
        }
        Ok(())
    }
}

impl<S: Storage, R: Runtime> Sink for NewNode<S, R> {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        if let Some(bulk_load) = self.bulk_load.as_mut().filter(|_| batch.is_empty()) {
            bulk_load.records.spill_if_full().await?;
            bulk_load.commands.spill_if_full().await?;
            return Ok(Vec::new());
        }
        Box::pin(self.finish()).await?;
        self.node.run(batch).await
    }

    fn bulk(&mut self) -> Option<&mut dyn BulkSink> {
        Some(&mut **self.bulk_load.as_mut()?)
    }

    fn is_single_node(&self) -> bool {
        true
    }

    fn mode(&self) -> Mode {
        self.node.mode()
    }
}

impl<S: Storage, R: Runtime> BulkSink for BulkLoad<S, R> {
    fn put_string(&mut self, key: (u8, &[u8]), value: &[u8], deadline_ms: u64) -> Result<()> {
        if !self.overflowed.is_empty() {
            self.overflowed
                .remove(&(key.0, Bytes::copy_from_slice(key.1)));
        }
        self.encoder
            .put_string(key, value, deadline_ms, &mut emit_to(&mut self.records))
            .map_err(Abort::into_error)
    }

    fn add_string_part(&mut self, (database, name): (u8, &Bytes), part: Bytes) -> Result<()> {
        self.encoder
            .add_string_part((database, name), part, &mut emit_to(&mut self.records))
            .map_err(Abort::into_error)
    }

    fn add_piece(&mut self, (database, name): (u8, &Bytes), piece: Piece) -> Result<()> {
        if self.is_overflowing {
            let mut commands = piece.commands(name).into_iter();
            return commands.try_for_each(|args| self.defer(database, args));
        }
        let bytes = self.encoder.add_piece(piece).map_err(Abort::into_error)?;
        self.is_overflowing = bytes > self.max_collection_bytes;
        Ok(())
    }

    fn end_value(&mut self, (database, name): (u8, &Bytes), mut deadline_ms: u64) -> Result<()> {
        self.overflowed.remove(&(database, name.clone()));
        if std::mem::take(&mut self.is_overflowing) {
            self.overflowed
                .insert((database, name.clone()), self.collection_number);
            // Defer the deadline, so that the collection cannot expire before its last elements are added.
            if let at_ms @ 1.. = std::mem::take(&mut deadline_ms) {
                let args = vec!["PEXPIREAT".into(), name.clone(), at_ms.to_string().into()];
                self.defer(database, args)?;
            }
        }
        self.collection_number += 1;
        let mut emit = emit_to(&mut self.records);
        self.encoder
            .end_value((database, name), deadline_ms, &mut emit)
            .map_err(Abort::into_error)
    }

    fn is_full(&self) -> bool {
        self.records.is_full() || self.commands.is_full()
    }
}

impl<S: Storage, R: Runtime> BulkLoad<S, R> {
    fn defer(&mut self, database: u8, mut args: Vec<Bytes>) -> Result<()> {
        let Ok(Parsed::Store(command)) = parse(&mut args) else {
            let detail = "cannot convert a value to commands";
            return Err(Error::corrupt("loading a snapshot", detail));
        };
        let mut encoded = Vec::new();
        command.in_database(database).encode(&mut encoded);
        self.commands
            .push(&[&self.collection_number.to_be_bytes()], &[&encoded]);
        Ok(())
    }

    /// Writes the sorted records to SSTables. For duplicate keys, the last record wins.
    async fn write_tables(&mut self, node: &Driver<S, R>) -> Result<()> {
        let (mut load, mut sorted) = (
            node.store().ranges().begin_initial_load(),
            self.records.sorted().await?,
        );
        let (mut key, mut record) = (Vec::new(), Vec::new());
        while let Some(next) = sorted.peek().await? {
            next.0.clone_into(&mut key);
            next.1.clone_into(&mut record);
            sorted.consume();
            let (value, meta) = decode_record(&record)
                .ok_or_else(|| Error::corrupt("reading a temporary file", "malformed record"))?;
            if sorted.peek().await?.is_some_and(|(next, _)| next == key) {
                self.encoder.discard(&key, value, meta);
            } else {
                self.encoder.count(&key, meta);
                load.add(&key, value, meta).await?;
            }
        }
        load.commit().await
    }
}

fn emit_to<S: Storage, R: Runtime>(records: &mut Sorter<S, R>) -> impl FnMut(&[u8], &[u8], Meta) {
    |key, value, meta| {
        let value_type = [meta.value_type.number()];
        let deadline = meta.deadline_ms.to_le_bytes();
        records.push(&[key], &[&value_type, &deadline, value])
    }
}

fn decode_record(record: &[u8]) -> Option<(&[u8], Meta)> {
    let mut decoder = Decoder::new(record);
    let meta = Meta {
        value_type: ValueType::new(decoder.u8()?)?,
        deadline_ms: decoder.u64()?,
    };
    Some((decoder.rest(), meta))
}

fn check_reply(reply: Reply) -> Result<()> {
    match reply {
        Reply::Error(reason) => Err(Error::new(ErrorKind::Failed, "loading a snapshot", reason)),
        _ => Ok(()),
    }
}
