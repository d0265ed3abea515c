//! A FIFO queue of values keyed by ascending numbers.

use super::SortedMap;

/// A queue of values keyed by ascending numbers, for values that are inserted in order and removed roughly in order.
/// Neither operation shifts the other entries, so the queue may be long.
#[derive(Clone, Debug)]
pub struct Queue<V> {
    /// A removed value leaves an empty slot. The slots are compacted when more than half are empty.
    slots: SortedMap<u64, Option<V>>,
    /// The number of empty slots, and how many of them are at the front.
    empty_slots: usize,
    start: usize,
}

impl<V> Queue<V> {
    pub const fn new() -> Self {
        Self {
            slots: SortedMap::new(),
            empty_slots: 0,
            start: 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.empty_slots == self.slots.len()
    }

    /// Iterates over the numbers and values, in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &V)> {
        let numbers = self.slots.keys[self.start..].iter();
        let slots = numbers.zip(&self.slots.values[self.start..]);
        slots.filter_map(|(&number, value)| Some((number, value.as_ref()?)))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut V)> {
        let slots = self.slots.iter_mut();
        slots.filter_map(|(&number, value)| Some((number, value.as_mut()?)))
    }

    pub fn get(&self, number: u64) -> Option<&V> {
        self.slots.get(&number)?.as_ref()
    }

    pub fn get_mut(&mut self, number: u64) -> Option<&mut V> {
        self.slots.get_mut(&number)?.as_mut()
    }

    /// Inserts a value, replacing any previous value for `number`.
    pub fn insert(&mut self, number: u64, value: V) {
        let last = self.slots.last_key_value();
        if last.is_none_or(|(&last, _)| last < number) {
            return self.slots.insert_at(self.slots.len(), number, Some(value));
        }
        let at = match self.slots.keys.search(&number) {
            Ok(at) => at,
            Err(_) => self.open_gap(number),
        };
        if self.slots.values[at].replace(value).is_none() {
            self.empty_slots -= 1;
            self.start = self.start.min(at);
        }
    }

    /// Inserts empty slots for an absent number and those after it, and returns the first slot's index. During WAL replay,
    /// out-of-order numbers arrive in long runs, and must not each shift all later entries.
    #[cold]
    fn open_gap(&mut self, number: u64) -> usize {
        self.compact();
        let SortedMap { keys, values } = &mut self.slots;
        let at = keys.search(&number).unwrap_or_else(|at| at);
        let next = keys.get(at);
        let len = next.map_or(1, |next| (next - number).min(keys.len() as u64));
        let (mut later_keys, mut later_values) = (keys.0.split_off(at), values.split_off(at));
        for offset in 0..len {
            keys.0.push(number + offset);
            values.push(None);
            self.empty_slots += 1;
        }
        keys.0.append(&mut later_keys);
        values.append(&mut later_values);
        at
    }

    /// Removes a number, and returns its value.
    pub fn remove(&mut self, number: u64) -> Option<V> {
        let value = self.slots.get_mut(&number)?.take()?;
        self.empty_slots += 1;
        let slots = &self.slots.values;
        while slots.get(self.start).is_some_and(Option::is_none) {
            self.start += 1;
        }
        if self.empty_slots > slots.len() / 2 {
            self.compact();
        }
        Some(value)
    }

    /// Removes the values that match `predicate`, and returns them in order.
    pub fn extract_if(&mut self, predicate: impl Fn(&V) -> bool) -> Vec<V> {
        let found = self.iter().filter(|(_, value)| predicate(value));
        let numbers: Vec<u64> = found.map(|(number, _)| number).collect();
        let values = numbers.into_iter().map(|number| self.remove(number));
        values.flatten().collect()
    }

    /// Retains the values for which `keep` returns true.
    pub fn retain(&mut self, keep: impl Fn(u64, &V) -> bool) {
        let is_retained = |number: &u64, value: &mut Option<V>| {
            value.as_ref().is_some_and(|value| keep(*number, value))
        };
        self.slots.retain(is_retained);
        (self.empty_slots, self.start) = (0, 0);
    }

    /// Drops the empty slots.
    fn compact(&mut self) {
        self.retain(|_, _| true);
    }
}

impl<V> Default for Queue<V> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_out_of_order_run_shifts_later_entries_once() {
        let mut queue = Queue::new();
        (1_000..3_000).for_each(|number| queue.insert(number, number));
        for number in 0..1_000 {
            queue.insert(number, number);
            assert_eq!(queue.slots.keys.search(&1_000), Ok(1_000));
        }
        assert!(queue.iter().map(|(_, &value)| value).eq(0..3_000));
    }

    #[test]
    fn gaps_at_most_double_the_size() {
        let mut queue = Queue::new();
        for count in 1..100 {
            queue.insert(u64::MAX / count, ());
            assert!(queue.slots.len() as u64 <= 2 * count);
        }
    }
}
