//! Removes from the hash table the records of keys that are gone with their ranges.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::replace::Reservation;
use super::{Machine, RangeDb, Span};
use crate::sorted::sort_cold;
use crate::{Result, Runtime, Storage, Work};

/// Disjoint spans, in order, for checking many keys.
struct Spans(Vec<Span>);

impl Spans {
    fn new(mut spans: Vec<Span>) -> Self {
        sort_cold(&mut spans, |a, b| a.start.cmp(&b.start));
        Self(spans)
    }

    fn cover(&self, key: &[u8]) -> bool {
        let behind = self.0.partition_point(|span| key >= &span.start[..]);
        let last = behind.checked_sub(1).and_then(|place| self.0.get(place));
        last.is_some_and(|span| span.covers(key))
    }
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Removes from the hash table all records of these keys from before `seq`. Readers and writers may have to wait
    /// for the table's locks, so this does not run with the low priority of long work.
    pub(super) async fn forget_keys(&self, spans: Vec<Span>, seq: u64) -> Result<()> {
        // A reader that began before this number was visible may have read the old state.
        let newest = self
            .between_entries(|applying| Ok(applying.reserve(1)))
            .await?;
        let gone = Spans::new(spans);
        let is_done = Arc::new(AtomicBool::new(false));
        let done = Arc::clone(&is_done);
        self.core.spawn(Work::Flush, move |this| async move {
            let is_gone = |key: &[u8], version| version < seq && gone.cover(key);
            for () in this.tree.memory().sweep(newest, is_gone) {
                this.context.runtime.breathe().await;
            }
            done.store(true, SeqCst);
        });
        let is_done = || is_done.load(SeqCst).then_some(());
        self.core.context.wait_until(is_done).await;
        Ok(())
    }

    /// Removes from the hash table the records of ranges that are back, and with them those of all that are gone: one
    /// pass over it takes as long for one as for all of them. It is this task's turn, so no other range comes back
    /// meanwhile.
    pub(super) async fn forget_left_over(
        &self,
        mut spans: Vec<Span>,
        reserved: &Reservation,
    ) -> Result<()> {
        let (gone, theirs): (Vec<u32>, Vec<Span>) = {
            let table = self.core.layer.table.lock();
            table
                .left_over()
                .map(|(range, span)| (range, span.clone()))
                .unzip()
        };
        spans.extend(theirs);
        self.forget_keys(spans, reserved.seq).await?;
        let mut table = self.core.layer.table.lock();
        for range in gone {
            table.set_left_over(range, None);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn keys_are_found_in_spans_in_any_order() {
        let span = |start: &'static str, end: Option<&'static str>| Span {
            start: Bytes::from(start),
            end: end.map(Bytes::from),
        };
        let spans = [
            span("m", None),
            span("b", Some("d")),
            span("d", Some("e")),
            span("b", Some("d")),
        ];
        let covered = |spans: &[Span]| -> String {
            let spans = Spans::new(spans.to_vec());
            let keys = "abcdefghijklmnopqrstuvwxyz".char_indices();
            let is_covered = |place: usize| spans.cover(&[b'a' + place as u8]);
            keys.filter(|&(place, _)| is_covered(place))
                .map(|(_, key)| key)
                .collect()
        };
        assert_eq!(covered(&spans), "bcdmnopqrstuvwxyz");
        assert_eq!(covered(&spans[1..2]), "bc");
        assert_eq!(covered(&[]), "");
    }
}
