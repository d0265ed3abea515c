//! Checks atomicity: each transaction observed a state that consists of whole transactions, each applied once.
//!
//! Readers are never compared with each other or with the clock, so these checks also hold where a failover may lose
//! acknowledged writes and reads may be stale.

use std::collections::BTreeSet;

use super::anomaly::{Anomaly, AnomalyKind};
use super::index::{Index, Summary};
use super::{Element, Key, Status, TransactionId};

/// Returns at most one anomaly for each reader.
pub(super) fn check(index: &Index<'_>) -> Vec<Anomaly> {
    let error = |(reader, summary)| check_reader(index, reader, summary).err();
    index.committed().filter_map(error).collect()
}

fn check_reader(
    index: &Index<'_>,
    reader: TransactionId,
    summary: &Summary<'_>,
) -> Result<(), Anomaly> {
    if let Some(key) = summary.inconsistent_key {
        return Err(inconsistent(reader, key));
    }
    let mut visible = BTreeSet::new();
    for (&key, &list) in &summary.reads {
        check_duplicates(index, reader, key, list)?;
        let writers = writers_of(index, reader, key, list)?;
        visible.extend(writers.into_iter().map(|writer| (writer, key)));
    }
    for &(writer, key) in &visible {
        let is_missed = |other: &&Key| {
            summary.reads.contains_key(other) && !visible.contains(&(writer, **other))
        };
        if let Some(&other) = index.summaries[writer].appends.keys().find(is_missed) {
            let text = format!("T{reader} saw T{writer}'s write to k{key}, but not to k{other}");
            let kind = AnomalyKind::TornTransaction;
            return Err(Anomaly::new(kind, text, [writer, reader], [key, other]));
        }
    }
    Ok(())
}

fn inconsistent(reader: TransactionId, key: Key) -> Anomaly {
    let text = format!("T{reader}'s read of k{key} contradicts its own operations");
    Anomaly::new(AnomalyKind::InternalInconsistency, text, [reader], [key])
}

fn check_duplicates(
    index: &Index<'_>,
    reader: TransactionId,
    key: Key,
    list: &[Element],
) -> Result<(), Anomaly> {
    let mut seen = BTreeSet::new();
    let Some(&element) = list.iter().find(|&&element| !seen.insert(element)) else {
        return Ok(());
    };
    let text = format!("T{reader} read element {element} of k{key} twice");
    let involved = index.writer(key, element).into_iter().chain([reader]);
    Err(Anomaly::new(AnomalyKind::Duplicate, text, involved, [key]))
}

/// Returns the transactions whose appends make up a list. Each must appear with all its elements, adjacent and in order.
fn writers_of(
    index: &Index<'_>,
    reader: TransactionId,
    key: Key,
    mut list: &[Element],
) -> Result<Vec<TransactionId>, Anomaly> {
    let mut writers = Vec::new();
    while let Some(&element) = list.first() {
        let Some(writer) = index.writer(key, element) else {
            let text = format!("T{reader} read element {element}, which nobody appended to k{key}");
            let kind = AnomalyKind::UnwrittenElement;
            return Err(Anomaly::new(kind, text, [reader], [key]));
        };
        let fail = |kind, text| Err(Anomaly::new(kind, text, [writer, reader], [key]));
        if writer == reader {
            return Err(inconsistent(reader, key));
        }
        if index.history[writer].status == Status::Aborted {
            let text = format!("T{reader} read element {element} of T{writer}, which had failed");
            return fail(AnomalyKind::AbortedRead, text);
        }
        let Some(rest) = list.strip_prefix(index.summaries[writer].appended(key)) else {
            let text = format!("T{reader} did not see T{writer}'s appends to k{key} as one unit");
            return fail(AnomalyKind::TornTransaction, text);
        };
        writers.push(writer);
        list = rest;
    }
    Ok(writers)
}
