//! Walks the clients' keys in a pinned state, and leaps over what lies between them: deadlines and nodes.

use std::sync::Arc;

use super::super::core::Core;
use super::super::machine::Machine;
use super::super::scan::{Range, Scan};
use super::super::snapshot::Pin;
use crate::collection::Home;
use crate::record::ValueType;
use crate::{Result, Runtime, Storage};

/// The beginning of an internal key that names its section: the range, and a byte for database and kind.
const SECTION_BYTES: usize = 3;
/// After so many other records, seeking the next section is cheaper than reading on.
const SKIPPED_MAX: usize = 64;

/// A client's key and its record.
pub(crate) struct KeyRecord<'a> {
    pub home: Home,
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub of: ValueType,
    pub deadline_ms: u64,
}

/// See the [module](self).
pub(crate) struct KeyWalk<S: Storage, R: Runtime, M: Machine> {
    pub(super) core: Arc<Core<S, R, M>>,
    pub(super) pin: Pin<S, R, M>,
    /// Where the next scan begins and ends; `None` after the last key.
    rest: Option<Range>,
    /// It stands on the key that was returned last.
    scan: Option<Scan<S, R, M>>,
}

impl<S: Storage, R: Runtime, M: Machine> KeyWalk<S, R, M> {
    /// A walk within `bounds`.
    pub(crate) fn new(core: Arc<Core<S, R, M>>, pin: Pin<S, R, M>, bounds: Range) -> Self {
        Self {
            core,
            pin,
            rest: Some(bounds),
            scan: None,
        }
    }

    /// The next key, by range, database and name; `None` after the last. After an error the walk is to be dropped.
    pub(crate) async fn next(&mut self) -> Result<Option<KeyRecord<'_>>> {
        self.advance().await?;
        Ok(self.scan.as_ref().and_then(|scan| {
            let (place, value) = scan.current();
            let (database, key) = self.core.machine.key_of(place)?;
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
                none => none.insert(Scan::new(&self.core, self.pin.clone(), rest.clone())?),
            };
            let Some((place, _)) = scan.next().await? else {
                break;
            };
            if self.core.machine.key_of(place).is_some() {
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

    /// Lets go of the memtables and files that the walk holds, until the next key is asked for.
    pub(crate) fn pause(&mut self) {
        if let (Some(scan), Some(rest)) = (self.scan.take(), &mut self.rest) {
            rest.start = Some([scan.current().0, &[0]].concat().into());
        }
    }
}
