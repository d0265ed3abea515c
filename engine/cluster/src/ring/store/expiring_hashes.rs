//! Counts the [hashes that have a field with a deadline](trilith_redis::command::ExpiringHashes).

use std::sync::Arc;

use parking_lot::Mutex;
use trilith_redis::collection::Namespace;
use trilith_redis::command::{DATABASES, HashCounts, field_deadline_index_bounds};
use trilith_store::db::Range;
use trilith_store::signal::Signal;
use trilith_store::{Result, Runtime, Storage, Work};

use super::RangeStore;

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The number of hashes with expiring fields in each database, over all local ranges. `None` if a range cannot be
    /// counted at present.
    ///
    /// The first call for a range starts a scan of its index, which continues if the call is cancelled.
    pub async fn expiring_hashes(&self) -> Option<HashCounts> {
        let mut sum = HashCounts::default();
        for range in 0..self.mode().range_count() {
            let range_meta = self.range_meta(range).await.ok()?;
            if !(0..DATABASES).any(|database| range_meta.has_field_deadlines(database)) {
                continue;
            }
            let cached = || self.commands().expiring_hashes().range_counts(range);
            // Counting needs the apply lock, which may be unavailable for a long time while the disk is full.
            if cached().is_none() && self.transient_error().is_none() {
                self.count_in_background(range).await;
            }
            for (sum, count) in sum.iter_mut().zip(cached()?) {
                *sum += count;
            }
        }
        Some(sum)
    }

    async fn count_in_background(&self, range: u16) {
        let done = Arc::new((Signal::default(), Mutex::new(None)));
        let (store, shared) = (self.clone(), Arc::clone(&done));
        self.db().runtime().spawn(Work::Upkeep, async move {
            if let Err(error) = store.count_expiring_hashes(range).await {
                tracing::warn!(%error, range, "cannot count the hashes that have fields with a TTL");
            }
            *shared.1.lock() = Some(());
            shared.0.notify();
        });
        done.0.wait(|| *done.1.lock()).await;
    }

    async fn count_expiring_hashes(&self, range: u16) -> Result<()> {
        let hashes = self.commands().expiring_hashes();
        let _guard = self.inner.expiring_hash_count_lock.acquire().await;
        let pin = {
            let _applying = self.ranges().begin_apply().await?;
            let status = self.ranges().status(range.into());
            let is_counted = hashes.range_counts(range).is_some();
            if is_counted || status.is_ok_and(|status| status.is_replacing) {
                return Ok(());
            }
            hashes.begin(range);
            self.ranges().pin()
        };
        let mut counts = HashCounts::default();
        for (database, count) in (0..).zip(&mut counts) {
            let (start, end) = field_deadline_index_bounds(Namespace { range, database });
            let mut index = pin.scan(Range::between(&start, &end))?;
            while index.next_live_key().await?.is_some() {
                if self.ranges().has_stopped() {
                    return Ok(());
                }
                *count += 1;
            }
        }
        hashes.finish(range, counts);
        Ok(())
    }
}
