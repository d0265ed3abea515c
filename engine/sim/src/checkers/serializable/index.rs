//! Indexes a history: each transaction's external reads and appends, each element's writer, and the committed transactions.

use std::collections::BTreeMap;

use super::{Access, Element, Key, Status, Transaction, TransactionId};

/// A transaction's external reads and its appends.
#[derive(Default)]
pub(super) struct Summary<'a> {
    /// The lists that the transaction read, without its own appended elements.
    pub(super) reads: BTreeMap<Key, &'a [Element]>,
    pub(super) appends: BTreeMap<Key, Vec<Element>>,
    /// A key for which a read contradicts the transaction's earlier operations.
    pub(super) inconsistent_key: Option<Key>,
}

impl<'a> Summary<'a> {
    fn new(transaction: &'a Transaction) -> Self {
        let mut summary = Self::default();
        for access in &transaction.accesses {
            match access {
                Access::Append(key, element) => {
                    summary.appends.entry(*key).or_default().push(*element);
                }
                Access::Read(key, list) => {
                    let before = list.strip_suffix(summary.appended(*key));
                    let first = *summary.reads.entry(*key).or_insert(before.unwrap_or(list));
                    if before != Some(first) {
                        summary.inconsistent_key = Some(*key);
                    }
                }
            }
        }
        summary
    }

    /// The elements that the transaction appends to a key, in order.
    pub(super) fn appended(&self, key: Key) -> &[Element] {
        self.appends.get(&key).map_or(&[], Vec::as_slice)
    }
}

/// Lookup tables over a history, shared by the atomicity and order checks.
pub(super) struct Index<'a> {
    pub(super) history: &'a [Transaction],
    pub(super) summaries: Vec<Summary<'a>>,
    writers: BTreeMap<(Key, Element), TransactionId>,
    is_committed: Vec<bool>,
}

impl<'a> Index<'a> {
    pub(super) fn new(history: &'a [Transaction]) -> Self {
        let summaries: Vec<Summary<'_>> = history.iter().map(Summary::new).collect();
        let mut writers = BTreeMap::new();
        for (id, summary) in summaries.iter().enumerate() {
            for (&key, elements) in &summary.appends {
                writers.extend(elements.iter().map(|&element| ((key, element), id)));
            }
        }
        let is_acknowledged = |transaction: &Transaction| transaction.status == Status::Committed;
        let mut index = Self {
            history,
            summaries,
            writers,
            is_committed: history.iter().map(is_acknowledged).collect(),
        };
        index.resolve_unknown_outcomes();
        index
    }

    /// Marks transactions with an unknown outcome as committed if their elements were read. Their own reads may in turn
    /// prove that others committed.
    fn resolve_unknown_outcomes(&mut self) {
        let mut readers: Vec<TransactionId> = self.committed().map(|(id, _)| id).collect();
        while let Some(reader) = readers.pop() {
            for (&key, &list) in &self.summaries[reader].reads {
                for &element in list {
                    if let Some(writer) = self.writer(key, element)
                        && self.history[writer].status == Status::Unknown
                        && !self.is_committed[writer]
                    {
                        self.is_committed[writer] = true;
                        readers.push(writer);
                    }
                }
            }
        }
    }

    /// The transaction that tried to append an element to a key.
    pub(super) fn writer(&self, key: Key, element: Element) -> Option<TransactionId> {
        self.writers.get(&(key, element)).copied()
    }

    /// The transactions that are known to have taken effect.
    pub(super) fn committed(&self) -> impl Iterator<Item = (TransactionId, &Summary<'a>)> {
        let all = self.summaries.iter().enumerate();
        all.filter(|&(id, _)| self.is_committed[id])
    }
}
