//! Logs and counts replication events that need an operator's attention.

use super::counters::Counters;
use crate::ring::effect::Effect;
use crate::ring::ids::{META, RangeId};
use crate::ring::store::LOST_WRITES_FILE;
use crate::ring::trace::Event;

impl Counters {
    pub fn record_alert(&self, range: RangeId, effect: &Effect) {
        match effect {
            Effect::SaveLostWrites { entries, .. } => {
                let writes = entries.len();
                self.lost_writes.add(writes as u64);
                tracing::warn!(
                    range = %range_name(range),
                    writes,
                    "discarded writes that the range's leader does not have; some may have been acknowledged, \
                     see archive/{LOST_WRITES_FILE}"
                );
            }
            Effect::Trace(Event::Mismatch { node, .. }) => {
                self.replaced_replicas.add(1);
                tracing::warn!(
                    range = %range_name(range),
                    node = %format_args!("{node:016x}"),
                    "replica differs from the majority and will be rebuilt; check that node's disk and memory"
                );
            }
            Effect::Trace(Event::ScrubInconclusive { .. }) => {
                self.inconclusive_scrubs.add(1);
                tracing::error!(
                    range = %range_name(range),
                    "replicas differ and no majority agrees; compare the range with a backup"
                );
            }
            Effect::Trace(Event::EntriesLost { node }) => tracing::warn!(
                range = %range_name(range),
                node = %format_args!("{node:016x}"),
                "replica lacks entries that it had acknowledged, and is sent them again; check whether that node's data \
                 directory was restored from a copy"
            ),
            _ => {}
        }
    }
}

fn range_name(range: RangeId) -> String {
    match range {
        META => "meta".into(),
        range => range.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::ids::NodeId;

    #[test]
    fn divergent_replicas_are_counted() {
        let counters = Counters::default();
        let node = NodeId(1);
        for event in [
            Event::Mismatch { node, at: 7 },
            Event::Mismatch { node, at: 9 },
            Event::ScrubInconclusive { at: 9 },
            Event::Destroyed,
        ] {
            counters.record_alert(3, &Effect::Trace(event));
        }
        assert_eq!(counters.replaced_replicas.get(), 2);
        assert_eq!(counters.inconclusive_scrubs.get(), 1);
    }
}
