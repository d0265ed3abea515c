//! Writes the next state of a range to tables, part by part as a snapshot arrives.
//!
//! That can take hours, during which other ranges are written to. The tables therefore get their sequence numbers only
//! when they are [installed](RangeDb::replace_range). The manifest names each full table as *staged*, so that the
//! transfer continues from there after a crash.
//!
//! The sequence numbers are applied as an offset. Reserving them at the start would block compaction for as long as the
//! transfer takes.

use std::sync::Arc;

use bytes::Bytes;

use super::{Counts, Machine, RangeDb, Span};
use crate::codec::{Decoder, put_varint};
use crate::db::tree::Outputs;
use crate::lsm::levels::{Edit, TableMeta};
use crate::lsm::manifest::Staged;
use crate::record::{Kind, Record, ValueType};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

/// The sequence number of the range delete in the tables' files. The records have the next one.
const DELETE_SEQ: u64 = 1;

const DOING: &str = "receiving a snapshot";

/// A record of a new state.
#[derive(Clone, Debug)]
pub struct Ingested {
    pub key: Vec<u8>,
    pub value: Bytes,
    pub of: ValueType,
    pub deadline_ms: u64,
}

/// Consecutive records of a new state.
#[derive(Clone, Debug, Default)]
pub struct IngestedPart {
    /// In ascending order of their keys.
    pub records: Vec<Ingested>,
    pub counts: Counts,
    pub is_last: bool,
}

/// See the module.
pub struct Ingest<S: Storage, R: Runtime> {
    span: Span,
    /// The finished tables, and how far they reach.
    staged: Staged,
    finished: Progress,
    /// The table that is being written, and how far that reaches.
    open: Option<(Outputs<S, R>, Progress)>,
    is_complete: bool,
}

/// How much of a snapshot is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    snapshot: u64,
    next_part: u64,
    counts: Counts,
    /// All keys before this one are written.
    next_key: Vec<u8>,
}

impl Progress {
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
    /// The start of a range's snapshot with this id.
    pub fn new(range: u32, span: Span, snapshot: u64) -> Self {
        let progress = Progress {
            snapshot,
            next_part: 0,
            counts: Counts::default(),
            next_key: span.start.to_vec(),
        };
        let staged = Staged {
            range,
            ..Staged::default()
        };
        Self::after(span, staged, progress)
    }

    fn after(span: Span, staged: Staged, finished: Progress) -> Self {
        Self {
            span,
            staged,
            finished,
            open: None,
            is_complete: false,
        }
    }

    /// The id of its snapshot.
    pub fn snapshot(&self) -> u64 {
        self.finished.snapshot
    }

    /// The number of the part that it needs next; `None` after the last.
    pub fn next_part(&self) -> Option<u64> {
        let progress = (self.open.as_ref()).map_or(&self.finished, |(_, progress)| progress);
        (!self.is_complete).then_some(progress.next_part)
    }

    pub(super) fn span(&self) -> &Span {
        &self.span
    }

    /// The counts of its records. Fails if parts are missing.
    pub(super) fn check_complete(&self) -> Result<Counts> {
        match self.is_complete {
            true => Ok(self.finished.counts),
            false => Err(Error::new(ErrorKind::Invalid, DOING, "parts are missing")),
        }
    }

    /// The edit that adds its tables, with the range delete at `seq` and the records after that.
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

    fn add_finished(&mut self, edit: Edit, progress: Progress) {
        let tables = edit.add.into_iter().map(|(_, table)| table);
        self.staged.tables.extend(tables);
        self.staged.values.extend(edit.values);
        self.staged.progress = progress.encode();
        self.finished = progress;
    }
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// The ingests that were under way when the store was last open. `span_of` returns a range's keys.
    pub async fn staged_ingests(
        &self,
        span_of: impl Fn(u32) -> Result<Span>,
    ) -> Result<Vec<(u32, Ingest<S, R>)>> {
        let all = self.core.edit_manifest().await.staged.clone();
        let resume = |staged: Staged| {
            let progress = Progress::decode(&staged.progress)
                .ok_or_else(|| Error::corrupt("loading ranges", "malformed snapshot progress"))?;
            let range = staged.range;
            Ok((range, Ingest::after(span_of(range)?, staged, progress)))
        };
        all.into_iter().map(resume).collect()
    }

    /// Adds the [next part](Ingest::next_part). After an error the ingest may need earlier parts again.
    pub async fn ingest_part(&self, ingest: &mut Ingest<S, R>, part: &IngestedPart) -> Result<()> {
        if let Some(first) = part.records.first() {
            self.stage_if_full(ingest, &first.key).await?;
        }
        let (mut outputs, mut progress) = ingest.open.take().unwrap_or_else(|| {
            let rest = Span {
                start: Bytes::copy_from_slice(&ingest.finished.next_key),
                end: ingest.span.end.clone(),
            };
            (self.covering(&[rest], DELETE_SEQ), ingest.finished.clone())
        });
        let written = self.write_part(&mut outputs, &mut progress, &ingest.span, part);
        match written.await {
            Ok(()) if !part.is_last => ingest.open = Some((outputs, progress)),
            written => {
                ingest.add_finished(outputs.finish(written).await?, progress);
                ingest.is_complete = true;
            }
        }
        Ok(())
    }

    /// Ends the open table before `next_key` if it is full, and records it in the manifest.
    async fn stage_if_full(&self, ingest: &mut Ingest<S, R>, next_key: &[u8]) -> Result<()> {
        let max_bytes = self.core.context.compaction_options().table_bytes;
        let is_due = |(outputs, progress): &mut (Outputs<S, R>, Progress)| {
            outputs.table_bytes() + outputs.values_bytes() >= max_bytes
                && progress.next_key[..] <= *next_key
        };
        let Some((outputs, mut progress)) = ingest.open.take_if(is_due) else {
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
        outputs: &mut Outputs<S, R>,
        progress: &mut Progress,
        span: &Span,
        part: &IngestedPart,
    ) -> Result<()> {
        for ingested in &part.records {
            if ingested.key < progress.next_key || !span.covers(&ingested.key) {
                let detail = "keys are out of order or belong to another range";
                return Err(Error::corrupt(DOING, detail));
            }
            let record = Record {
                key: &ingested.key,
                seq: DELETE_SEQ + 1,
                kind: Kind::Put(ingested.of),
                deadline_ms: ingested.deadline_ms,
                value: &ingested.value,
            };
            if record.value.len() >= self.core.context.options.large_value_bytes {
                (outputs.add_large(record, ingested.value.clone(), false)).await?;
            } else {
                outputs.add(record, false).await?;
            }
            progress.next_key.clone_from(&ingested.key);
            progress.next_key.push(0);
        }
        progress.next_part += 1;
        progress.counts = progress.counts.plus(part.counts);
        Ok(())
    }

    /// Removes the tables of an ingest that will not be installed. After an error, call it again before any other use.
    pub async fn discard_ingest(&self, ingest: &mut Ingest<S, R>) -> Result<()> {
        if let Some((outputs, _)) = ingest.open.take() {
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
