//! How much of what the map allows is used to move replicas: little at first, more as long as clients' writes do not
//! wait longer than they did before, and half as much at once when they do.
//!
//! Additive increase and multiplicative decrease, as in TCP's congestion control: D.-M. Chiu and R. Jain, "Analysis of
//! the Increase and Decrease Algorithms for Congestion Avoidance in Computer Networks", 1989.

/// Writes that wait less than this are never strained.
const STRAINED_MS: u64 = 5;

/// Clients count as writing for so long after a write was last seen to wait.
const WRITERS_MS: u64 = 1000;

/// Writes are strained if they wait this many times as long as usual.
const STRAINED_TIMES: u64 = 4;

/// A wait counts towards the usual one after so long without any move.
const QUIET_MS: u64 = 5000;

/// A longer wait is an outlier, and counts as this towards the usual one.
const USUAL_MOST_MS: u64 = 1000;

/// The usual wait is the mean of about this many observations.
const USUAL_LOOKS: u64 = 64;

/// Millionths of what is allowed that are used though writes are strained, and that moving begins with: a node that
/// joins three others, whose clients keep them fully busy, has its replicas within a minute. Often it joins for that
/// reason.
const FEW: u64 = 50_000;

/// Writes that wait so long show that the nodes are overloaded: as long as that is so, every bit of work counts.
const OVERLOADED_MS: u64 = 50;

/// Millionths that are used in any case.
const LEAST: u64 = 10_000;

/// Millionths that are added with each step while clients write. Twenty times as many make the slowest hundredth of
/// their writes wait ten times as long.
const GAIN: u64 = 50;

/// All that is allowed, in millionths.
const ALL: u64 = 1_000_000;

/// The length of a step: the share is adjusted once in this time.
const STEP_MS: u64 = 25;

/// The most steps that one observation stands for: as many as it takes from the least to all where no client writes.
const STEPS_MOST: u64 = 100;

/// Ranges a second that begin to move, for every four that may move at once, where all that is allowed is used. A range
/// costs more than its bytes: it is installed, synced and destroyed, its members change twice, and its leader may move.
const RANGES_PER_SECOND: u64 = 30;

/// The most beginnings that gather while none is needed, where all that is allowed is used; where little is used, one
/// does.
const GATHERED_MOST: u64 = 4;

/// One range that begins to move, in the unit that is counted in: a millionth of one that is allowed a second, in a
/// millisecond.
const BEGINNING: u64 = 1000 * ALL;

/// See the module.
#[derive(Debug)]
pub(super) struct Pace {
    /// The share of what is allowed that is used.
    millionths: u64,
    /// Ranges that may begin to move, in parts of [`BEGINNING`].
    beginnings: u64,
    /// The usual wait of writes while nothing moves, in milliseconds, times [`USUAL_LOOKS`].
    usual: u64,
    noted_ms: u64,
    /// The moment up to which `millionths` follows the clients' writes.
    adjusted_ms: u64,
    /// When something was last moving.
    moved_ms: u64,
    /// When a write was last seen to wait.
    written_ms: Option<u64>,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            millionths: FEW,
            beginnings: BEGINNING,
            usual: 0,
            noted_ms: 0,
            adjusted_ms: 0,
            moved_ms: 0,
            written_ms: None,
        }
    }
}

impl Pace {
    /// Called once a tick with how long the oldest pending write has waited, if there is one, and whether anything is
    /// moving. `at_once` ranges may move at once, in all `shares` of the node together.
    pub(super) fn note(
        &mut self,
        now_ms: u64,
        waits_ms: Option<u64>,
        moves: bool,
        (at_once, shares): (u64, u64),
    ) {
        let passed_ms = now_ms.saturating_sub(self.noted_ms);
        self.noted_ms = now_ms;
        if moves {
            self.moved_ms = now_ms;
        }
        let allowed = RANGES_PER_SECOND * at_once / 4;
        let gathered = passed_ms.saturating_mul(allowed * self.millionths / shares);
        let most = BEGINNING + (GATHERED_MOST - 1) * BEGINNING / ALL * self.millionths;
        let most = most * at_once.max(4) / 4;
        self.beginnings = self.beginnings.saturating_add(gathered).min(most);
        let steps = now_ms.saturating_sub(self.adjusted_ms) / STEP_MS;
        self.adjusted_ms += steps * STEP_MS;
        for _ in 0..steps.min(STEPS_MOST) {
            self.adjust(waits_ms, moves);
        }
    }

    fn adjust(&mut self, waits_ms: Option<u64>, moves: bool) {
        if self.noted_ms.saturating_sub(self.moved_ms) >= QUIET_MS {
            // The pace of the last move says nothing of what clients tolerate in the next one.
            self.millionths = FEW;
            if let Some(waits_ms) = waits_ms {
                self.usual += waits_ms.min(USUAL_MOST_MS);
                self.usual -= self.usual / USUAL_LOOKS;
            }
            return;
        }
        if waits_ms.is_some() {
            self.written_ms = Some(self.noted_ms);
        }
        let is_written_to = self
            .written_ms
            .is_some_and(|written_ms| self.noted_ms < written_ms + WRITERS_MS);
        let Some(waits_ms) = waits_ms.or(is_written_to.then_some(0)) else {
            // No client writes: speeds up while something moves, and keeps the pace between one range and the next.
            if moves {
                self.millionths = (self.millionths + self.millionths / 16).min(ALL);
            }
            return;
        };
        let strained_ms = STRAINED_MS.max(STRAINED_TIMES * self.usual / USUAL_LOOKS);
        self.millionths = if waits_ms >= strained_ms {
            let least = if waits_ms >= OVERLOADED_MS {
                LEAST
            } else {
                FEW
            };
            (self.millionths / 2).max(least)
        } else {
            (self.millionths + GAIN).clamp(FEW, ALL)
        };
    }

    /// Bytes a second, of those that are allowed.
    pub(super) fn rate(&self, bytes_per_second: u64) -> u64 {
        let rate = (bytes_per_second / 1000).saturating_mul(self.millionths) / (ALL / 1000);
        rate.max(1)
    }

    /// How many ranges may begin to move now.
    pub(super) fn may_begin(&self) -> usize {
        (self.beginnings / BEGINNING) as usize
    }

    /// Notes that this many ranges have begun to move.
    pub(super) fn have_begun(&mut self, ranges: usize) {
        if ranges > 0 {
            self.moved_ms = self.noted_ms;
        }
        let spent = (ranges as u64).saturating_mul(BEGINNING);
        self.beginnings = self.beginnings.saturating_sub(spent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_PER_SECOND: u64 = 1_000_000;

    /// Notes the same wait at the end of each of these steps.
    fn note_steps(pace: &mut Pace, steps: std::ops::Range<u64>, waits_ms: Option<u64>) {
        for step in steps {
            pace.note((step + 1) * STEP_MS, waits_ms, true, (4, 1));
        }
    }

    #[test]
    fn moving_slows_down_at_once_when_clients_wait_and_speeds_up_slowly() {
        let mut pace = Pace::default();
        note_steps(&mut pace, 0..200, None);
        assert_eq!(pace.rate(BYTES_PER_SECOND), ALL);
        note_steps(&mut pace, 200..203, Some(20));
        assert_eq!(pace.rate(BYTES_PER_SECOND), ALL / 8);
        note_steps(&mut pace, 203..204, Some(1));
        assert_eq!(pace.rate(BYTES_PER_SECOND), ALL / 8 + GAIN);
        note_steps(&mut pace, 204..1204, Some(1));
        assert_eq!(pace.rate(BYTES_PER_SECOND), ALL / 8 + 1001 * GAIN);
    }

    #[test]
    fn a_client_that_always_waits_long_waits_no_longer_because_of_moves() {
        let pace_after = |usual_ms| {
            let mut pace = Pace::default();
            for step in 0..1000 {
                pace.note(step * STEP_MS, Some(usual_ms), false, (4, 1));
            }
            note_steps(&mut pace, 1000..1100, Some(40));
            pace.rate(BYTES_PER_SECOND)
        };
        assert_eq!(pace_after(1), FEW);
        assert!(pace_after(20) > FEW);
    }

    #[test]
    fn between_two_writes_clients_still_write() {
        let mut pace = Pace::default();
        note_steps(&mut pace, 0..1, Some(1));
        note_steps(&mut pace, 1..WRITERS_MS / STEP_MS, None);
        let steps = WRITERS_MS / STEP_MS;
        assert_eq!(pace.rate(BYTES_PER_SECOND), FEW + steps * GAIN);
        note_steps(&mut pace, steps..200, None);
        assert_eq!(pace.rate(BYTES_PER_SECOND), ALL);
    }

    #[test]
    fn what_writes_wait_while_ranges_move_is_not_usual() {
        let mut pace = Pace::default();
        note_steps(&mut pace, 0..10_000, Some(40));
        assert_eq!(pace.usual, 0);
    }

    #[test]
    fn how_often_it_is_noted_changes_nothing() {
        let rate_after = |tick_ms: usize| {
            let mut pace = Pace::default();
            for now_ms in (0..=1_000).step_by(tick_ms) {
                pace.note(now_ms as u64, None, true, (4, 1));
            }
            pace.rate(BYTES_PER_SECOND)
        };
        assert_eq!(rate_after(10), rate_after(50));
        assert_eq!(rate_after(50), rate_after(100));
    }

    #[test]
    fn moving_goes_on_however_long_clients_wait() {
        let mut pace = Pace::default();
        let mut begun = 0;
        for now_ms in 0..=10_000 {
            pace.note(now_ms, Some(1_000), true, (4, 2));
            begun += pace.may_begin();
            pace.have_begun(pace.may_begin());
        }
        assert_eq!(pace.rate(BYTES_PER_SECOND), LEAST);
        assert_eq!(pace.rate(10), 1);
        // One begins at once. Three more may begin in ten seconds, of which this half of the node gets one and a half.
        assert_eq!(begun, 2);
    }

    #[test]
    fn a_single_long_wait_does_not_hold_up_moves_for_long() {
        for waits_ms in [1, 40] {
            let mut pace = Pace::default();
            note_steps(&mut pace, 0..10, Some(OVERLOADED_MS));
            assert_eq!(pace.rate(BYTES_PER_SECOND), LEAST);
            note_steps(&mut pace, 10..11, Some(waits_ms));
            assert_eq!(pace.rate(BYTES_PER_SECOND), FEW);
        }
    }

    #[test]
    fn a_cluster_that_allows_more_at_once_is_in_a_hurry() {
        let begun_in_ten_seconds = |at_once| {
            let mut pace = Pace::default();
            let begun = (0..=10_000).map(|now_ms| {
                pace.note(now_ms, Some(1_000), true, (at_once, 1));
                let begun = pace.may_begin();
                pace.have_begun(begun);
                begun
            });
            begun.sum::<usize>()
        };
        assert_eq!(begun_in_ten_seconds(4), 4);
        assert!(begun_in_ten_seconds(64) > 40);
    }

    #[test]
    fn beginnings_gather_only_so_far() {
        let mut pace = Pace::default();
        pace.note(1_000_000, None, false, (4, 1));
        assert_eq!(pace.may_begin(), 1);
        let mut pace = Pace::default();
        note_steps(&mut pace, 0..200, None);
        assert_eq!(pace.may_begin(), GATHERED_MOST as usize);
        pace.have_begun(3);
        assert_eq!(pace.may_begin(), 1);
    }

    #[test]
    fn every_move_begins_anew() {
        let mut pace = Pace::default();
        note_steps(&mut pace, 0..200, None);
        assert_eq!(pace.rate(BYTES_PER_SECOND), ALL);
        pace.note(200 * STEP_MS + QUIET_MS, Some(1), false, (4, 1));
        assert_eq!(pace.rate(BYTES_PER_SECOND), FEW);
    }
}
