//! Writes an incoming snapshot of a range to SSTables, part by part.
//!
//! A transfer can take hours, during which other ranges receive writes. The SSTables therefore get their sequence numbers
//! only when they are [installed](RangeDb::replace_range). The manifest lists each completed SSTable as *staged*, so that
//! the transfer resumes from there after a crash.
//!
//! The sequence numbers are applied as an offset. Reserving them at the start would block compaction for as long as the
//! transfer takes.

use std::sync::Arc;

use bytes::Bytes;

use super::{Counts, Machine, RangeDb, Span};
use crate::codec::{Decoder, put_varint};
use crate::db::tree::OutputWriter;
use crate::lsm::levels::{Edit, TableMeta};
use crate::lsm::manifest::StagedSnapshot;
use crate::record::{Kind, Record, ValueType};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

/// The sequence number of the range delete within the SSTable files. The records have the next one.
const DELETE_SEQ: u64 = 1;

const ERROR_CONTEXT: &str = "receiving a snapshot";

/// A record of an incoming snapshot.
#[derive(Clone, Debug)]
pub struct IngestRecord {
    pub key: Vec<u8>,
    pub value: Bytes,
    pub value_type: ValueType,
    pub deadline_ms: u64,
}

/// Consecutive records of an incoming snapshot.
#[derive(Clone, Debug, Default)]
pub struct IngestPart {
    /// The records, in ascending key order.
    pub records: Vec<IngestRecord>,
    pub counts: Counts,
    pub is_last: bool,
}

/// An incoming snapshot that is being written to SSTables.
pub struct Ingest<S: Storage, R: Runtime> {
    span: Span,
    /// The completed SSTables, and the progress at their end.
    staged: StagedSnapshot,
    staged_progress: IngestProgress,
    /// The SSTable being written, and the progress at its end.
    open_table: Option<(OutputWriter<S, R>, IngestProgress)>,
    is_complete: bool,
}

/// The position up to which a snapshot has been written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct IngestProgress {
    snapshot: u64,
    next_part: u64,
    counts: Counts,
    /// All keys before this one are written.
    next_key: Vec<u8>,
}

impl IngestProgress {
    pub(super) fn encode(&self) -> Bytes {
        let (keys, with_deadline) = (self.counts.keys as u64, self.counts.with_deadline as u64);
        let mut out = Vec::new();
        for number in [self.snapshot, self.next_part, keys, with_deadline] {
            put_varint(&mut out, number);
        }
        out.extend_from_slice(&self.next_key);
        out.into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut input = Decoder::new(bytes);
        Some(Self {
            snapshot: input.varint()?,
            next_part: input.varint()?,
            counts: Counts {
                keys: input.varint()? as i64,
                with_deadline: input.varint()? as i64,
            },
            next_key: input.rest().to_vec(),
        })
    }
}

impl<S: Storage, R: Runtime> Ingest<S, R> {
    /// Starts ingesting the snapshot of `range` whose id is `snapshot`.
    pub fn new(range: u32, span: Span, snapshot: u64) -> Self {
        let progress = IngestProgress {
            snapshot,
            next_part: 0,
            counts: Counts::default(),
            next_key: span.start.to_vec(),
        };
        let staged = StagedSnapshot {
            range,
            ..StagedSnapshot::default()
        };
        Self::resume(span, staged, progress)
    }

    fn resume(span: Span, staged: StagedSnapshot, staged_progress: IngestProgress) -> Self {
        Self {
            span,
            staged,
            staged_progress,
            open_table: None,
            is_complete: false,
        }
    }

    /// The snapshot's id.
    pub fn snapshot(&self) -> u64 {
        self.staged_progress.snapshot
    }

    /// The number of the next expected part; `None` after the last.
    pub fn next_part(&self) -> Option<u64> {
        let progress =
            (self.open_table.as_ref()).map_or(&self.staged_progress, |(_, progress)| progress);
        (!self.is_complete).then_some(progress.next_part)
    }

    pub(super) fn span(&self) -> &Span {
        &self.span
    }

    /// Returns the snapshot's key counts. Fails if parts are missing.
    pub(super) fn check_complete(&self) -> Result<Counts> {
        let missing = || Error::new(ErrorKind::Invalid, ERROR_CONTEXT, "parts are missing");
        let counts = self.is_complete.then_some(self.staged_progress.counts);
        counts.ok_or_else(missing)
    }

    /// Returns the manifest edit that adds the SSTables, with the range delete at `seq` and the records at `seq + 1`.
    pub(super) fn edit_at(&self, seq: u64) -> Edit {
        let shifted = |table: &Arc<TableMeta>| TableMeta {
            smallest_seq: table.smallest_seq + seq - DELETE_SEQ,
            largest_seq: table.largest_seq + seq - DELETE_SEQ,
            ..TableMeta::clone(table)
        };
        let tables = self.staged.tables.iter().map(shifted);
        Edit {
            add: tables.map(|table| (0, Arc::new(table))).collect(),
            values: self.staged.values.clone(),
            ..Edit::default()
        }
    }

    fn add_finished(&mut self, edit: Edit, progress: IngestProgress) {
        let tables = edit.add.into_iter().map(|(_, table)| table);
        self.staged.tables.extend(tables);
        self.staged.values.extend(edit.values);
        self.staged.progress = progress.encode();
        self.staged_progress = progress;
    }
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Returns the ingests that were in progress when the store was last open. `span_of` returns a range's key span.
    pub async fn staged_ingests(
        &self,
        span_of: impl Fn(u32) -> Result<Span>,
    ) -> Result<Vec<(u32, Ingest<S, R>)>> {
        let all_staged = self.core.edit_manifest().await.staged.clone();
        let resume = |staged: StagedSnapshot| {
            let progress = IngestProgress::decode(&staged.progress)
                .ok_or_else(|| Error::corrupt("loading ranges", "malformed snapshot progress"))?;
            let range = staged.range;
            Ok((range, Ingest::resume(span_of(range)?, staged, progress)))
        };
        all_staged.into_iter().map(resume).collect()
    }

    /// Adds the [next part](Ingest::next_part). After an error the ingest may need earlier parts again.
    pub async fn ingest_part(&self, ingest: &mut Ingest<S, R>, part: &IngestPart) -> Result<()> {
        if let Some(first) = part.records.first() {
            self.stage_if_full(ingest, &first.key).await?;
        }
        let (mut outputs, mut progress) = ingest.open_table.take().unwrap_or_else(|| {
            let rest = Span {
                start: Bytes::copy_from_slice(&ingest.staged_progress.next_key),
                end: ingest.span.end.clone(),
            };
            let outputs = self.ingest_outputs(&[rest], DELETE_SEQ);
            (outputs, ingest.staged_progress.clone())
        });
        let written = self.write_part(&mut outputs, &mut progress, &ingest.span, part);
        match written.await {
            Ok(()) if !part.is_last => ingest.open_table = Some((outputs, progress)),
            written => {
                ingest.add_finished(outputs.finish(written).await?, progress);
                ingest.is_complete = true;
            }
        }
        Ok(())
    }

    /// If the open SSTable is full, finishes it before `next_key` and stages it in the manifest.
    async fn stage_if_full(&self, ingest: &mut Ingest<S, R>, next_key: &[u8]) -> Result<()> {
        let max_bytes = self.core.context.compaction_options().table_bytes;
        let is_full = |(outputs, progress): &mut (OutputWriter<S, R>, IngestProgress)| {
            outputs.table_bytes() + outputs.values_bytes() >= max_bytes
                && progress.next_key[..] <= *next_key
        };
        let Some((outputs, mut progress)) = ingest.open_table.take_if(is_full) else {
            return Ok(());
        };
        let edit = outputs.finish_before(Some(next_key), Ok(())).await?;
        progress.next_key = next_key.to_vec();
        ingest.add_finished(edit, progress);
        let mut manifest = self.core.edit_manifest().await;
        let range = ingest.staged.range;
        manifest.staged.retain(|staged| staged.range != range);
        manifest.staged.push(ingest.staged.clone());
        manifest.commit().await.map(drop)
    }

    async fn write_part(
        &self,
        outputs: &mut OutputWriter<S, R>,
        progress: &mut IngestProgress,
        span: &Span,
        part: &IngestPart,
    ) -> Result<()> {
        for source in &part.records {
            if source.key < progress.next_key || !span.covers(&source.key) {
                let detail = "keys are out of order or belong to another range";
                return Err(Error::corrupt(ERROR_CONTEXT, detail));
            }
            let record = Record {
                key: &source.key,
                seq: DELETE_SEQ + 1,
                kind: Kind::Put(source.value_type),
                deadline_ms: source.deadline_ms,
                value: &source.value,
            };
            if record.value.len() >= self.core.context.options.large_value_bytes {
                (outputs.add_large(record, source.value.clone(), false)).await?;
            } else {
                outputs.add(record, false).await?;
            }
            progress.next_key.clone_from(&source.key);
            progress.next_key.push(0);
        }
        progress.next_part += 1;
        progress.counts = progress.counts.plus(part.counts);
        Ok(())
    }

    /// Removes the SSTables of an ingest that will not be installed. After an error, call this again before any other use.
    pub async fn discard_ingest(&self, ingest: &mut Ingest<S, R>) -> Result<()> {
        if let Some((outputs, _)) = ingest.open_table.take() {
            outputs.abandon().await;
        }
        let range = ingest.staged.range;
        let mut manifest = self.core.edit_manifest().await;
        if manifest.staged.iter().any(|staged| staged.range == range) {
            manifest.staged.retain(|staged| staged.range != range);
            drop(manifest.commit().await?);
        } else {
            drop(manifest);
        }
        let files = ingest.staged.ids().map(Object::Table).collect();
        self.core.context.discard(files).await;
        Ok(())
    }
}
