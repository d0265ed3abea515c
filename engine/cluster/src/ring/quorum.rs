//! The arithmetic of N, W and R: how many replicas elect, commit, acknowledge and confirm.
//!
//! Four numbers follow from the three, and every promise of a range rests on how they overlap. Nothing
//! else in the ring may count replicas.

use serde::{Deserialize, Serialize};

use trilith_store::{Error, ErrorKind, Result};

/// How many replicas hold a range, store a write before it is acknowledged, and are consulted by a read.
///
/// ```
/// use trilith_cluster::ring::Quorum;
/// let balanced = Quorum::new(3, 2, 2)?;
/// assert_eq!((balanced.elect(), balanced.commit(), balanced.confirm()), (2, 2, 2));
/// assert!(balanced.reads_are_strong() && balanced.writes_survive());
/// let asynchronous = Quorum::new(3, 1, 1)?;
/// assert!(!asynchronous.reads_are_strong() && !asynchronous.writes_survive());
/// # Ok::<(), trilith_store::Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Quorum {
    n: u8,
    w: u8,
    r: u8,
}

/// The failures that a range tolerates: the price of a choice of N, W and R.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// Followers that may be unreachable while the leader takes writes.
    pub writes: u8,
    /// Followers that may be unreachable while reads are answered as the quorums promise.
    pub reads: u8,
    /// Replicas that may be unreachable, the leader among them, while another one is elected.
    pub elections: u8,
    /// Disks that may be lost at the same time without an acknowledged write being lost with them.
    pub disks: u8,
}

/// The most replicas that a range may have.
pub const REPLICAS_MOST: u8 = 9;

impl Quorum {
    /// The quorums of a range with a single replica.
    pub const ALONE: Self = Self { n: 1, w: 1, r: 1 };

    /// `n` replicas, `w` of which store a write before it is acknowledged; `r` of which a read consults.
    ///
    /// # Errors
    ///
    /// `Invalid` unless 1 <= w, r <= n <= 9.
    pub fn new(n: u8, w: u8, r: u8) -> Result<Self> {
        let fits = |quorum: u8| (1..=n).contains(&quorum);
        if (1..=REPLICAS_MOST).contains(&n) && fits(w) && fits(r) {
            return Ok(Self { n, w, r });
        }
        Err(Error::new(
            ErrorKind::Invalid,
            "setting the quorums",
            format!(
                "N={n}, W={w}, R={r}: N must be between 1 and {REPLICAS_MOST}, and W and R between 1 and N"
            ),
        ))
    }

    /// Replicas of the range.
    pub fn replicas(self) -> u8 {
        self.n
    }

    /// Replicas that have stored a write when it is acknowledged (W).
    pub fn acknowledge(self) -> u8 {
        self.w
    }

    /// R, as it was configured.
    pub fn read(self) -> u8 {
        self.r
    }

    /// Replicas that elect a leader (E).
    pub fn elect(self) -> u8 {
        let majority = self.n / 2 + 1;
        if self.reads_are_strong() {
            majority.max(self.n - self.w + 1)
        } else {
            majority
        }
    }

    /// Replicas that commit an entry, the leader included (C).
    pub fn commit(self) -> u8 {
        self.w.min(self.n - self.n / 2)
    }

    /// Replicas, the leader included, that must follow a leader for there to be no newer one (K).
    pub fn confirm(self) -> u8 {
        self.n - self.elect() + 1
    }

    /// Whether a read that asks for nothing else is a strong one: W + R > N.
    pub fn reads_are_strong(self) -> bool {
        self.w + self.r > self.n
    }

    /// Whether any leader elected next has every acknowledged write: W + E > N.
    pub fn writes_survive(self) -> bool {
        self.w + self.elect() > self.n
    }

    /// The failures that the range tolerates.
    pub fn tolerates(self) -> Tolerance {
        // A leader that too few replicas follow steps down.
        let confirm = self.confirm();
        Tolerance {
            writes: self.n - self.w.max(self.commit()).max(confirm),
            reads: self.n - if self.reads_are_strong() { confirm } else { 1 },
            elections: self.n - self.elect(),
            disks: if self.writes_survive() { self.w - 1 } else { 0 },
        }
    }
}

impl std::fmt::Display for Quorum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{},{},{}", self.n, self.w, self.r)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> impl Iterator<Item = Quorum> {
        (1..=REPLICAS_MOST).flat_map(|n| {
            (1..=n).flat_map(move |w| (1..=n).filter_map(move |r| Quorum::new(n, w, r).ok()))
        })
    }

    #[test]
    fn the_four_rows_of_the_design() {
        let row = |n, w, r| {
            let quorum = Quorum::new(n, w, r).unwrap();
            [quorum.elect(), quorum.commit(), quorum.confirm()]
        };
        assert_eq!(row(3, 2, 2), [2, 2, 2]);
        assert_eq!(row(3, 3, 1), [2, 2, 2]);
        assert_eq!(row(3, 1, 3), [3, 1, 1]);
        assert_eq!(row(3, 1, 1), [2, 1, 2]);
        assert_eq!(row(1, 1, 1), [1, 1, 1]);
    }

    #[test]
    fn what_may_be_missing_follows_from_the_four_numbers() {
        let tolerates = |n, w, r| {
            let may = Quorum::new(n, w, r).unwrap().tolerates();
            [may.writes, may.reads, may.elections, may.disks]
        };
        assert_eq!(tolerates(3, 2, 2), [1, 1, 1, 1]);
        assert_eq!(tolerates(3, 3, 1), [0, 1, 1, 2]);
        assert_eq!(tolerates(3, 1, 3), [2, 2, 0, 0]);
        assert_eq!(tolerates(3, 1, 1), [1, 2, 1, 0]);
        assert_eq!(tolerates(5, 3, 3), [2, 2, 2, 2]);
        assert_eq!(tolerates(1, 1, 1), [0, 0, 0, 0]);
    }

    #[test]
    fn two_leaders_are_never_elected_in_one_term() {
        assert!(all().all(|quorum| 2 * quorum.elect() > quorum.replicas()));
    }

    #[test]
    fn a_confirmed_leader_has_no_successor() {
        assert!(all().all(|quorum| quorum.confirm() + quorum.elect() > quorum.replicas()));
    }

    #[test]
    fn where_reads_are_strong_an_elected_leader_knows_what_was_committed() {
        let strong = all().filter(|quorum| quorum.reads_are_strong());
        for quorum in strong {
            let overlap = quorum.elect() + quorum.acknowledge();
            assert!(overlap > quorum.replicas(), "{quorum}");
            assert!(quorum.writes_survive(), "{quorum}");
        }
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for (n, w, r) in [(0, 0, 0), (3, 0, 1), (3, 4, 1), (3, 1, 4), (10, 1, 1)] {
            assert!(Quorum::new(n, w, r).is_err());
        }
    }
}
