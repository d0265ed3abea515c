//! The checker's findings, and their description as counterexamples.

use std::fmt;

use super::graph::Dependency;
use super::{Access, Element, Key, Status, Transaction, TransactionId};

/// The ways in which a history can fail to be strictly serializable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyKind {
    /// A read returned an element that no transaction appended to that key.
    UnwrittenElement,
    /// A read returned an element of a transaction that certainly failed.
    AbortedRead,
    /// An append took effect twice.
    Duplicate,
    /// A read contradicts other operations of its own transaction.
    InternalInconsistency,
    /// A transaction saw only a part of another.
    TornTransaction,
    /// An acknowledged append is missing from the last read of its key.
    LostWrite,
    /// Two versions of a list exist, and neither is a prefix of the other.
    IncompatibleOrders,
    /// A read missed an append that had been acknowledged, or read by another client, before it began.
    StaleRead,
    /// Any other cycle of dependencies, such as write skew.
    Cycle,
    /// The history is strictly serializable, but only if a pipeline's transactions take effect out of order.
    ReorderedPipeline,
    /// Like `ReorderedPipeline`, but only consecutive read-only transactions are out of order.
    ReorderedReads,
}

impl AnomalyKind {
    /// Whether the anomaly is forbidden even under quorums that allow lost writes and stale reads.
    pub fn breaks_atomicity(self) -> bool {
        self <= Self::TornTransaction
    }
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnwrittenElement => "unwritten element",
            Self::AbortedRead => "aborted read",
            Self::Duplicate => "duplicate write",
            Self::InternalInconsistency => "internal inconsistency",
            Self::TornTransaction => "torn transaction",
            Self::LostWrite => "lost write",
            Self::IncompatibleOrders => "incompatible orders",
            Self::StaleRead => "stale read",
            Self::Cycle => "dependency cycle",
            Self::ReorderedPipeline => "reordered pipeline",
            Self::ReorderedReads => "reordered reads",
        })
    }
}

/// A counterexample to strict serializability.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// The class of the anomaly.
    pub kind: AnomalyKind,
    /// The transactions involved.
    pub transactions: Vec<TransactionId>,
    keys: Vec<Key>,
    text: String,
}

impl Anomaly {
    pub(super) fn new(
        kind: AnomalyKind,
        text: String,
        transactions: impl IntoIterator<Item = TransactionId>,
        keys: impl IntoIterator<Item = Key>,
    ) -> Self {
        Self {
            kind,
            transactions: transactions.into_iter().collect(),
            keys: keys.into_iter().collect(),
            text,
        }
    }

    pub(super) fn from_cycle(cycle: &[(TransactionId, Dependency)]) -> Self {
        use Dependency::{Pipeline, PipelinedReads, ReadWrite, RealTime, WriteRead, WriteWrite};
        let (mut steps, mut keys) = (Vec::new(), Vec::new());
        for (position, &(from, dependency)) in cycle.iter().enumerate() {
            let (to, _) = cycle[(position + 1) % cycle.len()];
            steps.push(match dependency {
                WriteWrite(key) => format!("T{from} appended to k{key} before T{to}"),
                WriteRead(key) => format!("T{from}'s append to k{key} was read by T{to}"),
                ReadWrite(key) => format!("T{from} read k{key} without T{to}'s append"),
                RealTime => format!("T{from} was acknowledged before T{to} was sent"),
                Pipeline | PipelinedReads => format!("T{from} precedes T{to} in a pipeline"),
            });
            if let WriteWrite(key) | WriteRead(key) | ReadWrite(key) = dependency {
                keys.push(key);
            }
        }
        let mut pairs = cycle.iter().zip(cycle.iter().cycle().skip(1));
        let is_stale = pairs.any(|pair| matches!(pair, ((_, RealTime), (_, ReadWrite(_)))));
        let edges = cycle.iter().map(|(_, edge)| edge);
        let anti_dependencies = edges.filter(|edge| matches!(edge, ReadWrite(_)));
        let has = |dependency| cycle.iter().any(|&(_, edge)| edge == dependency);
        let kind = match is_stale && anti_dependencies.count() == 1 {
            _ if has(PipelinedReads) => AnomalyKind::ReorderedReads,
            _ if has(Pipeline) => AnomalyKind::ReorderedPipeline,
            true => AnomalyKind::StaleRead,
            false => AnomalyKind::Cycle,
        };
        let transactions = cycle.iter().map(|&(id, _)| id);
        Self::new(kind, steps.join("; "), transactions, keys)
    }

    /// Formats the anomaly in one line, followed by a line for each transaction with its operations on the keys involved.
    pub fn describe(&self, history: &[Transaction]) -> String {
        let mut lines = vec![format!("{}: {}", self.kind, self.text)];
        for &id in &self.transactions {
            let transaction = &history[id];
            let accesses = transaction.accesses.iter();
            let relevant = accesses.filter(|access| self.keys.contains(&access.key()));
            let mut operations: Vec<String> = relevant.map(describe_access).collect();
            if operations.len() < transaction.accesses.len() {
                operations.push("...".into());
            }
            let (origin, timing) = (&transaction.origin, describe_timing(transaction));
            let operations = operations.join(", ");
            lines.push(format!("T{id} ({origin}, {timing}): {operations}"));
        }
        lines.join("\n")
    }
}

fn describe_timing(transaction: &Transaction) -> String {
    let ms = |us: u64| format!("{}.{:03} ms", us / 1000, us % 1000);
    let (start, end) = (ms(transaction.start_us), ms(transaction.end_us));
    match transaction.status {
        Status::Committed => format!("sent at {start}, acknowledged at {end}"),
        Status::Aborted => format!("sent at {start}, failed"),
        Status::Unknown => format!("sent at {start}, outcome unknown"),
    }
}

fn describe_access(access: &Access) -> String {
    match access {
        Access::Append(key, element) => format!("append k{key} {element}"),
        Access::Read(key, list) => {
            let elements: Vec<String> = list.iter().map(Element::to_string).collect();
            format!("read k{key} [{}]", elements.join(" "))
        }
    }
}
