//! What the model test needs of a store, whatever its kind.

use std::time::Duration;

use trilith::db::{Embedded, Layer};
use trilith::{Batch, Db, Options, Runtime, Storage};

use super::steps::{Write, key, value};

/// A store under test. Reads go to its `Db`; only opening and writing differ between kinds.
pub trait Subject<S: Storage, R: Runtime> {
    type Layer: Layer<S, R>;

    async fn open(storage: S, runtime: R, options: Options) -> Self;

    fn db(&self) -> &Db<S, R, Self::Layer>;

    async fn put(&self, key: &[u8], value: &[u8]);

    /// Deadlines count from `now_ms`, or from slightly later.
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
        let written = match write {
            Write::Put { at, len, seed } => Db::put(self, &key(*at), &value(*len, *seed)).await,
            Write::PutFor {
                at,
                len,
                seed,
                ttl_ms,
            } => {
                let ttl = Duration::from_millis(*ttl_ms);
                self.put_for(&key(*at), &value(*len, *seed), ttl).await
            }
            Write::Delete { at } => self.delete(&key(*at)).await,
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
        written.unwrap();
    }
}
