//! Checks histories of multi-key transactions for strict serializability.
//!
//! Every key is a list, and every append adds a unique element. A read therefore shows which transactions wrote the key
//! before it, and in which order, so no search for a serial order is needed: one exists exactly if the graph of
//! dependencies between the transactions has no cycle. The method is that of Kingsbury and Alvaro's Elle. It takes
//! O(n log n) time in the number of elements that were read and written.
//!
//! A transaction with an unknown outcome counts as committed only if a committed transaction has read one of its
//! elements. It may have taken effect at any time after its start.

mod anomaly;
mod atomicity;
mod graph;
mod index;
mod order;
#[cfg(test)]
mod tests;

pub use anomaly::{Anomaly, AnomalyKind};

use super::Key;
use index::Index;
use trilith_store::sorted::sort_cold_by_key;

/// An element of a list. A history appends each element to a key at most once.
pub type Element = u64;

/// A transaction's index in its history.
pub type TransactionId = usize;

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// Appends an element to a list.
    Append(Key, Element),
    /// A read of a whole list, with its result. Reads with an unknown result are omitted.
    Read(Key, Vec<Element>),
}

impl Access {
    /// The key that is read or written.
    pub fn key(&self) -> Key {
        let (Self::Append(key, _) | Self::Read(key, _)) = self;
        *key
    }
}

/// A transaction's outcome, as its client observed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The transaction was acknowledged.
    Committed,
    /// The transaction certainly had no effect.
    Aborted,
    /// The transaction may have taken effect, may do so later, or may never do so.
    Unknown,
}

/// A transaction as its client observed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The transaction's method (such as MULTI or a script) and target machine, for counterexamples.
    pub origin: String,
    /// The time at which the request was sent.
    pub start_us: u64,
    /// The time at which the reply arrived. Ignored unless the transaction was acknowledged.
    pub end_us: u64,
    /// The outcome that the client observed.
    pub status: Status,
    /// The reads and appends, in order.
    pub accesses: Vec<Access>,
    /// An acknowledged transaction that precedes this one in the same pipeline, and so must take effect first.
    pub predecessor: Option<TransactionId>,
}

/// Returns the first anomaly of each kind that was found; none if the history is strictly serializable in an order
/// that also respects its pipelines.
///
/// Anomalies that [break atomicity](AnomalyKind::breaks_atomicity) suppress the others, because the dependencies of a
/// partially applied transaction are undefined.
pub fn check(history: &[Transaction]) -> Vec<Anomaly> {
    let index = Index::new(history);
    let mut anomalies = atomicity::check(&index);
    if anomalies.is_empty() {
        anomalies = order::check(&index);
    }
    sort_cold_by_key(&mut anomalies, |anomaly| anomaly.kind);
    anomalies.dedup_by_key(|anomaly| anomaly.kind);
    anomalies
}
