//! Sorts that generate little code. Each call of a standard sort compiles to several kilobytes.
//! So does collecting into a `BTreeMap` or `BTreeSet`, which sorts first; `extend` does not.

use std::cmp::Ordering;

/// Sorts a short list by insertion, without allocating.
pub fn sort_short<T, K: Ord>(list: &mut [T], key: impl Fn(&T) -> K) {
    for end in 1..list.len() {
        let mut at = end;
        while at > 0 && key(&list[at]) < key(&list[at - 1]) {
            list.swap(at, at - 1);
            at -= 1;
        }
    }
}

/// Sorts a list of any length, outside hot paths. All callers share one instance of the standard sort, at the cost of an
/// allocation and an indirect call for each comparison.
pub fn sort_cold<T>(list: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    let sources = sorted_indexes(list.len(), &|a, b| compare(&list[a], &list[b]));
    permute(sources, &mut |a, b| list.swap(a, b));
}

/// Moves the item at `sources[i]` to position `i`.
#[inline(never)]
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        // Rotates one cycle of the permutation. A finished position is marked by making it its own source.
        let mut at = start;
        loop {
            let source = std::mem::replace(&mut sources[at], at);
            if source == start {
                break;
            }
            swap(at, source);
            at = source;
        }
    }
}

/// Like [`sort_cold`], with a key for each item.
pub fn sort_cold_by_key<T, K: Ord>(list: &mut [T], key: impl Fn(&T) -> K) {
    sort_cold(list, |a, b| key(a).cmp(&key(b)));
}

/// Sorts a list whose length depends on user data. WebAssembly uses [`sort_cold`] instead, to reduce the download size.
pub fn sort_long<T>(list: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    if cfg!(target_family = "wasm") {
        sort_cold(list, compare);
    } else {
        list.sort_by(compare);
    }
}

/// Like [`sort_long`], but without allocating on native targets. The order of equal items differs between targets.
pub fn sort_unstable<T>(list: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    if cfg!(target_family = "wasm") {
        sort_cold(list, compare);
    } else {
        list.sort_unstable_by(compare);
    }
}

/// Like [`sort_unstable`], for a caller that needs only the first `len` items in order.
pub fn partial_sort<T>(list: &mut [T], len: usize, compare: impl Fn(&T, &T) -> Ordering) {
    let mut end = list.len();
    if len < end && cfg!(not(target_family = "wasm")) {
        list.select_nth_unstable_by(len, &compare);
        end = len;
    }
    sort_unstable(&mut list[..end], compare);
}

/// Returns the permutation that sorts the list, or an empty vector if it is already sorted.
#[inline(never)]
fn sorted_indexes(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|at| compare(at - 1, at).is_le()) {
        return Vec::new();
    }
    let mut indexes: Vec<usize> = (0..len).collect();
    indexes.sort_by(|&a, &b| compare(a, b));
    indexes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cold_sort_matches_the_standard_stable_sort() {
        // Every list of up to six keys, with and without duplicates.
        for len in 0..=6_u32 {
            for number in 0..len.pow(len) {
                let item = |index| (number / len.pow(index) % len, index);
                let mut list: Vec<_> = (0..len).map(item).collect();
                let mut expected = list.clone();
                expected.sort_by_key(|&(key, _)| key);
                sort_cold_by_key(&mut list, |&(key, _)| key);
                assert_eq!(list, expected);
            }
        }
    }
}
