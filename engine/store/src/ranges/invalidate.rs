//! Invalidates the hash table entries of ranges that were destroyed or replaced.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::replace::Reservation;
use super::{Machine, RangeDb, Span};
use crate::sorted::sort_cold;
use crate::{Result, Runtime, Storage, Work};

/// Sorted, disjoint spans, for fast membership tests.
struct Spans(Vec<Span>);

impl Spans {
    fn new(mut spans: Vec<Span>) -> Self {
        sort_cold(&mut spans, |a, b| a.start.cmp(&b.start));
        Self(spans)
    }

    fn covers(&self, key: &[u8]) -> bool {
        let end = self.0.partition_point(|span| key >= &span.start[..]);
        let last = end.checked_sub(1).and_then(|index| self.0.get(index));
        last.is_some_and(|span| span.covers(key))
    }
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Removes all records in `spans` that are older than `seq` from the hash table. Readers and writers may have to wait
    /// for the hash table's locks, so this does not run at low priority.
    pub(super) async fn invalidate_spans(&self, spans: Vec<Span>, seq: u64) -> Result<()> {
        // A reader that began before this sequence number was visible may have read the old state.
        let reserving = self.with_apply_lock(|applying| Ok(applying.reserve(1)));
        let newest = reserving.await?;
        let stale_spans = Spans::new(spans);
        let is_done = Arc::new(AtomicBool::new(false));
        let done = Arc::clone(&is_done);
        self.core.spawn(Work::Flush, move |core| async move {
            let is_stale = |key: &[u8], version| version < seq && stale_spans.covers(key);
            for () in core.tree.memory().sweep(newest, is_stale) {
                core.context.runtime.breathe().await;
            }
            done.store(true, SeqCst);
        });
        let is_done = || is_done.load(SeqCst).then_some(());
        self.core.context.wait_until(is_done).await;
        Ok(())
    }

    /// Removes the stale records of recreated ranges (`spans`) from the hash table, and those of all other destroyed
    /// ranges, because one sweep costs the same for any number. The caller holds the request lock, so no other range is
    /// recreated meanwhile.
    pub(super) async fn invalidate_stale(
        &self,
        mut spans: Vec<Span>,
        reservation: &Reservation,
    ) -> Result<()> {
        let mut destroyed = Vec::new();
        for (range, span) in self.core.layer.table.lock().stale_spans() {
            destroyed.push(range);
            spans.push(span.clone());
        }
        self.invalidate_spans(spans, reservation.seq).await?;
        let mut table = self.core.layer.table.lock();
        for range in destroyed {
            table.set_stale_span(range, None);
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
            let is_covered = |&key: &char| spans.covers(&[key as u8]);
            ('a'..='z').filter(is_covered).collect()
        };
        assert_eq!(covered(&spans), "bcdmnopqrstuvwxyz");
        assert_eq!(covered(&spans[1..2]), "bc");
        assert_eq!(covered(&[]), "");
    }
}
