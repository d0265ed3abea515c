//! Measures the [size of a range's data](trilith_redis::command::DataSize) with a scan of its keys.

use trilith_redis::collection::{Namespace, Type};
use trilith_redis::command::{DATABASES, key_record_bounds, key_size, stored_size};
use trilith_store::db::{Pin, Range};
use trilith_store::{Result, Runtime, Storage};

use super::RangeStore;

/// The number of records after which the scan publishes its progress and yields.
const RECORDS_PER_YIELD: u64 = 1024;

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Measures a range's data size, unless the range is being replaced. Only one task at a time may call this.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn measure_data_size(&self, range: u16) -> Result<()> {
        let sizes = self.commands().data_size();
        let pin = {
            let _applying = self.ranges().begin_apply().await?;
            let status = self.ranges().status(range.into());
            if status.is_ok_and(|status| status.is_replacing) {
                return Ok(());
            }
            sizes.begin(range);
            self.ranges().pin()
        };
        for database in 0..DATABASES {
            let namespace = Namespace { range, database };
            let measured = self.measure_database(&pin, namespace).await;
            measured.inspect_err(|_| sizes.invalidate(range))?;
        }
        Ok(())
    }

    async fn measure_database(&self, pin: &Pin<S, R>, namespace: Namespace) -> Result<()> {
        let (sizes, (start, end)) = (self.commands().data_size(), key_record_bounds(namespace));
        let mut scan = pin.scan(Range::between(&start, &end))?;
        let (mut bytes, mut records) = (0, 0_u64);
        while let Some((_, is_alive)) = scan.next_key().await? {
            let (key, _) = scan.current();
            if is_alive && Type::decode(scan.value_type())?.1 {
                let mut lookups = self.ranges().reader(pin.seq());
                bytes += lookups.run(|state| stored_size(state, key)).await?;
            } else if is_alive {
                bytes += key_size(key, scan.value_len()?, scan.deadline_ms());
            }
            records += 1;
            if records.is_multiple_of(RECORDS_PER_YIELD) {
                if !sizes.add_scanned(namespace, std::mem::take(&mut bytes))
                    || self.ranges().has_stopped()
                {
                    break;
                }
                self.ranges().context().runtime().breathe().await;
            }
        }
        sizes.add_scanned(namespace, bytes);
        Ok(())
    }
}
