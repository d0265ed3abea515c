//! Striped counters, which many threads update and few read.
//!
//! Each thread updates one of a few stripes, each on its own cache lines, to avoid contention between cores. Use them only
//! for statistics: a sum taken during updates is not an atomic snapshot.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

const STRIPES: usize = 8;

#[derive(Debug, Default)]
#[repr(align(128))]
struct Stripe<T>(T);

/// A value with one instance per stripe, to reduce contention between threads.
#[derive(Debug, Default)]
pub struct Striped<T = AtomicU64>([Stripe<T>; STRIPES]);

static NEXT_STRIPE: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static STRIPE: Cell<usize> = const { Cell::new(usize::MAX) };
}

#[inline]
fn stripe() -> usize {
    match STRIPE.get() {
        usize::MAX => choose_stripe(),
        stripe => stripe,
    }
}

#[cold]
fn choose_stripe() -> usize {
    let stripe = NEXT_STRIPE.fetch_add(1, Relaxed) % STRIPES;
    STRIPE.set(stripe);
    stripe
}

impl<T> Striped<T> {
    /// Returns the calling thread's stripe, which other threads may share.
    #[inline]
    pub fn local(&self) -> &T {
        &self.0[stripe()].0
    }

    /// Iterates over all stripes.
    pub fn stripes(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|stripe| &stripe.0)
    }
}

impl Striped {
    /// Adds one to the counter.
    #[inline]
    pub fn increment(&self) {
        self.local().fetch_add(1, Relaxed);
    }

    /// Returns the total across all stripes.
    pub fn sum(&self) -> u64 {
        self.stripes().map(|count| count.load(Relaxed)).sum()
    }
}

#[cfg(all(test, not(target_family = "wasm")))]
mod tests {
    use super::*;

    #[test]
    fn sum_includes_increments_from_all_threads() {
        let counter = Striped::<AtomicU64>::default();
        std::thread::scope(|scope| {
            for _ in 0..2 * STRIPES {
                scope.spawn(|| (0..1000).for_each(|_| counter.increment()));
            }
        });
        assert_eq!(counter.sum(), 2 * STRIPES as u64 * 1000);
    }
}
