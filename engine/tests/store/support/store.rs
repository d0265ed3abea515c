//! A wrapper around either kind of store, for the suites that run against both.

use bytes::Bytes;
use trilith::{Batch, Db, FaultyStorage, Options, Range, Result, Stats};
use trilith_store::db::{Layer, VerifyReport};
use trilith_store::ranges::WriteOp;
use trilith_store::sim::TestRuntime;

use super::ranged::{RangedStore, put};
use super::workload::Change;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// An embedded store, with one log of batches.
    Embedded,
    /// A node's store, with one log per range.
    Ranged,
}

/// Defines a test for both kinds of store from each function that takes a [`Kind`].
macro_rules! test_both_kinds {
    ($($test:ident),* $(,)?) => {
        mod embedded {
            $(#[test] fn $test() { super::$test(super::Kind::Embedded) })*
        }
        mod ranged {
            $(#[test] fn $test() { super::$test(super::Kind::Ranged) })*
        }
    };
}
pub(crate) use test_both_kinds;

#[derive(Clone)]
pub enum Store {
    Embedded(Db<FaultyStorage, TestRuntime>),
    Ranged(RangedStore),
}

/// Evaluates an expression with the `Db` of either kind.
macro_rules! with_db {
    ($store:expr, $db:ident => $expression:expr) => {
        match $store {
            Store::Embedded($db) => $expression,
            Store::Ranged(RangedStore { db: $db, .. }) => $expression,
        }
    };
}

pub type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

impl Store {
    pub async fn open(
        kind: Kind,
        storage: FaultyStorage,
        runtime: TestRuntime,
        options: Options,
    ) -> Result<Self> {
        Ok(match kind {
            Kind::Embedded => Self::Embedded(Db::open(storage, runtime, options).await?),
            Kind::Ranged => Self::Ranged(RangedStore::open(storage, runtime, options).await?),
        })
    }

    /// Writes `changes` atomically, through the most specific API available.
    pub async fn write(&self, changes: &[Change]) -> Result<()> {
        match (self, changes) {
            (Self::Ranged(store), _) => {
                let actions: Vec<_> = changes.iter().map(action).collect();
                store.write(&actions).await
            }
            (Self::Embedded(db), [Change::Put(key, value)]) => db.put(key, value).await,
            (Self::Embedded(db), [Change::Delete(key)]) => db.delete(key).await,
            (Self::Embedded(db), [Change::DeleteRange(start, end)]) => {
                db.delete_range(start, Some(end)).await
            }
            (Self::Embedded(db), _) => db.write(batch(changes)).await,
        }
    }

    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        with_db!(self, db => db.get(key).await)
    }

    /// Appends the records of a range to `found`, up to the first error.
    pub async fn scan(&self, range: Range, found: &mut Pairs) -> Result<()> {
        with_db!(self, db => scan(db, range, found).await)
    }

    pub async fn flush(&self) -> Result<()> {
        with_db!(self, db => db.flush().await)
    }

    pub async fn compact(&self) -> Result<()> {
        with_db!(self, db => db.compact().await)
    }

    pub async fn checkpoint(&self, to: FaultyStorage) -> Result<()> {
        with_db!(self, db => db.checkpoint(to).await)
    }

    pub async fn verify(&self) -> Result<VerifyReport> {
        with_db!(self, db => db.verify().await)
    }

    pub async fn assert_intact(&self) {
        let verified = self.verify().await.unwrap();
        assert!(verified.is_sound(), "{:?}", verified.problems);
    }

    pub async fn close(&self) -> Result<()> {
        with_db!(self, db => db.close().await)
    }

    pub fn stats(&self) -> Stats {
        with_db!(self, db => db.stats())
    }
}

async fn scan<L: Layer<FaultyStorage, TestRuntime>>(
    db: &Db<FaultyStorage, TestRuntime, L>,
    range: Range,
    found: &mut Pairs,
) -> Result<()> {
    let mut scan = db.scan(range)?;
    while let Some((key, value)) = scan.next().await? {
        found.push((key.to_vec(), value.to_vec()));
    }
    Ok(())
}

fn batch(changes: &[Change]) -> Batch {
    let mut batch = Batch::new();
    for change in changes {
        match change {
            Change::Put(key, value) => batch.put(key, value),
            Change::Delete(key) => batch.delete(key),
            Change::DeleteRange(start, end) => batch.delete_range(start, Some(end)),
        };
    }
    batch
}

fn action(change: &Change) -> (Vec<u8>, WriteOp) {
    match change.clone() {
        Change::Put(key, value) => (key, put(&value, 0)),
        Change::Delete(key) => (key, WriteOp::Delete),
        Change::DeleteRange(start, end) => (start, WriteOp::DeleteRange(end.into())),
    }
}
