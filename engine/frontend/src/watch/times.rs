//! A small histogram of times, exact to about a fifth.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Steps for each doubling: a power of two.
const STEPS_PER_DOUBLING: usize = 4;

/// Enough for twenty minutes; what takes longer counts as that.
const STEPS: usize = 160;

/// See the module.
#[derive(Debug)]
pub struct Times([AtomicU64; STEPS]);

impl Default for Times {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

/// The step that a time belongs to. Times below the first doublings have a step each.
fn step_of(ns: u64) -> usize {
    let bits = STEPS_PER_DOUBLING.ilog2();
    let Some(doublings) = ns.checked_ilog2().and_then(|log| log.checked_sub(bits)) else {
        return ns as usize;
    };
    let within = (ns >> doublings) as usize % STEPS_PER_DOUBLING;
    let step = (doublings as usize + 1) * STEPS_PER_DOUBLING + within;
    step.min(STEPS - 1)
}

/// The longest time that belongs to a step.
fn longest_of(step: usize) -> u64 {
    let (doublings, within) = (step / STEPS_PER_DOUBLING, step % STEPS_PER_DOUBLING);
    match doublings.checked_sub(1) {
        None => step as u64,
        Some(doublings) => (((STEPS_PER_DOUBLING + within + 1) as u64) << doublings) - 1,
    }
}

impl Times {
    /// So many took this long each.
    pub fn add(&self, ns: u64, count: u64) {
        self.0[step_of(ns)].fetch_add(count, Relaxed);
    }

    fn sums<'a>(all: impl Iterator<Item = &'a Self>) -> [u64; STEPS] {
        let mut counts = [0_u64; STEPS];
        for times in all {
            for (sum, count) in counts.iter_mut().zip(&times.0) {
                *sum += count.load(Relaxed);
            }
        }
        counts
    }

    /// Forgets all.
    pub fn reset(&self) {
        for count in &self.0 {
            count.store(0, Relaxed);
        }
    }

    /// Of all that was added to any of these: how many took up to 1, 2, 4, ... microseconds, by the bounds that Redis
    /// names. A step that adds nothing is left out.
    pub fn steps<'a>(all: impl Iterator<Item = &'a Self>) -> Vec<(u64, u64)> {
        let counts = Self::sums(all);
        let total: u64 = counts.iter().sum();
        let (mut steps, mut done, mut most_ns) = (Vec::new(), 0, 1024_u64);
        while done < total {
            let within = |step: usize| longest_of(step) < most_ns;
            let count: u64 = match most_ns.checked_mul(2) {
                Some(_) => (0..STEPS)
                    .filter(|&step| within(step))
                    .map(|step| counts[step])
                    .sum(),
                None => total,
            };
            if count > done {
                // Its histogram is exact to one part in 128.
                steps.push(((most_ns + most_ns / 128 - 1) / 1000, count));
                done = count;
            }
            most_ns = most_ns.saturating_mul(2);
        }
        steps
    }

    /// Of all that was added to any of these: how many are below 2 to the power of each of `bits`, and how many there
    /// are.
    pub fn below<'a, const N: usize>(
        all: impl Iterator<Item = &'a Self>,
        bits: [u32; N],
    ) -> ([u64; N], u64) {
        let counts = Self::sums(all);
        let below = bits.map(|bits| counts[..step_of(1 << bits)].iter().sum());
        (below, counts.iter().sum())
    }

    /// Of all that was added to any of these: for each of the shares, which are in order, the time within which so many
    /// were done, in nanoseconds.
    ///
    /// `None` if there are no times.
    pub fn within<'a>(all: impl Iterator<Item = &'a Self>, shares: &[f64]) -> Option<Vec<u64>> {
        let counts = Self::sums(all);
        let total: u64 = counts.iter().sum();
        let within = shares.iter().map(|share| {
            let wanted = ((total as f64 * share).ceil() as u64).clamp(1, total);
            let mut done = 0_u64;
            let step = counts.iter().position(|count| {
                done += count;
                done >= wanted
            });
            longest_of(step.unwrap_or(STEPS - 1))
        });
        (total > 0).then(|| within.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_time_belongs_to_the_first_step_that_is_long_enough() {
        for ns in (0..5_000).chain([1 << 20, (1 << 20) - 1, 1 << 35]) {
            let step = step_of(ns);
            assert!(ns <= longest_of(step), "{ns}");
            assert!(step == 0 || ns > longest_of(step - 1), "{ns}");
            assert!(longest_of(step) <= ns + ns / 4, "{ns}");
        }
        assert_eq!(step_of(u64::MAX), STEPS - 1);
    }

    #[test]
    fn shares_are_of_all_together() {
        let (one, other) = (Times::default(), Times::default());
        one.add(1_000, 98);
        other.add(1_000_000, 2);
        let found = Times::within([&one, &other].into_iter(), &[0.5, 0.98, 0.99]).unwrap();
        assert!((1_000..1_250).contains(&found[0]), "{found:?}");
        assert_eq!(found[0], found[1]);
        assert!((1_000_000..1_250_000).contains(&found[2]), "{found:?}");
    }

    #[test]
    fn steps_have_the_bounds_of_redis() {
        let (one, other) = (Times::default(), Times::default());
        one.add(900, 2);
        one.add(20_000, 1);
        other.add(2_000_000, 4);
        let steps = Times::steps([&one, &other].into_iter());
        assert_eq!(steps, [(1, 2), (33, 3), (2113, 7)]);
        one.add(u64::MAX, 1);
        assert_eq!(Times::steps([&one].into_iter()).last().unwrap().1, 4);
        assert_eq!(Times::steps([].into_iter()), []);
    }
}
