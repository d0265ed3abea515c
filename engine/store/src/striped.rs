//! Counters that many threads write and few read.
//!
//! Each thread uses one of a few places, on cache lines of their own, so that cores do not contend for them. Only for
//! statistics: a sum taken while threads count is not the value of any one moment.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

const STRIPES: usize = 8;

#[derive(Debug, Default)]
#[repr(align(128))]
struct Stripe<T>(T);

/// See the module.
#[derive(Debug, Default)]
pub struct Striped<T = AtomicU64>([Stripe<T>; STRIPES]);

static THREADS: AtomicUsize = AtomicUsize::new(0);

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
    let stripe = THREADS.fetch_add(1, Relaxed) % STRIPES;
    STRIPE.set(stripe);
    stripe
}

impl<T> Striped<T> {
    /// The place of the calling thread. Other threads may use it, too.
    #[inline]
    pub fn own(&self) -> &T {
        &self.0[stripe()].0
    }

    /// Everything that was counted, to be added up.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|stripe| &stripe.0)
    }
}

impl Striped {
    /// Counts one more.
    #[inline]
    pub fn count(&self) {
        self.own().fetch_add(1, Relaxed);
    }

    /// How many were counted.
    pub fn sum(&self) -> u64 {
        self.all().map(|count| count.load(Relaxed)).sum()
    }
}

#[cfg(all(test, not(target_family = "wasm")))]
mod tests {
    use super::*;

    #[test]
    fn every_thread_is_counted() {
        let counter = Striped::<AtomicU64>::default();
        std::thread::scope(|scope| {
            for _ in 0..2 * STRIPES {
                scope.spawn(|| (0..1000).for_each(|_| counter.count()));
            }
        });
        assert_eq!(counter.sum(), 2 * STRIPES as u64 * 1000);
    }
}
