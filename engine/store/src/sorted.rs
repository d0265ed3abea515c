//! Ordered maps and sets backed by sorted arrays, for small collections.
//!
//! They match `BTreeMap` and `BTreeSet` in behaviour, order and serialised form, but compile much faster: each
//! instantiation of `BTreeMap` gives the optimiser on the order of ten thousand lines, and a [`SortedMap`] a few hundred.
//! For the same reason keys and values are in separate arrays, so the search is instantiated only once per key type.
//!
//! Insertion and removal shift all later entries, so these types suit a few thousand entries, or more if they are inserted
//! in order. Use a `BTreeMap` for a collection that may grow beyond that, or for a long queue.

use std::borrow::Borrow;
use std::fmt;
use std::iter::Zip;
use std::marker::PhantomData;
use std::ops::{Bound, Deref, Index, Range, RangeBounds};
use std::{mem, slice, vec};

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde::ser::{Serialize, Serializer};

mod queue;
mod sort;
#[cfg(test)]
mod tests;

pub use queue::Queue;
pub use sort::{partial_sort, sort_cold, sort_cold_by_key, sort_long, sort_short, sort_unstable};

/// A set in ascending order. Dereferences to a sorted slice.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SortedSet<T>(Vec<T>);

impl<T> SortedSet<T> {
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Keeps the values for which `keep` returns true.
    pub fn retain(&mut self, keep: impl FnMut(&T) -> bool) {
        self.0.retain(keep);
    }
}

impl<T: Ord> SortedSet<T> {
    /// Builds a set from a vector of any length and order.
    pub fn from_vec(mut values: Vec<T>) -> Self {
        sort_cold(&mut values, Ord::cmp);
        values.dedup();
        Self(values)
    }

    /// Returns the index of `value`, or its insertion point as `Err`.
    fn search<Q: Ord + ?Sized>(&self, value: &Q) -> Result<usize, usize>
    where
        T: Borrow<Q>,
    {
        self.0.binary_search_by(|other| other.borrow().cmp(value))
    }

    /// Returns the indices of the values within `bounds`.
    fn index_range<Q: Ord + ?Sized>(&self, bounds: &impl RangeBounds<Q>) -> Range<usize>
    where
        T: Borrow<Q>,
    {
        let lower_bound = |value: &Q| self.search(value).unwrap_or_else(|at| at);
        let upper_bound = |value: &Q| self.search(value).map_or_else(|at| at, |at| at + 1);
        let start = match bounds.start_bound() {
            Bound::Included(value) => lower_bound(value),
            Bound::Excluded(value) => upper_bound(value),
            Bound::Unbounded => 0,
        };
        let end = match bounds.end_bound() {
            Bound::Included(value) => upper_bound(value),
            Bound::Excluded(value) => lower_bound(value),
            Bound::Unbounded => self.0.len(),
        };
        start..end.max(start)
    }

    pub fn contains<Q: Ord + ?Sized>(&self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.search(value).is_ok()
    }

    /// Inserts `value`. Returns `false` if it was already present.
    pub fn insert(&mut self, value: T) -> bool {
        let position = self.search(&value);
        if let Err(at) = position {
            self.0.insert(at, value);
        }
        position.is_err()
    }

    /// Removes `value`. Returns `false` if it was absent.
    pub fn remove<Q: Ord + ?Sized>(&mut self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        let position = self.search(value);
        if let Ok(at) = position {
            self.0.remove(at);
        }
        position.is_ok()
    }
}

impl<T> Default for SortedSet<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Deref for SortedSet<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T: fmt::Debug> fmt::Debug for SortedSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&self.0).finish()
    }
}

impl<T: Ord> Extend<T> for SortedSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, values: I) {
        for value in values {
            self.insert(value);
        }
    }
}

impl<T: Ord> FromIterator<T> for SortedSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        let mut set = Self::new();
        set.extend(values);
        set
    }
}

impl<T: Ord, const N: usize> From<[T; N]> for SortedSet<T> {
    fn from(values: [T; N]) -> Self {
        values.into_iter().collect()
    }
}

impl<T> IntoIterator for SortedSet<T> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a SortedSet<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<T: Serialize> Serialize for SortedSet<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de, T: Ord + Deserialize<'de>> Deserialize<'de> for SortedSet<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::from_vec)
    }
}

/// A map in ascending order of its keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SortedMap<K, V> {
    keys: SortedSet<K>,
    /// The value of each key, in the same order.
    values: Vec<V>,
}

impl<V> SortedMap<u32, V> {
    /// Like [`Self::get`], but skips the search if the keys are consecutive from 0.
    #[inline]
    pub fn get_dense(&self, key: u32) -> Option<&V> {
        match self.keys.get(key as usize) == Some(&key) {
            true => self.values.get(key as usize),
            false => self.get(&key),
        }
    }

    /// Like [`Self::get_mut`], but skips the search if the keys are consecutive from 0.
    #[inline]
    pub fn get_dense_mut(&mut self, key: u32) -> Option<&mut V> {
        match self.keys.get(key as usize) == Some(&key) {
            true => self.values.get_mut(key as usize),
            false => self.get_mut(&key),
        }
    }
}

/// An iterator over the entries of a [`SortedMap`].
pub type Iter<'a, K, V> = Zip<slice::Iter<'a, K>, slice::Iter<'a, V>>;
/// An iterator over the entries of a [`SortedMap`], with mutable values.
pub type IterMut<'a, K, V> = Zip<slice::Iter<'a, K>, slice::IterMut<'a, V>>;

impl<K, V> SortedMap<K, V> {
    pub const fn new() -> Self {
        Self {
            keys: SortedSet::new(),
            values: Vec::new(),
        }
    }

    pub fn len(&self) -> usize {
        self.values.len()
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    pub fn clear(&mut self) {
        self.keys.clear();
        self.values.clear();
    }

    pub fn keys(&self) -> slice::Iter<'_, K> {
        self.keys.iter()
    }

    pub fn values(&self) -> slice::Iter<'_, V> {
        self.values.iter()
    }

    pub fn values_mut(&mut self) -> slice::IterMut<'_, V> {
        self.values.iter_mut()
    }

    pub fn into_keys(self) -> vec::IntoIter<K> {
        self.keys.into_iter()
    }

    pub fn into_values(self) -> vec::IntoIter<V> {
        self.values.into_iter()
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        self.keys.iter().zip(&self.values)
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        self.keys.iter().zip(&mut self.values)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.keys.first().zip(self.values.first())
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.keys.last().zip(self.values.last())
    }

    /// Retains the entries for which `keep` returns true. Visits them in key order.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let mut kept = 0;
        for at in 0..self.values.len() {
            if keep(&self.keys[at], &mut self.values[at]) {
                self.keys.0.swap(kept, at);
                self.values.swap(kept, at);
                kept += 1;
            }
        }
        self.keys.0.truncate(kept);
        self.values.truncate(kept);
    }

    fn insert_at(&mut self, at: usize, key: K, value: V) {
        self.keys.0.insert(at, key);
        self.values.insert(at, value);
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.keys.contains(key)
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let at = self.keys.search(key).ok()?;
        self.values.get(at)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let at = self.keys.search(key).ok()?;
        Some((&self.keys[at], &self.values[at]))
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let at = self.keys.search(key).ok()?;
        self.values.get_mut(at)
    }

    /// Inserts an entry, and returns the key's previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.keys.search(&key) {
            Ok(at) => Some(mem::replace(&mut self.values[at], value)),
            Err(at) => {
                self.insert_at(at, key, value);
                None
            }
        }
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let at = self.keys.search(key).ok()?;
        self.keys.0.remove(at);
        Some(self.values.remove(at))
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { map: self, key }
    }

    /// Iterates over the entries whose keys are within `bounds`.
    pub fn range<Q: Ord + ?Sized>(&self, bounds: impl RangeBounds<Q>) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let indices = self.keys.index_range(&bounds);
        let keys = self.keys[indices.clone()].iter();
        keys.zip(&self.values[indices])
    }

    /// Removes and returns the entries with keys at or after `key`.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let at = self.keys.search(key).unwrap_or_else(|at| at);
        Self {
            keys: SortedSet(self.keys.0.split_off(at)),
            values: self.values.split_off(at),
        }
    }

    /// Removes the entries that match `predicate`, and returns them in key order.
    pub fn extract_if(&mut self, predicate: impl Fn(&K, &V) -> bool) -> Vec<(K, V)> {
        let mut extracted = Vec::new();
        if self.iter().any(|(key, value)| predicate(key, value)) {
            for (key, value) in mem::take(self) {
                if predicate(&key, &value) {
                    extracted.push((key, value));
                } else {
                    self.insert_at(self.len(), key, value);
                }
            }
        }
        extracted
    }
}

/// A vacant or occupied entry of a [`SortedMap`].
pub struct Entry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    key: K,
}

impl<'a, K: Ord, V> Entry<'a, K, V> {
    /// Returns the value, first inserting `value()` if the entry is vacant.
    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        let Self { map, key } = self;
        let at = map.keys.search(&key).unwrap_or_else(|at| {
            map.insert_at(at, key, value());
            at
        });
        &mut map.values[at]
    }

    /// Returns the value, first inserting `value` if the entry is vacant.
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    /// Returns the value, first inserting the default if the entry is vacant.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Borrow<Q> + Ord, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the indexed key is present")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, pairs: I) {
        for (key, value) in pairs {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let mut map = Self::new();
        map.extend(pairs);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(pairs: [(K, V); N]) -> Self {
        pairs.into_iter().collect()
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = Zip<vec::IntoIter<K>, vec::IntoIter<V>>;

    fn into_iter(self) -> Self::IntoIter {
        self.keys.into_iter().zip(self.values)
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

impl<K: Serialize, V: Serialize> Serialize for SortedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for SortedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MapVisitor(PhantomData))
    }
}

struct MapVisitor<K, V>(PhantomData<(K, V)>);

impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for MapVisitor<K, V> {
    type Value = SortedMap<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Self::Value, A::Error> {
        let mut map = SortedMap::new();
        while let Some((key, value)) = pairs.next_entry()? {
            // Maps are serialised in key order. Accepting any other order would take quadratic time.
            if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return Err(A::Error::custom("the keys of a map are out of order"));
            }
            map.insert_at(map.len(), key, value);
        }
        Ok(map)
    }
}
