//! The reference clock for expiry: virtual time, plus the wall clock steps applied to a majority of the machines.

/// A step of the wall clock.
#[derive(Clone, Copy, Debug)]
pub struct ClockStep {
    /// The virtual time of the step.
    pub at_us: u64,
    /// The virtual time by which every range must have adopted the step, within the tolerance.
    pub adopted_by_us: u64,
    /// The clock's offset from virtual time after the step.
    pub offset_us: i64,
}

/// The expected time of the ranges' clocks, as a function of virtual time.
#[derive(Clone, Copy, Debug)]
pub struct Clock<'a> {
    /// The clock steps, in chronological order.
    pub steps: &'a [ClockStep],
    /// The maximum error of a range's clock, including delayed ticks; `u64::MAX` if it is unbounded.
    pub tolerance_us: u64,
}

impl Clock<'_> {
    /// Returns the minimum and maximum reading of a range's clock during an interval of virtual time.
    pub(super) fn reading_range(&self, from_us: u64, to_us: u64) -> (i128, i128) {
        let is_adopted =
            |step: &&ClockStep| step.adopted_by_us.saturating_add(self.tolerance_us) < from_us;
        let adopted = self.steps.iter().take_while(is_adopted).count();
        let (before, after) = self.steps.split_at(adopted);
        let first_us = before.last().map_or(0, |step| step.offset_us);
        let (min_us, max_us) = (after.iter().take_while(|step| step.at_us <= to_us))
            .fold((first_us, first_us), |(min_us, max_us), step| {
                (min_us.min(step.offset_us), max_us.max(step.offset_us))
            });
        (
            i128::from(from_us) + i128::from(min_us),
            i128::from(to_us) + i128::from(max_us),
        )
    }

    /// Whether `time_us` is later than `than_us` by more than the tolerance.
    pub(super) fn is_later(&self, time_us: i128, than_us: i128) -> bool {
        time_us > than_us + i128::from(self.tolerance_us)
    }
}
