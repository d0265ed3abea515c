//! The clock by which keys should expire: virtual time, and the steps that a majority of the machines has made.

/// A step of the clock.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// When it was made, in microseconds of virtual time.
    pub at_us: u64,
    /// When every range has to have followed it, give or take the tolerance.
    pub followed_us: u64,
    /// How far the clock is ahead of virtual time from then on.
    pub offset_us: i64,
}

/// See the module.
#[derive(Clone, Copy, Debug)]
pub struct Clock<'a> {
    /// The steps, in order.
    pub steps: &'a [Step],
    /// How far a range's clock may be off, delays of ticks included; `u64::MAX` if nothing is known of the time.
    pub tolerance_us: u64,
}

impl Clock<'_> {
    /// The earliest and the latest time that a range's clock may show between two moments of virtual time.
    pub(super) fn between(&self, from_us: u64, to_us: u64) -> (i128, i128) {
        let is_followed =
            |step: &&Step| step.followed_us.saturating_add(self.tolerance_us) < from_us;
        let followed = self.steps.iter().take_while(is_followed).count();
        let (before, after) = self.steps.split_at(followed);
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

    /// Whether one time is later than another, beyond the tolerance.
    pub(super) fn is_later(&self, time_us: i128, than_us: i128) -> bool {
        time_us > than_us + i128::from(self.tolerance_us)
    }
}
