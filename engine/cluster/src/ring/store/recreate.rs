//! Recreates a range whose replicas are all gone for good.

use bytes::Bytes;

use super::{META_KEY, RangeStore, encode, invalid, span_of};
use crate::ring::effect::HardState;
use crate::ring::ids::{LogId, META, RangeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::replica::Recovered;
use trilith_store::ranges::{Counts, EntryMeta, Ingest, IngestPart, IngestRecord, Replacement};
use trilith_store::record::ValueType;
use trilith_store::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Recreates a range with this replica as the only member, at the entry that `me` names as its incarnation. It has
    /// no keys; `map` is the first state of [`META`]. Durable on return.
    ///
    /// # Errors
    /// `Invalid` if a replica is here that knows its members, and those of storage.
    pub async fn begin_anew(
        &self,
        range: RangeId,
        me: Member,
        time_ms: u64,
        map: Option<Bytes>,
    ) -> Result<Recovered> {
        let found = self.ranges().stored().into_iter();
        let mut live = found.filter(|found| found.range == range && !found.destroyed);
        match live.next().map(encode::recovered).transpose()? {
            None => self.found(range, me, &Configuration::unknown()).await?,
            // This replica is left from a crash, or from a leader that wanted one here and is gone.
            Some(copy) if knows_nobody(&copy) => {}
            Some(_) => {
                return Err(invalid(format!(
                    "this node already has a replica of range {range}"
                )));
            }
        }
        let at = me.incarnation;
        let state = HardState {
            term: at.term,
            ..HardState::default()
        };
        let configuration = Configuration::alone(me);
        let new = Replacement {
            range,
            node: me.node.0,
            incarnation: at.to_number(),
            destroyed: false,
            hard_state: encode::stored(&state),
            config: (at.index, configuration.encode()),
            applied: EntryMeta {
                term: at.term,
                index: at.index,
                time_ms,
            },
            counts: Counts::default(),
        };
        let record = |value| IngestRecord {
            key: META_KEY.to_vec(),
            value,
            value_type: ValueType::BYTES,
            deadline_ms: 0,
        };
        let part = IngestPart {
            records: map
                .filter(|_| range == META)
                .map(record)
                .into_iter()
                .collect(),
            counts: Counts::default(),
            is_last: true,
        };
        self.try_to_discard_chunks(range).await?;
        let mut ingest = Ingest::new(range, span_of(range)?, 0);
        self.ranges().ingest_part(&mut ingest, &part).await?;
        self.ranges().replace_range(new, &ingest).await?;
        Ok(Recovered {
            range,
            me,
            state,
            configurations: vec![(at.index, configuration)],
            applied: at,
            applied_time_ms: time_ms,
            before: at,
            entries: Vec::new(),
        })
    }
}

fn knows_nobody(copy: &Recovered) -> bool {
    let last = copy.configurations.last();
    last.is_none_or(|(_, configuration)| configuration.members().is_empty())
}

/// The entry at which a range begins that is recreated at this time: later than everything that lost replicas can have
/// had.
pub fn anew_at(wall_ms: u64) -> LogId {
    LogId {
        // Other terms are small counts, so this one is later; and a range that is lost again begins in a later one.
        term: wall_ms,
        index: 1,
    }
}
