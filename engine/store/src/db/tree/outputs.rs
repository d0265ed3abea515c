//! Writing the tables (and files of large values) that a flush or a compaction makes.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;

use super::Tree;
use super::flush::Frozen;
use super::view::View;
use super::writer::IN_MEMTABLE;
use crate::lsm::compaction::below::Below;
use crate::lsm::compaction::filter::Retain;
use crate::lsm::compaction::targets;
use crate::lsm::levels::{Deadlines, Edit, LAST, Span, TableMeta, ValuesFile, ValuesRef};
use crate::lsm::range_deletes::RangeDeletes;
use crate::lsm::sstable::{Compression, TableOptions, TableSummary, TableWriter};
use crate::lsm::values::{ValueRef, ValuesWriter};
use crate::record::{Kind, RangeDelete, Record};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

/// How much is handed to the storage at a time.
const STEP_BYTES: u64 = 1 << 20;

/// How much is written between two yields.
const SLICE_BYTES: u64 = 64 << 10;

/// Where large values come from, and which of them are to be written again.
pub(super) enum LargeValues<S: Storage> {
    /// Memtables, oldest first: all of them get a file.
    Memtables(Vec<Frozen>),
    /// The next record's, given with it.
    Given(Bytes),
    /// Tables: they stay where they are, but for those in these files, most of which is garbage.
    Tables {
        view: Arc<View<S>>,
        rewrite: Vec<u64>,
    },
}

/// The range deletes that go into the outputs, cut to fit.
pub(super) struct KeptDeletes {
    retain: Retain,
    own: RangeDeletes,
    /// What lies below; `None` if it may be anything.
    below: Option<Below>,
}

impl KeptDeletes {
    pub(super) fn new(retain: Retain, own: RangeDeletes, below: Option<Below>) -> Self {
        Self { retain, own, below }
    }

    fn clip(&self, start: &[u8], end: Option<&[u8]>) -> Vec<RangeDelete> {
        self.retain.range_deletes(&self.own, start, end, |span| {
            self.below
                .as_ref()
                .is_none_or(|below| below.may_hold_any(span))
        })
    }
}

/// See the module. Records come in order; a table ends only between two keys.
pub(crate) struct Outputs<S: Storage, R: Runtime> {
    tree: Arc<Tree<S, R>>,
    level: usize,
    large: LargeValues<S>,
    deletes: KeptDeletes,
    table: Option<TableWriter<S::Writer>>,
    /// The first key that the present table may hold.
    table_start: Vec<u8>,
    values: Option<(u64, ValuesWriter<S::Writer>)>,
    values_handed: u64,
    /// Bytes of the present table handed to the storage so far.
    handed: u64,
    /// Its bytes at the last yield.
    breathed: u64,
    edit: Edit,
    created: Vec<Object>,
}

impl<S: Storage, R: Runtime> Outputs<S, R> {
    /// Tables of `level`, with the range deletes that are to be kept.
    pub(super) fn new(
        tree: &Arc<Tree<S, R>>,
        level: usize,
        large: LargeValues<S>,
        deletes: KeptDeletes,
    ) -> Self {
        Self {
            tree: Arc::clone(tree),
            level,
            large,
            deletes,
            table: None,
            table_start: Vec::new(),
            values: None,
            values_handed: 0,
            handed: 0,
            breathed: 0,
            edit: Edit::default(),
            created: Vec::new(),
        }
    }

    /// Whether `key` is another key than that of the last record: only there may a table end.
    pub(crate) fn is_new_key(&self, key: &[u8]) -> bool {
        self.table
            .as_ref()
            .is_none_or(|table| table.last_key() != key)
    }

    /// Adds a record whose value is large enough to be separated.
    pub(crate) async fn add_large(
        &mut self,
        record: Record<'_>,
        value: Bytes,
        cut_before: bool,
    ) -> Result<()> {
        let len = value.len() as u64;
        self.large = LargeValues::Given(value);
        let reference = ValueRef {
            file: IN_MEMTABLE,
            offset: 0,
            stored_len: len,
            len,
        };
        let mut encoded = Vec::with_capacity(24);
        reference.encode(&mut encoded);
        let of = record.kind.value_type().unwrap_or_default();
        let record = Record {
            kind: Kind::PutSeparated(of),
            value: &encoded,
            ..record
        };
        self.add(record, cut_before).await
    }

    /// Bytes of the present table, about.
    pub(crate) fn table_bytes(&self) -> u64 {
        self.table.as_ref().map_or(0, TableWriter::estimated_bytes)
    }

    /// Bytes of the present file of large values.
    pub(crate) fn values_bytes(&self) -> u64 {
        (self.values.as_ref()).map_or(0, |(_, values)| values.appended_bytes())
    }

    /// Adds the next record, to a new table if `cut_before` says so.
    pub(crate) async fn add(&mut self, record: Record<'_>, cut_before: bool) -> Result<()> {
        if cut_before && self.table.is_some() {
            self.end_table(Some(record.key)).await?;
        }
        if self.table.is_none() {
            self.table = Some(self.begin_table(record.key).await?);
        }
        let rewritten = match record.kind {
            Kind::PutSeparated(_) => self.place_large(record.value, record.seq).await?,
            _ => None,
        };
        let Some(table) = &mut self.table else {
            return Ok(());
        };
        match rewritten {
            Some(reference) => table.add(Record {
                value: &reference,
                ..record
            })?,
            None => table.add(record)?,
        }
        let bytes = table.appended_bytes();
        if bytes >= self.handed + STEP_BYTES {
            self.hand_over().await?;
        } else if bytes >= self.breathed + SLICE_BYTES {
            self.breathed = bytes;
            self.tree.context.runtime.breathe().await;
        }
        Ok(())
    }

    /// Ends the last table and returns everything that was made. Removes it instead if that fails, or if adding the
    /// records has failed, as `added` says.
    pub(crate) async fn finish(self, added: Result<()>) -> Result<Edit> {
        self.finish_before(None, added).await
    }

    /// The same, without the range deletes from `end` on.
    pub(crate) async fn finish_before(
        mut self,
        end: Option<&[u8]>,
        added: Result<()>,
    ) -> Result<Edit> {
        let ended = match added {
            Ok(()) => self.end_last(end).await,
            failed => failed,
        };
        match ended {
            Ok(()) => Ok(self.edit),
            Err(error) => {
                self.abandon().await;
                Err(error)
            }
        }
    }

    async fn end_last(&mut self, end: Option<&[u8]>) -> Result<()> {
        let rest = self.deletes.clip(&self.table_start, end);
        if self.table.is_none() && !rest.is_empty() {
            self.table = Some(self.begin_table(&[]).await?);
        }
        self.end_table(end).await?;
        if let Some((id, values)) = self.values.take() {
            // The bytes that the references of tables are counted against.
            let bytes = values.stored_bytes();
            let file_bytes = values.finish().await?;
            self.count(file_bytes.saturating_sub(self.values_handed));
            self.edit.values.push(ValuesFile { id, bytes });
        }
        Ok(())
    }

    async fn begin_table(&mut self, first_key: &[u8]) -> Result<TableWriter<S::Writer>> {
        let id = self.tree.context.new_id();
        let writer = self.tree.context.storage.create(Object::Table(id)).await?;
        self.created.push(Object::Table(id));
        (self.handed, self.breathed) = (0, 0);
        let options = TableOptions {
            compression: if self.is_short_lived(first_key) {
                Compression::None
            } else {
                self.compression()
            },
            small_blocks: !self.tree.context.policy.saves_space,
            created_ms: self.tree.context.runtime.wall_ms(),
            creator: match self.level {
                0 => "flush".into(),
                level => format!("compaction to level {level}").into(),
            },
            ..TableOptions::default()
        };
        Ok(TableWriter::new(writer, id, options))
    }

    /// Whether a table is in one of the two top levels, which are small and rewritten all the time. It must overlap the last
    /// level, or it could be moved there as it is.
    /// A node does not compress such tables.
    fn is_short_lived(&self, first_key: &[u8]) -> bool {
        if self.tree.context.policy.saves_space || matches!(self.large, LargeValues::Given(_)) {
            return false;
        }
        let (levels, options) = (&self.tree.view().levels, &self.tree.compaction_options());
        self.level <= targets(levels, options).base.min(LAST - 1)
            && levels.bytes(LAST) > options.base_bytes / 4
            && levels.holder(LAST, first_key).is_some()
    }

    fn compression(&self) -> Compression {
        if self.tree.context.options.compress {
            Compression::Lz4
        } else {
            Compression::None
        }
    }

    /// Ends the present table before `end`, the next table's first key.
    async fn end_table(&mut self, end: Option<&[u8]>) -> Result<()> {
        let Some(mut table) = self.table.take() else {
            return Ok(());
        };
        for range in self.deletes.clip(&self.table_start, end) {
            table.add_range_delete(&range)?;
        }
        let handed = self.handed;
        let summary = table.finish().await?;
        self.count(summary.file_bytes.saturating_sub(handed));
        self.edit
            .add
            .push((self.level, Arc::new(meta_of(&summary))));
        self.table_start = end.unwrap_or_default().to_vec();
        Ok(())
    }

    /// Hands collected bytes to the storage, at the rate that compaction is limited to.
    async fn hand_over(&mut self) -> Result<()> {
        let Some(table) = &self.table else {
            return Ok(());
        };
        let bytes = table.appended_bytes() - self.handed;
        table.settle_written().await?;
        self.handed = table.appended_bytes();
        self.breathed = self.handed;
        self.count(bytes);
        self.tree.context.runtime.breathe().await;
        if self.tree.context.is_stopping() {
            return Err(Error::new(
                ErrorKind::Closed,
                "writing an SSTable",
                "the store is closing",
            ));
        }
        if let (Some(rate), true) = (
            self.tree.context.options.compaction_bytes_per_second,
            self.level > 0,
        ) {
            self.tree
                .context
                .runtime
                .sleep(Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64))
                .await;
        }
        Ok(())
    }

    fn count(&self, bytes: u64) {
        let counters = &self.tree.context.counters;
        let counter = if self.level == 0 {
            &counters.flush_bytes
        } else {
            &counters.compaction_write_bytes
        };
        counter.fetch_add(bytes, Relaxed);
    }

    /// Writes a separated value to a new values file, if it is in none yet or is to leave its own. Returns the new
    /// reference, if there is one.
    async fn place_large(&mut self, reference: &[u8], seq: u64) -> Result<Option<Vec<u8>>> {
        let reference = ValueRef::decode_in(reference, IN_MEMTABLE)?;
        let value = match &self.large {
            LargeValues::Given(value) => value.clone(),
            LargeValues::Memtables(all) => all
                .iter()
                .find(|frozen| seq <= frozen.seq)
                .and_then(|frozen| {
                    frozen
                        .memtable
                        .large(reference.offset & u64::from(u32::MAX))
                })
                .ok_or_else(|| {
                    Error::corrupt("flushing", "large value not found in its memtable")
                })?,
            LargeValues::Tables { rewrite, .. } if !rewrite.contains(&reference.file) => {
                return Ok(None);
            }
            LargeValues::Tables { view, .. } => self.fetch(view, &reference).await?,
        };
        if self.values.is_none() {
            let id = self.tree.context.new_id();
            let writer = self.tree.context.storage.create(Object::Table(id)).await?;
            self.created.push(Object::Table(id));
            self.values = Some((id, ValuesWriter::new(writer, id, self.compression())?));
            self.values_handed = 0;
        }
        let Some((_, values)) = &mut self.values else {
            return Ok(None);
        };
        let mut out = Vec::new();
        values.add(&value)?.encode(&mut out);
        if values.appended_bytes() >= self.values_handed + STEP_BYTES {
            values.settle_written().await?;
            let bytes = values.appended_bytes() - self.values_handed;
            self.values_handed += bytes;
            self.count(bytes);
        }
        Ok(Some(out))
    }

    async fn fetch(&self, view: &Arc<View<S>>, reference: &ValueRef) -> Result<Bytes> {
        let value = self.tree.fetch(view, reference).await?;
        value.ok_or_else(|| Error::corrupt("compacting", "record refers to a missing values file"))
    }

    /// Removes what was made so far, as the work has failed. What cannot be removed now is removed when the store is
    /// opened next.
    pub(crate) async fn abandon(self) {
        let Self {
            tree,
            created,
            table,
            values,
            ..
        } = self;
        drop((table, values));
        tree.context.discard(created).await;
    }
}

/// What the tree knows of a table without opening it.
fn meta_of(summary: &TableSummary) -> TableMeta {
    let properties = &summary.properties;
    let records = (properties.entries > 0).then_some(Span {
        start: &properties.smallest_key,
        end: Bound::Included(&*properties.largest_key),
    });
    let ranges = summary.range_span.as_ref();
    let ranges = ranges.map(|span| Span::between(&span.start, span.end.as_deref()));
    let span = Span::join_all(records.into_iter().chain(ranges)).unwrap_or(Span::ALL);
    TableMeta {
        id: summary.table,
        bytes: summary.file_bytes,
        smallest: span.start.into(),
        largest: span.end.map(Into::into),
        smallest_seq: properties.smallest_seq,
        largest_seq: properties.largest_seq,
        entries: properties.entries,
        deletes: properties.deletes,
        range_deletes: properties.range_deletes,
        deadlines: Deadlines {
            count: properties.with_deadline,
            min_ms: properties.smallest_deadline_ms,
            max_ms: properties.largest_deadline_ms,
        },
        values: properties
            .apart
            .iter()
            .map(|values| ValuesRef {
                id: values.file,
                bytes: values.bytes,
            })
            .collect(),
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Tables to be ingested, whose range deletes hide what was in `spans` before `seq`.
    pub(crate) fn ingest<'k>(
        self: &Arc<Self>,
        spans: impl Iterator<Item = (&'k [u8], Option<&'k [u8]>)>,
        seq: u64,
    ) -> Outputs<S, R> {
        let mut own = RangeDeletes::default();
        for (start, end) in spans {
            own.add(start, end, seq);
        }
        let kept = KeptDeletes::new(Retain::new(self.level0_rules(&own)), own, None);
        Outputs::new(self, 0, LargeValues::Given(Bytes::new()), kept)
    }
}
