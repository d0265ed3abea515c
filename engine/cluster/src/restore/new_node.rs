//! A new node as a sink. The values of snapshots are sorted and written straight to tables, without a log or a compaction.
//!
//! That is not atomic, so the node's directory is of no use unless the load has [finished](NewNode::finish).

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

use super::{Bulk, Sink};
use crate::ring::driver::Driver;

/// The size of a sorted run. Larger ones are sorted more slowly than more of them are merged.
const MAX_RUN_BYTES: u64 = 16 << 20;

/// A node that is alone, keeps no archive, and has never had a key.
pub struct NewNode<S: Storage, R: Runtime> {
    node: Driver<S, R>,
    /// `None` once the tables are written.
    pending: Option<Box<Pending<S, R>>>,
}

struct Pending<S: Storage, R: Runtime> {
    encoder: BulkEncoder,
    records: Sorter<S, R>,
    /// A collection is built in memory up to this size. Its other pieces become commands, which run afterwards.
    max_collection_bytes: u64,
    overflows: bool,
    /// Those commands by the numbers of their collections, and the collections that no later value has replaced.
    commands: Sorter<S, R>,
    overflowed: BTreeMap<(u8, Bytes), u64>,
    collections: u64,
}

impl<S: Storage, R: Runtime> NewNode<S, R> {
    pub fn new(node: Driver<S, R>) -> Self {
        let context = node.store().ranges().context();
        let share = context.options().memory_bytes as u64 / 8;
        let sorter = || Sorter::new(Arc::clone(context), share.min(MAX_RUN_BYTES) as usize);
        let pending = Pending {
            encoder: BulkEncoder::new(node.mode(), context.runtime().seed()),
            records: sorter(),
            max_collection_bytes: share,
            overflows: false,
            commands: sorter(),
            overflowed: BTreeMap::new(),
            collections: 0,
        };
        Self {
            node,
            pending: Some(Box::new(pending)),
        }
    }

    /// The node, which may lack keys until [`Self::finish`] is called.
    pub fn node(&self) -> &Driver<S, R> {
        &self.node
    }

    /// Stores the values so far. Later ones arrive as commands.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn finish(&mut self) -> Result<()> {
        let Some(mut pending) = self.pending.take() else {
            return Ok(());
        };
        pending.write_tables(&self.node).await?;
        for (range, payload) in pending.encoder.into_payloads() {
            check(self.node.log_payload(range, payload).await)?;
        }
        let wanted: BTreeSet<_> = pending
            .overflowed
            .values()
            .map(|number| number.to_be_bytes())
            .collect();
        let mut commands = pending.commands.sorted().await?;
        while let Some((number, command)) = commands.peek().await? {
            if wanted.contains(number) {
                self.node
                    .run(vec![Command::decode(command)?])
                    .await?
                    .into_iter()
                    .try_for_each(check)?;
            }
            commands.consume();
        }
        Ok(())
    }
}

impl<S: Storage, R: Runtime> Sink for NewNode<S, R> {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        if let Some(pending) = self.pending.as_mut().filter(|_| batch.is_empty()) {
            pending.records.spill_if_full().await?;
            return pending.commands.spill_if_full().await.map(|()| Vec::new());
        }
        Box::pin(self.finish()).await?;
        self.node.run(batch).await
    }

    fn bulk(&mut self) -> Option<&mut dyn Bulk> {
        Some(&mut **self.pending.as_mut()?)
    }

    fn is_single_node(&self) -> bool {
        true
    }

    fn mode(&self) -> Mode {
        self.node.mode()
    }
}

impl<S: Storage, R: Runtime> Bulk for Pending<S, R> {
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
        if self.overflows {
            return piece
                .commands(name)
                .into_iter()
                .try_for_each(|words| self.defer(database, words));
        }
        self.overflows =
            self.encoder.add_piece(piece).map_err(Abort::into_error)? > self.max_collection_bytes;
        Ok(())
    }

    fn end_value(&mut self, (database, name): (u8, &Bytes), mut deadline_ms: u64) -> Result<()> {
        self.overflowed.remove(&(database, name.clone()));
        if std::mem::take(&mut self.overflows) {
            self.overflowed
                .insert((database, name.clone()), self.collections);
            // It must not expire before its last piece.
            if let at_ms @ 1.. = std::mem::take(&mut deadline_ms) {
                self.defer(
                    database,
                    vec!["PEXPIREAT".into(), name.clone(), at_ms.to_string().into()],
                )?;
            }
        }
        self.collections += 1;
        self.encoder
            .end_value(
                (database, name),
                deadline_ms,
                &mut emit_to(&mut self.records),
            )
            .map_err(Abort::into_error)
    }

    fn is_full(&self) -> bool {
        self.records.is_full() || self.commands.is_full()
    }
}

impl<S: Storage, R: Runtime> Pending<S, R> {
    fn defer(&mut self, database: u8, mut words: Vec<Bytes>) -> Result<()> {
        let Ok(Parsed::Store(command)) = parse(&mut words) else {
            return Err(Error::corrupt(
                "loading a snapshot",
                "cannot convert a value to commands",
            ));
        };
        let mut encoded = Vec::new();
        command.in_database(database).encode(&mut encoded);
        self.commands
            .push(&[&self.collections.to_be_bytes()], &[&encoded]);
        Ok(())
    }

    /// Of several records with one key, the last counts.
    async fn write_tables(&mut self, node: &Driver<S, R>) -> Result<()> {
        let (mut load, mut sorted) = (node.store().ranges().load(), self.records.sorted().await?);
        let (mut key, mut record) = (Vec::new(), Vec::new());
        while let Some(next) = sorted.peek().await? {
            next.0.clone_into(&mut key);
            next.1.clone_into(&mut record);
            sorted.consume();
            let (value, meta) = split(&record)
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
        records.push(
            &[key],
            &[
                &[meta.value_type.number()],
                &meta.deadline_ms.to_le_bytes(),
                value,
            ],
        )
    }
}

fn split(record: &[u8]) -> Option<(&[u8], Meta)> {
    let mut decoder = Decoder::new(record);
    let meta = Meta {
        value_type: ValueType::new(decoder.u8()?)?,
        deadline_ms: decoder.u64()?,
    };
    Some((decoder.rest(), meta))
}

fn check(reply: Reply) -> Result<()> {
    match reply {
        Reply::Error(why) => Err(Error::new(ErrorKind::Failed, "loading a snapshot", why)),
        _ => Ok(()),
    }
}
