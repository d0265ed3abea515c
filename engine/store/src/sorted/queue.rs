//! Values by number, of which the first come go first.

use super::SortedMap;

/// Values by ascending numbers, for what arrives in order and is removed about in that order, however much there is of it:
/// either takes the same time in a long queue as in a short one.
#[derive(Clone, Debug)]
pub struct Queue<V> {
    /// What was removed leaves its place empty, until most places are.
    places: SortedMap<u64, Option<V>>,
    /// How many places are empty, and how many of these are before all others.
    empty: usize,
    start: usize,
}

impl<V> Queue<V> {
    /// An empty queue.
    pub const fn new() -> Self {
        Self {
            places: SortedMap::new(),
            empty: 0,
            start: 0,
        }
    }

    /// Whether nothing is in it.
    pub fn is_empty(&self) -> bool {
        self.empty == self.places.len()
    }

    /// All values with their numbers, in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &V)> {
        let numbers = self.places.keys[self.start..].iter();
        let places = numbers.zip(&self.places.values[self.start..]);
        places.filter_map(|(&number, value)| Some((number, value.as_ref()?)))
    }

    /// The same, to be changed.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut V)> {
        let places = self.places.iter_mut();
        places.filter_map(|(&number, value)| Some((number, value.as_mut()?)))
    }

    /// The value of a number.
    pub fn get(&self, number: u64) -> Option<&V> {
        self.places.get(&number)?.as_ref()
    }

    /// The value of a number, to be changed.
    pub fn get_mut(&mut self, number: u64) -> Option<&mut V> {
        self.places.get_mut(&number)?.as_mut()
    }

    /// Gives a number a value, in place of the one that it may have had.
    pub fn insert(&mut self, number: u64, value: V) {
        let last = self.places.last_key_value();
        if last.is_none_or(|(&last, _)| last < number) {
            return self
                .places
                .insert_at(self.places.len(), number, Some(value));
        }
        let at = match self.places.keys.place(&number) {
            Ok(at) => at,
            Err(_) => self.open_gap(number),
        };
        if self.places.values[at].replace(value).is_none() {
            self.empty -= 1;
            self.start = self.start.min(at);
        }
    }

    /// Makes empty places for a missing number and those after it, and returns the first. Late numbers come in long runs
    /// when the WAL is replayed, and must not each move all the others.
    #[cold]
    fn open_gap(&mut self, number: u64) -> usize {
        self.close_up();
        let SortedMap { keys, values } = &mut self.places;
        let at = keys.place(&number).unwrap_or_else(|at| at);
        let len = keys
            .get(at)
            .map_or(1, |next| (next - number).min(keys.len() as u64));
        let (mut later_keys, mut later_values) = (keys.0.split_off(at), values.split_off(at));
        for offset in 0..len {
            keys.0.push(number + offset);
            values.push(None);
            self.empty += 1;
        }
        keys.0.append(&mut later_keys);
        values.append(&mut later_values);
        at
    }

    /// Removes a number, and returns its value.
    pub fn remove(&mut self, number: u64) -> Option<V> {
        let value = self.places.get_mut(&number)?.take()?;
        self.empty += 1;
        let places = &self.places.values;
        while places.get(self.start).is_some_and(Option::is_none) {
            self.start += 1;
        }
        if self.empty > places.len() / 2 {
            self.close_up();
        }
        Some(value)
    }

    /// Removes what `wanted` says yes to, and returns it in its order.
    pub fn extract_if(&mut self, wanted: impl Fn(&V) -> bool) -> Vec<V> {
        let found = self.iter().filter(|(_, value)| wanted(value));
        let numbers: Vec<u64> = found.map(|(number, _)| number).collect();
        let values = numbers.into_iter().map(|number| self.remove(number));
        values.flatten().collect()
    }

    /// Keeps what `keep` says yes to.
    pub fn retain(&mut self, keep: impl Fn(u64, &V) -> bool) {
        let stays = |number: &u64, value: &mut Option<V>| {
            value.as_ref().is_some_and(|value| keep(*number, value))
        };
        self.places.retain(stays);
        (self.empty, self.start) = (0, 0);
    }

    /// Gives up the places that are empty.
    fn close_up(&mut self) {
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
    fn a_late_run_moves_the_other_values_once() {
        let mut queue = Queue::new();
        (1_000..3_000).for_each(|number| queue.insert(number, number));
        for number in 0..1_000 {
            queue.insert(number, number);
            assert_eq!(queue.places.keys.place(&1_000), Ok(1_000));
        }
        assert!(queue.iter().map(|(_, &value)| value).eq(0..3_000));
    }

    #[test]
    fn gaps_at_most_double_the_size() {
        let mut queue = Queue::new();
        for count in 1..100 {
            queue.insert(u64::MAX / count, ());
            assert!(queue.places.len() as u64 <= 2 * count);
        }
    }
}
