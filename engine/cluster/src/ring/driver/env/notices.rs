//! Events that operators have to know of: they are logged and counted.

use super::counters::Counters;
use crate::ring::effect::Effect;
use crate::ring::ids::{META, RangeId};
use crate::ring::store::LOST_WRITES;
use crate::ring::trace::Event;

impl Counters {
    /// Logs and counts an effect, if operators have to know of it.
    pub fn notice(&self, range: RangeId, effect: &Effect) {
        match effect {
            Effect::WriteLost { entries, .. } => {
                let writes = entries.len();
                self.lost_writes.add(writes as u64);
                tracing::warn!(
                    range = %name(range),
                    writes,
                    "discarded writes that the range's leader does not have; some may have been acknowledged, \
                     see archive/{LOST_WRITES}"
                );
            }
            Effect::Trace(Event::Mismatch { node, .. }) => {
                self.replaced_copies.add(1);
                tracing::warn!(
                    range = %name(range),
                    node = %format_args!("{node:016x}"),
                    "replica differs from the majority and will be rebuilt; check that node's disk and memory"
                );
            }
            Effect::Trace(Event::Undecided { .. }) => {
                self.undecided.add(1);
                tracing::error!(
                    range = %name(range),
                    "replicas differ and no majority agrees; compare the range with a backup"
                );
            }
            Effect::Trace(Event::EntriesLost { node }) => tracing::warn!(
                range = %name(range),
                node = %format_args!("{node:016x}"),
                "replica lacks entries that it had acknowledged, and is sent them again; check whether that node's data \
                 directory was restored from a copy"
            ),
            _ => {}
        }
    }
}

/// The name of a range for operators.
fn name(range: RangeId) -> String {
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
    fn copies_that_differ_are_counted() {
        let counters = Counters::default();
        let node = NodeId(1);
        for event in [
            Event::Mismatch { node, at: 7 },
            Event::Mismatch { node, at: 9 },
            Event::Undecided { at: 9 },
            Event::Destroyed,
        ] {
            counters.notice(3, &Effect::Trace(event));
        }
        assert_eq!(
            (counters.replaced_copies.get(), counters.undecided.get()),
            (2, 1)
        );
    }
}
