//! Derives the dependencies between committed transactions, and checks that some serial order satisfies them all.
//!
//! The history must have passed the checks of [`atomicity`](super::atomicity).

use std::collections::{BTreeMap, BTreeSet};

use super::anomaly::{Anomaly, AnomalyKind};
use super::graph::{Dependency, Graph};
use super::index::Index;
use super::{Element, Key, Status, TransactionId};
use trilith_store::sorted::sort_cold_by_key;

/// The committed transactions that access a key.
struct KeyHistory<'a> {
    index: &'a Index<'a>,
    key: Key,
    /// Each reader, with the list as it was before that transaction.
    readers: Vec<(TransactionId, &'a [Element])>,
    writers: Vec<TransactionId>,
}

pub(super) fn check<'a>(index: &'a Index<'a>) -> Vec<Anomaly> {
    let mut graph = Graph::new(index.history.len());
    let mut anomalies = Vec::new();
    for key in by_key(index).values() {
        anomalies.extend(key.lost_write());
        match key.version_order() {
            Ok(order) => key.add_dependencies(&order, &mut graph),
            Err(anomaly) => anomalies.push(anomaly),
        }
    }
    // Search for cycles only if nothing else was found: a lost write would be reported again as a cycle.
    if anomalies.is_empty() {
        add_real_time_order(index, &mut graph);
        // The weakest order is added last, so that a reordered pipeline does not mask a worse anomaly.
        let mut cycle = graph.short_cycle();
        for dependency in [Dependency::Pipeline, Dependency::PipelinedReads] {
            add_pipeline_order(index, dependency, &mut graph);
            cycle = cycle.or_else(|| graph.short_cycle());
        }
        anomalies.extend(cycle.as_deref().map(Anomaly::from_cycle));
    }
    anomalies
}

fn by_key<'a>(index: &'a Index<'a>) -> BTreeMap<Key, KeyHistory<'a>> {
    let mut keys = BTreeMap::new();
    let new_history = |&key: &Key| KeyHistory {
        index,
        key,
        readers: Vec::new(),
        writers: Vec::new(),
    };
    for (id, summary) in index.committed() {
        for (&key, &list) in &summary.reads {
            let history = keys.entry(key).or_insert_with_key(new_history);
            history.readers.push((id, list));
        }
        for &key in summary.appends.keys() {
            let history = keys.entry(key).or_insert_with_key(new_history);
            history.writers.push(id);
        }
    }
    keys
}

impl KeyHistory<'_> {
    fn appended_by(&self, id: TransactionId) -> &[Element] {
        self.index.summaries[id].appended(self.key)
    }

    fn writer(&self, element: &Element) -> Option<TransactionId> {
        self.index.writer(self.key, *element)
    }

    /// Finds an append that was acknowledged before the key's last read began, but is missing from that read.
    fn lost_write(&self) -> Option<Anomaly> {
        let (history, key) = (self.index.history, self.key);
        let readers = self.readers.iter();
        let &(reader, list) = readers.max_by_key(|&&(id, _)| history[id].start_us)?;
        let present = BTreeSet::from_iter(list.iter().filter_map(|element| self.writer(element)));
        let &writer = self.writers.iter().find(|&&id| {
            history[id].status == Status::Committed
                && history[id].end_us < history[reader].start_us
                && !present.contains(&id)
        })?;
        let text =
            format!("T{writer}'s append is missing from the last read of k{key}, by T{reader}");
        let kind = AnomalyKind::LostWrite;
        Some(Anomaly::new(kind, text, [writer, reader], [key]))
    }

    /// Returns the longest list that is known to have existed. All other versions must be prefixes of it. If a transaction
    /// both reads and appends, its elements directly follow those that it read.
    fn version_order(&self) -> Result<Vec<Element>, Anomaly> {
        let readers = self.readers.iter();
        let len = |&&(id, list): &&(_, &[Element])| list.len() + self.appended_by(id).len();
        let Some(&(longest, list)) = readers.max_by_key(len) else {
            return Ok(Vec::new());
        };
        let order = [list, self.appended_by(longest)].concat();
        for &(id, list) in &self.readers {
            let rest = order.strip_prefix(list);
            if !rest.is_some_and(|rest| rest.starts_with(self.appended_by(id))) {
                let (key, kind) = (self.key, AnomalyKind::IncompatibleOrders);
                let text =
                    format!("T{id} and T{longest} disagree on the order of appends to k{key}");
                return Err(Anomaly::new(kind, text, [id, longest], [key]));
            }
        }
        Ok(order)
    }

    fn add_dependencies(&self, order: &[Element], graph: &mut Graph) {
        let key = self.key;
        let writers = Vec::from_iter(order.iter().filter_map(|element| self.writer(element)));
        // Appends that were never read follow all others, in an unknown order. One junction represents them all.
        let unread = graph.add_junction();
        let known: BTreeSet<&TransactionId> = writers.iter().collect();
        for &writer in self.writers.iter().filter(|id| !known.contains(id)) {
            graph.add_junction_edge(unread, writer);
        }
        let writer_at = |position: usize| writers.get(position).copied().unwrap_or(unread);
        for (position, &writer) in writers.iter().enumerate() {
            graph.add_edge(writer, writer_at(position + 1), Dependency::WriteWrite(key));
        }
        for &(reader, list) in &self.readers {
            if let Some(last) = list.len().checked_sub(1) {
                graph.add_edge(writer_at(last), reader, Dependency::WriteRead(key));
            }
            graph.add_edge(reader, writer_at(list.len()), Dependency::ReadWrite(key));
        }
    }
}

/// Adds the real-time edges. There are quadratically many, so they are represented by a chain of junctions, one per
/// acknowledgement.
fn add_real_time_order(index: &Index<'_>, graph: &mut Graph) {
    let history = index.history;
    let mut acknowledged: Vec<TransactionId> = (0..history.len())
        .filter(|&id| history[id].status == Status::Committed)
        .collect();
    sort_cold_by_key(&mut acknowledged, |&id| history[id].end_us);
    let mut timeline: Vec<(u64, usize)> = Vec::new();
    for id in acknowledged {
        let junction = graph.add_junction();
        graph.add_edge(id, junction, Dependency::RealTime);
        if let Some(&(_, previous)) = timeline.last() {
            graph.add_junction_edge(previous, junction);
        }
        timeline.push((history[id].end_us, junction));
    }
    for (id, _) in index.committed() {
        let earlier = timeline.partition_point(|&(end_us, _)| end_us < history[id].start_us);
        if let Some(&(_, junction)) = timeline[..earlier].last() {
            graph.add_junction_edge(junction, id);
        }
    }
}

/// Adds the edges of one kind between adjacent transactions of a pipeline.
fn add_pipeline_order(index: &Index<'_>, dependency: Dependency, graph: &mut Graph) {
    let is_read_only = |id: TransactionId| index.summaries[id].appends.is_empty();
    for (id, _) in index.committed() {
        if let Some(previous) = index.history[id].predecessor
            && (is_read_only(previous) && is_read_only(id))
                == (dependency == Dependency::PipelinedReads)
        {
            graph.add_edge(previous, id, dependency);
        }
    }
}
