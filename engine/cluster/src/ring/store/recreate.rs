//! Recreates a range after all of its replicas were permanently lost.

use bytes::Bytes;

use super::{META_KEY, RangeStore, encode, invalid_error, key_span_of};
use crate::ring::effect::HardState;
use crate::ring::ids::{LogId, META, RangeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::replica::RecoveredReplica;
use trilith_store::ranges::{Counts, Ingest, IngestPart, IngestRecord, Replacement};
use trilith_store::record::ValueType;
use trilith_store::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Recreates an empty range with this replica as its only member. The log starts at `me.incarnation`. `map` is the
    /// initial state of [`META`]. Durable on return.
    ///
    /// # Errors
    /// `Invalid` if this node has a replica with a known configuration; storage errors.
    pub async fn recreate(
        &self,
        range: RangeId,
        me: Member,
        time_ms: u64,
        map: Option<Bytes>,
    ) -> Result<RecoveredReplica> {
        let stored = self.ranges().stored_ranges().into_iter();
        let mut live = stored.filter(|stored| stored.range == range && !stored.destroyed);
        match live.next().map(encode::recovered_replica).transpose()? {
            None => {
                self.create_replica(range, me, &Configuration::unknown())
                    .await?
            }
            // An uninitialised replica, left by a crash or by a leader that added it and was then lost.
            Some(replica) if has_no_members(&replica) => {}
            Some(_) => {
                return Err(invalid_error(format!(
                    "this node already has a replica of range {range}"
                )));
            }
        }
        let at = me.incarnation;
        let state = HardState {
            term: at.term,
            ..HardState::default()
        };
        let configuration = Configuration::single(me);
        let replacement = Replacement {
            range,
            node: me.node.0,
            incarnation: at.to_u128(),
            destroyed: false,
            hard_state: encode::stored_hard_state(&state),
            config: (at.index, configuration.encode()),
            applied: encode::entry_meta(at, time_ms),
            counts: Counts::default(),
        };
        let record = |value| IngestRecord {
            key: META_KEY.to_vec(),
            value,
            value_type: ValueType::BYTES,
            deadline_ms: 0,
        };
        let part = IngestPart {
            records: Vec::from_iter(map.filter(|_| range == META).map(record)),
            counts: Counts::default(),
            is_last: true,
        };
        self.try_discard_parts(range).await?;
        let mut ingest = Ingest::new(range, key_span_of(range)?, 0);
        self.ranges().ingest_part(&mut ingest, &part).await?;
        self.ranges().replace_range(replacement, &ingest).await?;
        Ok(RecoveredReplica {
            range,
            me,
            state,
            configurations: vec![(at.index, configuration)],
            applied: at,
            applied_time_ms: time_ms,
            base: at,
            entries: Vec::new(),
        })
    }
}

fn has_no_members(replica: &RecoveredReplica) -> bool {
    let last = replica.configurations.last();
    last.is_none_or(|(_, configuration)| configuration.members().is_empty())
}

/// The first entry of a range that is recreated at `wall_ms`. It is later than any entry of the lost replicas.
pub fn recreation_log_id(wall_ms: u64) -> LogId {
    LogId {
        // Ordinary terms are small counters, so a timestamp exceeds them. If the range is lost again, the next timestamp is
        // higher still.
        term: wall_ms,
        index: 1,
    }
}
