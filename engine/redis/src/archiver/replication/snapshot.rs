//! Incrementally encodes a pinned state as an RDB file for a replica, without writing to disk.

use std::sync::Arc;

use bytes::Bytes;

use crate::archive::LIBRARIES_FIELD;
use crate::archive::rdb::{EncodeOptions, Encoder, KeyCounts, library_items};
use crate::archiver::base::PinnedState;
use crate::archiver::{Archiver, KeyWalk, RdbItems, RdbPart};
use trilith_store::db::Range;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

/// The keys and function libraries at the start of a subscription.
pub struct ReplicaSnapshot<S: Storage, R: Runtime> {
    archiver: Arc<Archiver<S, R>>,
    state: PinnedState<S, R>,
    libraries: Vec<Bytes>,
    gap_count: u64,
}

impl<S: Storage, R: Runtime> ReplicaSnapshot<S, R> {
    pub(super) fn new(
        archiver: Arc<Archiver<S, R>>,
        state: PinnedState<S, R>,
        libraries: Vec<Bytes>,
    ) -> Self {
        Self {
            gap_count: archiver.stream_gap_count(),
            archiver,
            state,
            libraries,
        }
    }

    /// Starts to encode the file. Readers created with the same arguments return identical bytes.
    pub fn reader(
        &self,
        version: u16,
        with_keys: bool,
        with_libraries: bool,
    ) -> Result<SnapshotReader<'_, S, R>> {
        let time_s = self.state.time_s().to_string();
        let mut aux = vec![
            ("ctime", time_s.as_bytes()),
            ("trilith-ver", env!("CARGO_PKG_VERSION").as_bytes()),
        ];
        aux.extend(with_libraries.then_some((LIBRARIES_FIELD, &b"1"[..])));
        let counts = match with_keys {
            true => self.state.key_counts(),
            false => KeyCounts::default(),
        };
        let options = EncodeOptions {
            version,
            ..EncodeOptions::default()
        };
        let (mut encoder, mut header) = (Encoder::new(options)?, Vec::new());
        encoder.header(&mut header, &aux, counts);
        if with_libraries {
            encoder.items(&mut header, &library_items(&self.libraries));
        }
        let walk = KeyWalk::new(self.state.pin.clone(), Range::all());
        // Expired keys are included: a replica keeps them until the stream deletes them.
        let items = RdbItems::new(self.archiver.db.upgrade()?, walk, 0).with_options(options);
        Ok(SnapshotReader {
            snapshot: self,
            header,
            encoder: Some(encoder),
            items: with_keys.then_some(items),
            part: RdbPart::default(),
        })
    }
}

/// One pass over a [`ReplicaSnapshot`].
pub struct SnapshotReader<'a, S: Storage, R: Runtime> {
    snapshot: &'a ReplicaSnapshot<S, R>,
    header: Vec<u8>,
    /// `None` after the end of the file.
    encoder: Option<Encoder>,
    items: Option<RdbItems<S, R>>,
    part: RdbPart,
}

impl<S: Storage, R: Runtime> SnapshotReader<'_, S, R> {
    /// Whether any hash read so far has a field with a TTL.
    pub fn has_field_deadlines(&self) -> bool {
        (self.items.as_ref()).is_some_and(|items| items.has_field_deadlines)
    }

    /// Appends about `bytes` of the file. Returns false if nothing was left.
    pub async fn read(&mut self, out: &mut Vec<u8>, bytes: usize) -> Result<bool> {
        let Some(mut encoder) = self.encoder.take() else {
            return Ok(false);
        };
        out.append(&mut self.header);
        if let Some(items) = &mut self.items
            && items.next(&mut self.part, bytes).await?
        {
            // The replica may be slow to read this part, so release the memtables for writers.
            items.walk.pause();
            encoder.items(out, &self.part.bytes);
            self.encoder = Some(encoder);
        } else {
            encoder.end(out);
        }
        if self.snapshot.archiver.stream_gap_count() != self.snapshot.gap_count {
            let detail = "a range on this node was replaced or removed meanwhile; try again";
            return Err(Error::new(ErrorKind::Failed, "sending a snapshot", detail));
        }
        Ok(true)
    }
}
