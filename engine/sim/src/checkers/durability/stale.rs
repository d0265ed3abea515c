//! Stale reads, for each type of key.

use super::super::history::{History, NEVER, OpId, Value};
use super::{Put, Writes, as_register};
use trilith_store::sorted::{SortedMap, SortedSet, sort_cold};

/// A read, what it saw, and what it missed.
pub(super) type Missed<'a> = (OpId, Option<&'a Value>, OpId);

impl Writes<'_> {
    pub(super) fn stale_registers<'a>(&'a self, history: &History, stale: &mut Vec<Missed<'a>>) {
        let ops = history.operations();
        let mut writers: SortedMap<Option<u64>, Vec<&Put>> = SortedMap::new();
        for put in &self.puts {
            writers.entry(put.value).or_default().push(put);
        }
        let mut first_read: SortedMap<u64, u64> = SortedMap::new();
        for (id, value) in &self.reads {
            if let Some(value) = as_register(*value) {
                let by = first_read.entry(value).or_insert(NEVER);
                *by = ops[*id].returned.min(*by);
            }
        }
        // The event by which each write was known to be done, and the latest call among the writes
        // known by then.
        let mut known: Vec<(u64, u64, OpId)> = Vec::new();
        for put in &self.puts {
            // If a value was written twice, a read does not tell by which operation.
            let only = put.value.filter(|_| writers[&put.value].len() == 1);
            let read = only.and_then(|value| first_read.get(&value).copied());
            let by = read.map_or(put.by, |read| read.min(put.by));
            if by != NEVER {
                known.push((by, put.invoked, put.op));
            }
        }
        sort_cold(&mut known, Ord::cmp);
        carry_the_most(&mut known);
        for &(id, value) in &self.reads {
            if !matches!(value, None | Some(Value::Register(_))) {
                continue;
            }
            let (from, to) = (ops[id].invoked, ops[id].returned);
            let before = known.partition_point(|&(by, ..)| by < from);
            let Some(&(_, newer, missed)) = known[..before].last() else {
                continue;
            };
            let seen = as_register(value);
            let of_seen = writers.get(&seen).map_or(&[][..], Vec::as_slice);
            let by = of_seen
                .iter()
                .filter(|put| put.invoked < to)
                .map(|put| put.by);
            let by = by.max().max(seen.is_none().then_some(0));
            if by.is_some_and(|by| by < newer) {
                stale.push((id, value, missed));
            }
        }
    }

    pub(super) fn stale_counters<'a>(&'a self, history: &History, stale: &mut Vec<Missed<'a>>) {
        let count = |value: Option<&Value>| match value {
            Some(Value::Counter(count)) => Some(*count),
            None => Some(0),
            _ => None,
        };
        let reads = self
            .reads
            .iter()
            .filter_map(|(id, value)| Some((*id, count(*value)?)));
        let ops = history.operations();
        let told = self.increments.iter().copied().chain(reads);
        let mut told: Vec<_> = told
            .map(|(id, count)| (ops[id].returned, count, id))
            .collect();
        sort_cold(&mut told, Ord::cmp);
        carry_the_most(&mut told);
        for &(id, value) in &self.reads {
            let before = told.partition_point(|&(at, ..)| at < ops[id].invoked);
            if let (Some(seen), Some(&(_, most, missed))) = (count(value), told[..before].last())
                && seen < most
            {
                stale.push((id, value, missed));
            }
        }
    }

    pub(super) fn stale_lists<'a>(&'a self, history: &History, stale: &mut Vec<Missed<'a>>) {
        let ops = history.operations();
        // When each element was first known to be there, and from which operation.
        let mut known: SortedMap<u64, (u64, OpId)> = SortedMap::new();
        let mut note = |element, id: OpId| {
            let first = known.entry(element).or_insert((NEVER, id));
            *first = (*first).min((ops[id].returned, id));
        };
        self.appends
            .iter()
            .for_each(|&(id, element)| note(element, id));
        for (id, value) in &self.reads {
            if let Some(Value::List(list)) = value {
                list.iter().for_each(|&element| note(element, *id));
            }
        }
        let mut known: Vec<_> = known
            .into_iter()
            .map(|(of, (at, id))| (at, of, id))
            .collect();
        sort_cold(&mut known, Ord::cmp);
        for &(id, value) in &self.reads {
            let seen: SortedSet<u64> = match value {
                Some(Value::List(list)) => list.iter().copied().collect(),
                None => SortedSet::new(),
                Some(_) => continue,
            };
            let before = known.partition_point(|&(at, ..)| at < ops[id].invoked);
            let missed = known[..before]
                .iter()
                .find(|(_, element, _)| !seen.contains(element));
            if let Some(&(_, _, missed)) = missed {
                stale.push((id, value, missed));
            }
        }
    }
}

/// Replaces each entry's second field, in order of events, by the greatest so far, with the operation
/// that it belongs to.
fn carry_the_most<T: Copy + PartialOrd>(entries: &mut [(u64, T, OpId)]) {
    for place in 1..entries.len() {
        let (_, most, of) = entries[place - 1];
        if most >= entries[place].1 {
            (entries[place].1, entries[place].2) = (most, of);
        }
    }
}
