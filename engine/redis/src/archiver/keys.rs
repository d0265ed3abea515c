//! Walks the clients' keys in a pinned state, and leaps over what lies between them: deadlines and nodes.

use bytes::Bytes;

use crate::collection::Home;
use crate::command::split_key;
use trilith_store::db::{Pin, Range, Scan};
use trilith_store::record::ValueType;
use trilith_store::{Result, Runtime, Storage};

/// The beginning of an internal key that names its section: the range, and a byte for database and kind.
const SECTION_BYTES: usize = 3;
/// After so many other records, seeking the next section is cheaper than reading on.
const SKIPPED_MAX: usize = 64;

/// A client's key and its record.
pub struct KeyRecord<'a> {
    pub home: Home,
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub of: ValueType,
    pub deadline_ms: u64,
}

/// Walks the clients' keys in a pinned state.
pub struct KeyWalk<S: Storage, R: Runtime> {
    pub(super) pin: Pin<S, R>,
    /// Where the next scan begins and ends; `None` after the last key.
    rest: Option<Range>,
    /// It stands on the key that was returned last.
    scan: Option<Scan<S, R>>,
}

impl<S: Storage, R: Runtime> KeyWalk<S, R> {
    /// A walk within `bounds`.
    pub fn new(pin: Pin<S, R>, bounds: Range) -> Self {
        Self {
            pin,
            rest: Some(bounds),
            scan: None,
        }
    }

    /// The next key, by range, database and name; `None` after the last. After an error the walk is to be dropped.
    pub async fn next(&mut self) -> Result<Option<KeyRecord<'_>>> {
        self.advance().await?;
        Ok(self.scan.as_ref().and_then(|scan| {
            let (place, value) = scan.current();
            let (database, key) = split_key(place)?;
            let range = u16::from_be_bytes(*place.first_chunk()?);
            Some(KeyRecord {
                home: Home { range, database },
                key,
                value,
                of: scan.value_type(),
                deadline_ms: scan.deadline_ms(),
            })
        }))
    }

    async fn advance(&mut self) -> Result<()> {
        let mut skipped = 0;
        while let Some(rest) = &mut self.rest {
            let scan = match &mut self.scan {
                Some(scan) => scan,
                none => none.insert(self.pin.scan(rest.clone())?),
            };
            let Some((place, _)) = scan.next().await? else {
                break;
            };
            if split_key(place).is_some() {
                return Ok(());
            }
            skipped += 1;
            if skipped >= SKIPPED_MAX
                && let Some(section) = place.get(..SECTION_BYTES)
            {
                let Some(next_section) = Range::prefix(section).end else {
                    break;
                };
                (rest.start, self.scan, skipped) = (Some(next_section), None, 0);
            }
        }
        (self.rest, self.scan) = (None, None);
        Ok(())
    }

    /// The internal key at which a walk that is paused continues; `None` after the last key.
    pub(super) fn rest(&self) -> Option<&Bytes> {
        self.rest.as_ref()?.start.as_ref()
    }

    /// The state that is walked.
    pub fn pin(&self) -> &Pin<S, R> {
        &self.pin
    }

    /// Lets go of the memtables and files that the walk holds, until the next key is asked for.
    pub fn pause(&mut self) {
        if let (Some(scan), Some(rest)) = (self.scan.take(), &mut self.rest) {
            rest.start = Some([scan.current().0, &[0]].concat().into());
        }
    }
}
