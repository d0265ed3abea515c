//! Iterates over the client keys in a pinned state, and skips the deadline and chunk records between them.

use bytes::Bytes;

use crate::collection::Namespace;
use crate::command::split_key;
use trilith_store::db::{Pin, Range, Scan};
use trilith_store::record::ValueType;
use trilith_store::{Result, Runtime, Storage};

/// The length of an internal key's section prefix: the range, and one byte for the database and record kind.
const SECTION_BYTES: usize = 3;
/// After skipping this many other records, seeking to the next section is cheaper than scanning on.
const MAX_SKIPS_BEFORE_SEEK: usize = 64;

/// A client key and its record.
pub struct KeyRecord<'a> {
    pub namespace: Namespace,
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub value_type: ValueType,
    pub deadline_ms: u64,
}

/// An iterator over the client keys in a pinned state.
pub struct KeyWalk<S: Storage, R: Runtime> {
    pub(super) pin: Pin<S, R>,
    /// The bounds of the next scan; `None` after the last key.
    remaining: Option<Range>,
    /// The open scan, positioned on the last key returned.
    scan: Option<Scan<S, R>>,
}

impl<S: Storage, R: Runtime> KeyWalk<S, R> {
    /// Creates an iterator over the keys within `bounds`.
    pub fn new(pin: Pin<S, R>, bounds: Range) -> Self {
        Self {
            pin,
            remaining: Some(bounds),
            scan: None,
        }
    }

    /// Returns the next key, ordered by range, database and name, or `None` at the end. Drop the iterator after an error.
    pub async fn next(&mut self) -> Result<Option<KeyRecord<'_>>> {
        self.advance().await?;
        Ok(self.scan.as_ref().and_then(|scan| {
            let (internal_key, value) = scan.current();
            let (database, key) = split_key(internal_key)?;
            let range = u16::from_be_bytes(*internal_key.first_chunk()?);
            Some(KeyRecord {
                namespace: Namespace { range, database },
                key,
                value,
                value_type: scan.value_type(),
                deadline_ms: scan.deadline_ms(),
            })
        }))
    }

    async fn advance(&mut self) -> Result<()> {
        let mut skipped = 0;
        while let Some(remaining) = &mut self.remaining {
            let scan = match &mut self.scan {
                Some(scan) => scan,
                none => none.insert(self.pin.scan(remaining.clone())?),
            };
            let Some((internal_key, _)) = scan.next().await? else {
                break;
            };
            if split_key(internal_key).is_some() {
                return Ok(());
            }
            skipped += 1;
            if skipped >= MAX_SKIPS_BEFORE_SEEK
                && let Some(section) = internal_key.get(..SECTION_BYTES)
            {
                let Some(next_section) = Range::prefix(section).end else {
                    break;
                };
                (remaining.start, self.scan, skipped) = (Some(next_section), None, 0);
            }
        }
        (self.remaining, self.scan) = (None, None);
        Ok(())
    }

    /// The internal key at which a paused iterator resumes; `None` after the last key.
    pub(super) fn resume_key(&self) -> Option<&Bytes> {
        self.remaining.as_ref()?.start.as_ref()
    }

    pub fn pin(&self) -> &Pin<S, R> {
        &self.pin
    }

    /// Releases the memtables and files that the scan holds, until the next key is requested.
    pub fn pause(&mut self) {
        if let (Some(scan), Some(remaining)) = (self.scan.take(), &mut self.remaining) {
            remaining.start = Some([scan.current().0, &[0]].concat().into());
        }
    }
}
