//! Receives a leader's [snapshot](super::snapshot). Its parts are written directly to SSTables, which are then installed
//! atomically.

use bytes::Bytes;

use super::{RangeStore, encode, invalid_error, key_span_of};
use crate::ring::effect::HardState;
use crate::ring::ids::RangeId;
use crate::ring::message::SnapshotHeader;
use trilith_redis::command::{InternalKeyKind, internal_key_kind};
use trilith_store::codec::Decoder;
use trilith_store::ranges::{Counts, Ingest, IngestPart, IngestRecord, Replacement};
use trilith_store::record::ValueType;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The ranges for which snapshot parts are stored.
    pub fn receiving_ranges(&self) -> Vec<RangeId> {
        self.inner.incoming.lock().keys().copied().collect()
    }

    /// Stores a part of snapshot `id` if it is the expected one. Returns the number of the next part needed, or `None` once
    /// all are stored. Part 0 replaces any other snapshot of the range.
    ///
    /// # Errors
    /// `Corrupt` for a malformed part; storage errors.
    pub async fn store_snapshot_part(
        &self,
        range: RangeId,
        (id, number): (u64, u64),
        bytes: Bytes,
        is_last: bool,
    ) -> Result<Option<u64>> {
        let part = decode_part(range, &bytes, is_last)
            .ok_or_else(|| Error::corrupt("receiving a snapshot", "malformed part"))?;
        self.retry_when_full(|| self.try_store_part(range, (id, number), &part))
            .await
    }

    async fn try_store_part(
        &self,
        range: RangeId,
        (id, number): (u64, u64),
        part: &IngestPart,
    ) -> Result<Option<u64>> {
        // The `Ingest` is taken out of the map while a part is written, so only one part is stored at a time.
        let mut ingest = match self.take_ingest(range, id) {
            Some(ingest) => ingest,
            None if number > 0 => return Ok(Some(0)),
            None => {
                self.try_discard_parts(range).await?;
                Ingest::new(range, key_span_of(range)?, id)
            }
        };
        let stored = match ingest.next_part() == Some(number) {
            true => self.ranges().ingest_part(&mut ingest, part).await,
            false => Ok(()),
        };
        let next = ingest.next_part();
        self.inner.incoming.lock().insert(range, ingest);
        if matches!(&stored, Err(error) if error.kind() == ErrorKind::Full) {
            // Discard the stored parts: they may be what keeps the disk full, and the leader stops sending a snapshot to a
            // read-only replica.
            self.try_discard_parts(range).await?;
        }
        stored.map(|()| next)
    }

    fn take_ingest(&self, range: RangeId, id: u64) -> Option<Ingest<S, R>> {
        let mut incoming = self.inner.incoming.lock();
        let is_match = incoming.get(&range)?.snapshot() == id;
        is_match.then(|| incoming.remove(&range))?
    }

    /// Removes a range's stored snapshot parts.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn discard_snapshot_parts(&self, range: RangeId) -> Result<()> {
        self.retry_when_full(|| self.try_discard_parts(range)).await
    }

    pub(super) async fn try_discard_parts(&self, range: RangeId) -> Result<()> {
        let Some(mut ingest) = self.inner.incoming.lock().remove(&range) else {
            return Ok(());
        };
        let discarded = self.ranges().discard_ingest(&mut ingest).await;
        if discarded.is_err() {
            self.inner.incoming.lock().insert(range, ingest);
        }
        discarded
    }

    /// Atomically replaces a range's data with the stored snapshot, its hard state with `state`, and its log with an empty
    /// one. Durable on return. No entry of the range may be applied meanwhile.
    ///
    /// # Errors
    /// `Invalid` unless all parts of this snapshot are stored; storage errors, which leave the range unchanged.
    pub async fn install_snapshot(
        &self,
        range: RangeId,
        head: &SnapshotHeader,
        state: HardState,
    ) -> Result<()> {
        self.retry_when_full(|| self.try_install(range, head, state))
            .await
    }

    async fn try_install(
        &self,
        range: RangeId,
        head: &SnapshotHeader,
        state: HardState,
    ) -> Result<()> {
        let stored = self.stored_range(range)?;
        let ingest = (self.take_ingest(range, head.id))
            .ok_or_else(|| invalid_error("the snapshot's parts are missing"))?;
        let replacement = Replacement {
            range,
            node: stored.node,
            incarnation: stored.incarnation,
            destroyed: false,
            hard_state: encode::stored_hard_state(&state),
            config: (head.config_index, head.configuration.encode()),
            applied: encode::entry_meta(head.at, head.time_ms),
            counts: Counts::default(),
        };
        let replaced = self.ranges().replace_range(replacement, &ingest).await;
        if replaced.is_err() {
            // Keep the parts, so that the installation can be retried when space may have been freed.
            self.inner.incoming.lock().insert(range, ingest);
        }
        replaced
    }
}

/// Decodes the records of a snapshot part. Returns `None` if it is malformed.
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
        let (mut value_type, mut rest) = (ValueType::BYTES, input.bytes()?);
        if rest.is_empty() {
            value_type = ValueType::new(input.u8()?)?;
            rest = input.bytes()?;
        }
        let record = IngestRecord {
            key: [&prefix, rest].concat(),
            value_type,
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
