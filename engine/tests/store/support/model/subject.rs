//! The model test's interface to either kind of store.

use std::time::Duration;

use trilith::{Batch, Db, Options, Runtime, Storage};
use trilith_store::db::{Embedded, Layer};

use super::operations::{Write, key, value};

/// A store under test. Reads go to its `Db`; only opening and writing differ between kinds.
pub trait Subject<S: Storage, R: Runtime> {
    type Layer: Layer<S, R>;

    async fn open(storage: S, runtime: R, options: Options) -> Self;

    fn db(&self) -> &Db<S, R, Self::Layer>;

    async fn put(&self, key: &[u8], value: &[u8]);

    /// Performs `write`. TTLs start at `now_ms` or slightly later.
    async fn write(&self, write: &Write, now_ms: u64);
}

impl<S: Storage, R: Runtime> Subject<S, R> for Db<S, R> {
    type Layer = Embedded;

    async fn open(storage: S, runtime: R, options: Options) -> Self {
        Db::open(storage, runtime, options).await.unwrap()
    }

    fn db(&self) -> &Self {
        self
    }

    async fn put(&self, key: &[u8], value: &[u8]) {
        Db::put(self, key, value).await.unwrap();
    }

    async fn write(&self, write: &Write, now_ms: u64) {
        let result = match write {
            Write::Put { key_id, len, seed } => {
                Db::put(self, &key(*key_id), &value(*len, *seed)).await
            }
            Write::PutWithTtl {
                key_id,
                len,
                seed,
                ttl_ms,
            } => {
                let ttl = Duration::from_millis(*ttl_ms);
                self.put_for(&key(*key_id), &value(*len, *seed), ttl).await
            }
            Write::Delete { key_id } => self.delete(&key(*key_id)).await,
            Write::DeleteRange { start, end } => {
                self.delete_range(&key(*start), end.map(key).as_deref())
                    .await
            }
            Write::Batch(_) => {
                let mut batch = Batch::new();
                write.add_to(&mut batch, now_ms);
                Db::write(self, batch).await
            }
        };
        result.unwrap();
    }
}
