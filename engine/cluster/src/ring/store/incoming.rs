//! Receives a leader's [snapshot](super::snapshot): its parts go straight to tables, which are then installed at once.

use bytes::Bytes;

use super::{RangeStore, encode, invalid, span_of};
use crate::ring::effect::HardState;
use crate::ring::ids::RangeId;
use crate::ring::message::SnapshotHead;
use trilith_redis::command::{InternalKeyKind, internal_key_kind};
use trilith_store::codec::Decoder;
use trilith_store::ranges::{Counts, EntryMeta, Ingest, IngestPart, IngestRecord, Replacement};
use trilith_store::record::ValueType;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The ranges of which parts of a snapshot are stored.
    pub fn receiving(&self) -> Vec<RangeId> {
        self.inner.incoming.lock().keys().copied().collect()
    }

    /// Stores a part of snapshot `id` if it is the next one. Returns the part that is needed then; `None` once all are
    /// stored. Part 0 replaces any other snapshot of the range.
    ///
    /// # Errors
    /// `Corrupt` for a malformed part; those of storage.
    pub async fn chunk_store(
        &self,
        range: RangeId,
        (id, number): (u64, u64),
        bytes: Bytes,
        is_last: bool,
    ) -> Result<Option<u64>> {
        let part = decode_part(range, &bytes, is_last)
            .ok_or_else(|| Error::corrupt("receiving a snapshot", "malformed chunk"))?;
        self.with_room(|| self.try_to_store(range, (id, number), &part))
            .await
    }

    async fn try_to_store(
        &self,
        range: RangeId,
        (id, number): (u64, u64),
        part: &IngestPart,
    ) -> Result<Option<u64>> {
        // Taken out while it is written to: one part is stored at a time.
        let mut ingest = match self.take_ingest(range, id) {
            Some(ingest) => ingest,
            None if number > 0 => return Ok(Some(0)),
            None => {
                self.try_to_discard_chunks(range).await?;
                Ingest::new(range, span_of(range)?, id)
            }
        };
        let stored = match ingest.next_part() == Some(number) {
            true => self.ranges().ingest_part(&mut ingest, part).await,
            false => Ok(()),
        };
        let next = ingest.next_part();
        self.inner.incoming.lock().insert(range, ingest);
        if stored
            .as_ref()
            .is_err_and(|error| error.kind() == ErrorKind::Full)
        {
            // The leader gives up a snapshot for a read-only replica, and these tables may be what keeps it so.
            self.try_to_discard_chunks(range).await?;
        }
        stored.map(|()| next)
    }

    fn take_ingest(&self, range: RangeId, id: u64) -> Option<Ingest<S, R>> {
        let mut incoming = self.inner.incoming.lock();
        let is_this = incoming.get(&range)?.snapshot() == id;
        is_this.then(|| incoming.remove(&range))?
    }

    /// Removes the stored parts of a range.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn discard_chunks(&self, range: RangeId) -> Result<()> {
        self.with_room(|| self.try_to_discard_chunks(range)).await
    }

    pub(super) async fn try_to_discard_chunks(&self, range: RangeId) -> Result<()> {
        let Some(mut ingest) = self.inner.incoming.lock().remove(&range) else {
            return Ok(());
        };
        let discarded = self.ranges().discard_ingest(&mut ingest).await;
        if discarded.is_err() {
            self.inner.incoming.lock().insert(range, ingest);
        }
        discarded
    }

    /// Replaces a range's state by the stored parts, its hard state by `state`, and its log by an empty one: all in one
    /// commit. Durable on return. Nothing of the range may be applied meanwhile.
    ///
    /// # Errors
    /// `Invalid` unless all parts of this very snapshot are stored; those of storage: then nothing has changed.
    pub async fn snapshot_install(
        &self,
        range: RangeId,
        head: &SnapshotHead,
        state: HardState,
    ) -> Result<()> {
        self.with_room(|| self.try_to_install(range, head, state))
            .await
    }

    async fn try_to_install(
        &self,
        range: RangeId,
        head: &SnapshotHead,
        state: HardState,
    ) -> Result<()> {
        let found = self.stored(range)?;
        let ingest = (self.take_ingest(range, head.id))
            .ok_or_else(|| invalid("the snapshot's chunks are missing"))?;
        let new = Replacement {
            range,
            node: found.node,
            incarnation: found.incarnation,
            destroyed: false,
            hard_state: encode::stored(&state),
            config: (head.configured_at, head.configuration.encode()),
            applied: EntryMeta {
                term: head.at.term,
                index: head.at.index,
                time_ms: head.time_ms,
            },
            counts: Counts::default(),
        };
        let replaced = self.ranges().replace_range(new, &ingest).await;
        if replaced.is_err() {
            // The installation is tried again when there may be room.
            self.inner.incoming.lock().insert(range, ingest);
        }
        replaced
    }
}

/// The records of a part; `None` if it is malformed.
pub(in crate::ring) fn decode_part(
    range: RangeId,
    bytes: &Bytes,
    is_last: bool,
) -> Option<IngestPart> {
    let prefix = u16::try_from(range).unwrap_or(u16::MAX).to_be_bytes();
    let mut part = IngestPart {
        is_last,
        ..IngestPart::default()
    };
    let mut input = Decoder::new(bytes);
    while !input.is_empty() {
        let (mut of, mut rest) = (ValueType::BYTES, input.bytes()?);
        if rest.is_empty() {
            of = ValueType::new(input.u8()?)?;
            rest = input.bytes()?;
        }
        let record = IngestRecord {
            key: [&prefix, rest].concat(),
            value_type: of,
            deadline_ms: input.varint()?,
            value: bytes.slice_ref(input.bytes()?),
        };
        if internal_key_kind(&record.key) == Some(InternalKeyKind::Key) {
            part.counts.keys += 1;
            part.counts.with_deadline += i64::from(record.deadline_ms != 0);
        }
        part.records.push(record);
    }
    Some(part)
}
