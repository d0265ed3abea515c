//! Stale read detection for registers, counters and lists.

use super::super::history::{History, NEVER, OpId, Value, prefix_max};
use super::{KeyHistory, Put, as_register};
use trilith_store::sorted::{SortedMap, SortedSet, sort_cold};

/// A stale read, the value that it returned, and the operation that it missed.
pub(super) type RawStaleRead<'a> = (OpId, Option<&'a Value>, OpId);

impl<'a> KeyHistory<'a> {
    pub(super) fn stale_registers(&self, history: &History, stale: &mut Vec<RawStaleRead<'a>>) {
        let ops = history.operations();
        let mut writers: SortedMap<Option<u64>, Vec<&Put>> = SortedMap::new();
        for put in &self.puts {
            writers.entry(put.value).or_default().push(put);
        }
        let mut first_read: SortedMap<u64, u64> = SortedMap::new();
        for (id, value) in &self.reads {
            if let Some(value) = as_register(*value) {
                let earliest = first_read.entry(value).or_insert(NEVER);
                *earliest = ops[*id].returned.min(*earliest);
            }
        }
        // For each write: the event number by which it had certainly taken effect, and the latest invocation among all
        // writes that had taken effect by then.
        let mut completed: Vec<(u64, u64, OpId)> = Vec::new();
        for put in &self.puts {
            // If a value was written twice, a read does not identify the writer.
            let unique_value = put.value.filter(|_| writers[&put.value].len() == 1);
            let read = unique_value.and_then(|value| first_read.get(&value).copied());
            let effective_by = read.map_or(put.effective_by, |read| read.min(put.effective_by));
            if effective_by != NEVER {
                completed.push((effective_by, put.invoked, put.op));
            }
        }
        sort_cold(&mut completed, Ord::cmp);
        prefix_max(&mut completed);
        for &(id, value) in &self.reads {
            if !matches!(value, None | Some(Value::Register(_))) {
                continue;
            }
            let (from, to) = (ops[id].invoked, ops[id].returned);
            let before = completed.partition_point(|&(effective_by, ..)| effective_by < from);
            let Some(&(_, newer_invoked, missed)) = completed[..before].last() else {
                continue;
            };
            let seen = as_register(value);
            let seen_writers = writers.get(&seen).map_or(&[][..], Vec::as_slice);
            let sources = seen_writers.iter().filter(|put| put.invoked < to);
            let initial = seen.is_none().then_some(0);
            let effective_by = sources.map(|put| put.effective_by).max().max(initial);
            if effective_by.is_some_and(|effective_by| effective_by < newer_invoked) {
                stale.push((id, value, missed));
            }
        }
    }

    pub(super) fn stale_counters(&self, history: &History, stale: &mut Vec<RawStaleRead<'a>>) {
        let count = |value: Option<&Value>| match value {
            Some(Value::Counter(count)) => Some(*count),
            None => Some(0),
            _ => None,
        };
        let reads = self.reads.iter();
        let reads = reads.filter_map(|(id, value)| Some((*id, count(*value)?)));
        let ops = history.operations();
        let counts = self.increments.iter().copied().chain(reads);
        let mut observed = Vec::from_iter(counts.map(|(id, count)| (ops[id].returned, count, id)));
        sort_cold(&mut observed, Ord::cmp);
        prefix_max(&mut observed);
        for &(id, value) in &self.reads {
            let before = observed.partition_point(|&(at, ..)| at < ops[id].invoked);
            if let Some(seen) = count(value)
                && let Some(&(_, max_count, missed)) = observed[..before].last()
                && seen < max_count
            {
                stale.push((id, value, missed));
            }
        }
    }

    pub(super) fn stale_lists(&self, history: &History, stale: &mut Vec<RawStaleRead<'a>>) {
        let ops = history.operations();
        // For each element, the first event that proved its presence, and the operation that did so.
        let mut first_seen: SortedMap<u64, (u64, OpId)> = SortedMap::new();
        let mut record = |element, id: OpId| {
            let first = first_seen.entry(element).or_insert((NEVER, id));
            *first = (*first).min((ops[id].returned, id));
        };
        for &(id, element) in &self.appends {
            record(element, id);
        }
        for (id, value) in &self.reads {
            if let Some(Value::List(list)) = value {
                list.iter().for_each(|&element| record(element, *id));
            }
        }
        let mut first_seen: Vec<_> = first_seen
            .into_iter()
            .map(|(element, (at, id))| (at, element, id))
            .collect();
        sort_cold(&mut first_seen, Ord::cmp);
        for &(id, value) in &self.reads {
            let seen: SortedSet<u64> = match value {
                Some(Value::List(list)) => list.iter().copied().collect(),
                None => SortedSet::new(),
                Some(_) => continue,
            };
            let before = first_seen.partition_point(|&(at, ..)| at < ops[id].invoked);
            let is_missed = |(_, element, _): &&(u64, u64, OpId)| !seen.contains(element);
            if let Some(&(_, _, missed)) = first_seen[..before].iter().find(is_missed) {
                stale.push((id, value, missed));
            }
        }
    }
}
