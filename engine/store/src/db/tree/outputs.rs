//! Writes the output SSTables and value files of a flush or compaction.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;

use super::writer::IN_MEMTABLE;
use super::{FrozenMemtable, Tree, View};
use crate::lsm::compaction::below::TablesBelow;
use crate::lsm::compaction::filter::{FilterRules, RecordFilter};
use crate::lsm::compaction::targets;
use crate::lsm::levels::{
    DeadlineStats, Edit, LAST_LEVEL, Span, TableMeta, ValuesFile, ValuesFileRef,
};
use crate::lsm::range_deletes::RangeDeletes;
use crate::lsm::sstable::{Compression, TableOptions, TableSummary, TableWriter};
use crate::lsm::values::{ValueRef, ValuesWriter};
use crate::record::{Kind, RangeDelete, Record};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

/// The number of bytes buffered before they are written to the storage.
const WRITE_BUFFER_BYTES: u64 = 1 << 20;

const YIELD_INTERVAL_BYTES: u64 = 64 << 10;

/// The source of separated values, which determines which of them are written to a new value file.
pub(super) enum LargeValues<S: Storage> {
    /// The memtables being flushed, oldest first. All their large values are written.
    Memtables(Vec<FrozenMemtable>),
    /// The value of the next record, supplied by the caller.
    Supplied(Bytes),
    /// Existing value files. Values stay in place, except in the `rewrite` files, which are mostly garbage.
    Tables {
        view: Arc<View<S>>,
        rewrite: Vec<u64>,
    },
}

/// The range deletes to write, clipped to each output SSTable's key range.
pub(super) struct OutputRangeDeletes {
    filter: RecordFilter,
    deletes: RangeDeletes,
    /// The key ranges in lower levels. `None` assumes that they may contain any key.
    below: Option<TablesBelow>,
}

impl OutputRangeDeletes {
    pub(super) fn new(rules: FilterRules, below: Option<TablesBelow>) -> Self {
        Self {
            deletes: rules.deletes.clone(),
            filter: RecordFilter::new(rules),
            below,
        }
    }

    fn clip(&self, start: &[u8], end: Option<&[u8]>) -> Vec<RangeDelete> {
        let below = self.below.as_ref();
        let may_overlap = |span: Span<'_>| below.is_none_or(|below| below.may_overlap(span));
        (self.filter).range_deletes(&self.deletes, start, end, may_overlap)
    }
}

/// Writes sorted records to a sequence of SSTables. All versions of a key go to the same SSTable.
pub(crate) struct OutputWriter<S: Storage, R: Runtime> {
    tree: Arc<Tree<S, R>>,
    level: usize,
    large_values: LargeValues<S>,
    deletes: OutputRangeDeletes,
    table: Option<TableWriter<S::Writer>>,
    /// The lower bound of the current SSTable's key range.
    table_start: Vec<u8>,
    values: Option<(u64, ValuesWriter<S::Writer>)>,
    values_written: u64,
    /// Bytes of the current SSTable written to the storage so far.
    table_written: u64,
    /// The current SSTable's size at the last yield.
    last_yield_bytes: u64,
    edit: Edit,
    created: Vec<Object>,
}

impl<S: Storage, R: Runtime> OutputWriter<S, R> {
    /// Creates a writer for SSTables of `level`, which also receive `deletes`.
    pub(super) fn new(
        tree: &Arc<Tree<S, R>>,
        level: usize,
        large_values: LargeValues<S>,
        deletes: OutputRangeDeletes,
    ) -> Self {
        Self {
            tree: Arc::clone(tree),
            level,
            large_values,
            deletes,
            table: None,
            table_start: Vec::new(),
            values: None,
            values_written: 0,
            table_written: 0,
            last_yield_bytes: 0,
            edit: Edit::default(),
            created: Vec::new(),
        }
    }

    /// Whether `key` differs from the last record's key. An SSTable may end only at such a boundary.
    pub(crate) fn is_new_key(&self, key: &[u8]) -> bool {
        (self.table.as_ref()).is_none_or(|table| table.last_key() != key)
    }

    /// Adds a record whose value is large enough to be separated.
    pub(crate) async fn add_large(
        &mut self,
        record: Record<'_>,
        value: Bytes,
        cut_before: bool,
    ) -> Result<()> {
        let len = value.len() as u64;
        self.large_values = LargeValues::Supplied(value);
        let reference = ValueRef {
            file: IN_MEMTABLE,
            offset: 0,
            stored_len: len,
            len,
        };
        let mut encoded = Vec::with_capacity(24);
        reference.encode(&mut encoded);
        let value_type = record.kind.value_type().unwrap_or_default();
        let record = Record {
            kind: Kind::PutSeparated(value_type),
            value: &encoded,
            ..record
        };
        self.add(record, cut_before).await
    }

    /// The estimated size of the current SSTable.
    pub(crate) fn table_bytes(&self) -> u64 {
        self.table.as_ref().map_or(0, TableWriter::estimated_bytes)
    }

    /// The size of the current value file.
    pub(crate) fn values_bytes(&self) -> u64 {
        (self.values.as_ref()).map_or(0, |(_, values)| values.appended_bytes())
    }

    /// Adds the next record. If `cut_before` is set, it starts a new SSTable.
    pub(crate) async fn add(&mut self, record: Record<'_>, cut_before: bool) -> Result<()> {
        if cut_before && self.table.is_some() {
            self.finish_table(Some(record.key)).await?;
        }
        if self.table.is_none() {
            self.table = Some(self.begin_table(record.key).await?);
        }
        let rewritten = match record.kind {
            Kind::PutSeparated(_) => self.write_large_value(record.value, record.seq).await?,
            _ => None,
        };
        let Some(table) = &mut self.table else {
            return Ok(());
        };
        let value = rewritten.as_deref().unwrap_or(record.value);
        table.add(Record { value, ..record })?;
        let bytes = table.appended_bytes();
        if bytes >= self.table_written + WRITE_BUFFER_BYTES {
            self.write_buffered().await?;
        } else if bytes >= self.last_yield_bytes + YIELD_INTERVAL_BYTES {
            self.last_yield_bytes = bytes;
            self.tree.context.runtime.breathe().await;
        }
        Ok(())
    }

    /// Finishes the last SSTable and returns the edit that adds all outputs. Removes the outputs instead if that fails, or
    /// if `added`, the result of adding the records, is an error.
    pub(crate) async fn finish(self, added: Result<()>) -> Result<Edit> {
        self.finish_before(None, added).await
    }

    /// Like [`Self::finish`], but clips the range deletes at `end`.
    pub(crate) async fn finish_before(
        mut self,
        end: Option<&[u8]>,
        added: Result<()>,
    ) -> Result<Edit> {
        let result = match added {
            Ok(()) => self.finish_files(end).await,
            failed => failed,
        };
        match result {
            Ok(()) => Ok(self.edit),
            Err(error) => {
                self.abandon().await;
                Err(error)
            }
        }
    }

    async fn finish_files(&mut self, end: Option<&[u8]>) -> Result<()> {
        let remaining_deletes = self.deletes.clip(&self.table_start, end);
        if self.table.is_none() && !remaining_deletes.is_empty() {
            self.table = Some(self.begin_table(&[]).await?);
        }
        self.finish_table(end).await?;
        if let Some((id, values)) = self.values.take() {
            // The file's garbage is this size minus the bytes that SSTables reference.
            let bytes = values.stored_bytes();
            let file_bytes = values.finish().await?;
            self.count_written(file_bytes.saturating_sub(self.values_written));
            self.edit.values.push(ValuesFile { id, bytes });
        }
        Ok(())
    }

    async fn begin_table(&mut self, first_key: &[u8]) -> Result<TableWriter<S::Writer>> {
        let id = self.tree.context.new_id();
        let writer = self.tree.context.storage.create(Object::Table(id)).await?;
        self.created.push(Object::Table(id));
        (self.table_written, self.last_yield_bytes) = (0, 0);
        let options = TableOptions {
            compression: if self.is_short_lived(first_key) {
                Compression::None
            } else {
                self.compression()
            },
            small_blocks: !self.tree.context.policy.prefers_small_tables,
            created_ms: self.tree.context.runtime.wall_ms(),
            creator: match self.level {
                0 => "flush".into(),
                level => format!("compaction to level {level}").into(),
            },
            ..TableOptions::default()
        };
        Ok(TableWriter::new(writer, id, options))
    }

    /// Whether a new SSTable is in one of the top two levels, which are small and constantly rewritten, so that a node
    /// skips compression. It must overlap the last level; otherwise it could be moved there without a rewrite.
    fn is_short_lived(&self, first_key: &[u8]) -> bool {
        let is_ingest = matches!(self.large_values, LargeValues::Supplied(_));
        if self.tree.context.policy.prefers_small_tables || is_ingest {
            return false;
        }
        let (levels, options) = (&self.tree.view().levels, &self.tree.compaction_options());
        self.level <= targets(levels, options).base.min(LAST_LEVEL - 1)
            && levels.bytes(LAST_LEVEL) > options.base_bytes / 4
            && levels.covering_table(LAST_LEVEL, first_key).is_some()
    }

    fn compression(&self) -> Compression {
        match self.tree.context.options.compress {
            true => Compression::Lz4,
            false => Compression::None,
        }
    }

    /// Finishes the current SSTable. `end` is its exclusive upper bound: the next SSTable's first key.
    async fn finish_table(&mut self, end: Option<&[u8]>) -> Result<()> {
        let Some(mut table) = self.table.take() else {
            return Ok(());
        };
        for range in self.deletes.clip(&self.table_start, end) {
            table.add_range_delete(&range)?;
        }
        let written = self.table_written;
        let summary = table.finish().await?;
        self.count_written(summary.file_bytes.saturating_sub(written));
        let meta = Arc::new(table_meta(&summary));
        self.edit.add.push((self.level, meta));
        self.table_start = end.unwrap_or_default().to_vec();
        Ok(())
    }

    /// Writes the buffered bytes to the storage, subject to the compaction rate limit.
    async fn write_buffered(&mut self) -> Result<()> {
        let Some(table) = &self.table else {
            return Ok(());
        };
        let bytes = table.appended_bytes() - self.table_written;
        table.await_written().await?;
        self.table_written = table.appended_bytes();
        self.last_yield_bytes = self.table_written;
        self.count_written(bytes);
        let context = &self.tree.context;
        context.runtime.breathe().await;
        if context.is_stopping() {
            let detail = "the store is closing";
            return Err(Error::new(ErrorKind::Closed, "writing an SSTable", detail));
        }
        if let Some(rate) = context.options.compaction_bytes_per_second
            && self.level > 0
        {
            let delay = Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
            context.runtime.sleep(delay).await;
        }
        Ok(())
    }

    fn count_written(&self, bytes: u64) {
        let counters = &self.tree.context.counters;
        let counter = match self.level {
            0 => &counters.flush_bytes,
            _ => &counters.compaction_write_bytes,
        };
        counter.fetch_add(bytes, Relaxed);
    }

    /// Writes a separated value to the output value file, if it is not yet in a file or its file is being rewritten.
    /// Returns the new reference in that case.
    async fn write_large_value(&mut self, reference: &[u8], seq: u64) -> Result<Option<Vec<u8>>> {
        let reference = ValueRef::decode_in(reference, IN_MEMTABLE)?;
        let value = match &self.large_values {
            LargeValues::Supplied(value) => value.clone(),
            LargeValues::Memtables(memtables) => {
                let owner = memtables.iter().find(|frozen| seq <= frozen.seq);
                let index = reference.offset & u64::from(u32::MAX);
                let value = owner.and_then(|frozen| frozen.memtable.large_value(index));
                let detail = "large value not found in its memtable";
                value.ok_or_else(|| Error::corrupt("flushing", detail))?
            }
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
            self.values_written = 0;
        }
        let Some((_, values)) = &mut self.values else {
            return Ok(None);
        };
        let mut out = Vec::new();
        values.add(&value)?.encode(&mut out);
        if values.appended_bytes() >= self.values_written + WRITE_BUFFER_BYTES {
            values.await_written().await?;
            let bytes = values.appended_bytes() - self.values_written;
            self.values_written += bytes;
            self.count_written(bytes);
        }
        Ok(Some(out))
    }

    async fn fetch(&self, view: &Arc<View<S>>, reference: &ValueRef) -> Result<Bytes> {
        let value = self.tree.fetch(view, reference).await?;
        value.ok_or_else(|| Error::corrupt("compacting", "record refers to a missing values file"))
    }

    /// Removes the outputs after a failure. Files that cannot be removed now are removed on the next open.
    pub(crate) async fn abandon(self) {
        drop((self.table, self.values));
        self.tree.context.discard(self.created).await;
    }
}

/// Builds the manifest's metadata for a finished SSTable.
fn table_meta(summary: &TableSummary) -> TableMeta {
    let properties = &summary.properties;
    let records = (properties.entries > 0).then_some(Span {
        start: &properties.smallest_key,
        end: Bound::Included(&*properties.largest_key),
    });
    let ranges = summary.range_delete_span.as_ref();
    let ranges = ranges.map(|span| Span::between(&span.start, span.end.as_deref()));
    let span = Span::join_all(records.into_iter().chain(ranges)).unwrap_or(Span::ALL);
    let values = properties.values_files.iter().map(|values| ValuesFileRef {
        id: values.file,
        bytes: values.bytes,
    });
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
        deadlines: DeadlineStats {
            count: properties.with_deadline,
            min_ms: properties.smallest_deadline_ms,
            max_ms: properties.largest_deadline_ms,
        },
        values: values.collect(),
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Returns a writer of SSTables to ingest. Their range deletes cover `spans` at `seq`.
    pub(crate) fn ingest<'k>(
        self: &Arc<Self>,
        spans: impl Iterator<Item = (&'k [u8], Option<&'k [u8]>)>,
        seq: u64,
    ) -> OutputWriter<S, R> {
        let mut deletes = RangeDeletes::default();
        for (start, end) in spans {
            deletes.add(start, end, seq);
        }
        let deletes = OutputRangeDeletes::new(self.level0_rules(deletes), None);
        OutputWriter::new(self, 0, LargeValues::Supplied(Bytes::new()), deletes)
    }
}
