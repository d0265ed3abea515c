//! Quorum sizes derived from N, W and R: for elections, commits, acknowledgements and leadership confirmation.
//!
//! Every guarantee of a range depends on how these four quorums intersect. No other module may derive quorum sizes.

use serde::{Deserialize, Serialize};

use trilith_store::{Error, ErrorKind, Result};

/// A range's replication factor N, write quorum W and read quorum R.
///
/// ```
/// use trilith_cluster::ring::Quorum;
/// let balanced = Quorum::new(3, 2, 2)?;
/// assert_eq!((balanced.election_quorum(), balanced.commit_quorum(), balanced.confirm_quorum()), (2, 2, 2));
/// assert!(balanced.reads_are_strong() && balanced.writes_survive_failover());
/// let asynchronous = Quorum::new(3, 1, 1)?;
/// assert!(!asynchronous.reads_are_strong() && !asynchronous.writes_survive_failover());
/// # Ok::<(), trilith_store::Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Quorum {
    n: u8,
    w: u8,
    r: u8,
}

/// The numbers of failures that a range tolerates for a choice of N, W and R.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// Followers that may be unreachable while the leader accepts writes.
    pub writes: u8,
    /// Followers that may be unreachable while reads are served at the configured consistency.
    pub reads: u8,
    /// Replicas, including the leader, that may be unreachable while a new leader is elected.
    pub elections: u8,
    /// Disks that may fail simultaneously without losing an acknowledged write.
    pub disks: u8,
}

/// The maximum replication factor.
pub const MAX_REPLICAS: u8 = 9;

impl Quorum {
    /// The quorums of a range with a single replica.
    pub const SINGLE: Self = Self { n: 1, w: 1, r: 1 };

    /// Creates quorums with replication factor `n`, write quorum `w` and read quorum `r`.
    ///
    /// # Errors
    ///
    /// `Invalid` unless 1 <= w, r <= n <= 9.
    pub fn new(n: u8, w: u8, r: u8) -> Result<Self> {
        let fits = |quorum: u8| (1..=n).contains(&quorum);
        if (1..=MAX_REPLICAS).contains(&n) && fits(w) && fits(r) {
            return Ok(Self { n, w, r });
        }
        Err(Error::new(
            ErrorKind::Invalid,
            "setting the quorums",
            format!(
                "N={n}, W={w}, R={r}: N must be between 1 and {MAX_REPLICAS}, and W and R between 1 and N"
            ),
        ))
    }

    /// The replication factor (N).
    pub fn replica_count(self) -> u8 {
        self.n
    }

    /// The number of replicas that must store a write before it is acknowledged (W).
    pub fn write_quorum(self) -> u8 {
        self.w
    }

    /// The configured read quorum (R).
    pub fn read_quorum(self) -> u8 {
        self.r
    }

    /// The number of votes needed to elect a leader (E).
    pub fn election_quorum(self) -> u8 {
        let majority = self.n / 2 + 1;
        if self.reads_are_strong() {
            majority.max(self.n - self.w + 1)
        } else {
            majority
        }
    }

    /// The number of replicas, including the leader, needed to commit an entry (C).
    pub fn commit_quorum(self) -> u8 {
        self.w.min(self.n - self.n / 2)
    }

    /// The number of replicas, including the leader, needed to confirm that no newer leader exists (K).
    pub fn confirm_quorum(self) -> u8 {
        self.n - self.election_quorum() + 1
    }

    /// Whether reads are strong by default: W + R > N.
    pub fn reads_are_strong(self) -> bool {
        self.w + self.r > self.n
    }

    /// Whether acknowledged writes survive a failover: W + E > N.
    pub fn writes_survive_failover(self) -> bool {
        self.w + self.election_quorum() > self.n
    }

    /// The former name of [`Self::writes_survive_failover`].
    #[doc(hidden)]
    pub fn writes_survive(self) -> bool {
        self.writes_survive_failover()
    }

    /// The failures that the range tolerates.
    pub fn tolerance(self) -> Tolerance {
        // A leader steps down unless K replicas confirm it.
        let confirm = self.confirm_quorum();
        Tolerance {
            writes: self.n - self.w.max(self.commit_quorum()).max(confirm),
            reads: self.n - if self.reads_are_strong() { confirm } else { 1 },
            elections: self.n - self.election_quorum(),
            disks: if self.writes_survive_failover() {
                self.w - 1
            } else {
                0
            },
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
        (1..=MAX_REPLICAS).flat_map(|n| {
            (1..=n).flat_map(move |w| (1..=n).filter_map(move |r| Quorum::new(n, w, r).ok()))
        })
    }

    #[test]
    fn quorum_sizes_match_the_documented_table() {
        let row = |n, w, r| {
            let quorum = Quorum::new(n, w, r).unwrap();
            [
                quorum.election_quorum(),
                quorum.commit_quorum(),
                quorum.confirm_quorum(),
            ]
        };
        assert_eq!(row(3, 2, 2), [2, 2, 2]);
        assert_eq!(row(3, 3, 1), [2, 2, 2]);
        assert_eq!(row(3, 1, 3), [3, 1, 1]);
        assert_eq!(row(3, 1, 1), [2, 1, 2]);
        assert_eq!(row(1, 1, 1), [1, 1, 1]);
    }

    #[test]
    fn tolerated_failures_follow_from_the_quorum_sizes() {
        let tolerates = |n, w, r| {
            let limit = Quorum::new(n, w, r).unwrap().tolerance();
            [limit.writes, limit.reads, limit.elections, limit.disks]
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
        assert!(all().all(|quorum| 2 * quorum.election_quorum() > quorum.replica_count()));
    }

    #[test]
    fn confirm_and_election_quorums_intersect() {
        assert!(
            all().all(|quorum| quorum.confirm_quorum() + quorum.election_quorum()
                > quorum.replica_count())
        );
    }

    #[test]
    fn strong_reads_imply_that_election_and_write_quorums_intersect() {
        let strong = all().filter(|quorum| quorum.reads_are_strong());
        for quorum in strong {
            let overlap = quorum.election_quorum() + quorum.write_quorum();
            assert!(overlap > quorum.replica_count(), "{quorum}");
            assert!(quorum.writes_survive_failover(), "{quorum}");
        }
    }

    #[test]
    fn invalid_quorums_are_rejected() {
        for (n, w, r) in [(0, 0, 0), (3, 0, 1), (3, 4, 1), (3, 1, 4), (10, 1, 1)] {
            assert!(Quorum::new(n, w, r).is_err());
        }
    }
}
