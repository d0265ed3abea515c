//! Quorum sizes, derived from N, W and R.

use std::fmt;

pub type Id = u8;
pub const REPLICAS: Id = 3;

/// A bit set of replica ids.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReplicaSet(pub u8);

impl ReplicaSet {
    pub const ALL: Self = Self(0b111);

    pub fn only(id: Id) -> Self {
        Self(1 << id)
    }

    pub fn with(self, id: Id) -> Self {
        Self(self.0 | 1 << id)
    }

    pub fn contains(self, id: Id) -> bool {
        self.0 & 1 << id != 0
    }

    pub fn count(self) -> u8 {
        self.0.count_ones() as u8
    }

    pub fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub fn matching(condition: impl Fn(Id) -> bool) -> Self {
        let members = (0..REPLICAS).filter(|id| condition(*id));
        members.fold(Self::default(), Self::with)
    }
}

impl fmt::Debug for ReplicaSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set()
            .entries((0..REPLICAS).filter(|id| self.contains(*id)))
            .finish()
    }
}

/// The voters of a range, and its W and R.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    pub members: ReplicaSet,
    pub w: u8,
    pub r: u8,
}

impl Config {
    /// A configuration in which all three replicas are voters.
    pub const fn three_voters(w: u8, r: u8) -> Self {
        Self {
            members: ReplicaSet::ALL,
            w,
            r,
        }
    }

    pub fn n(self) -> u8 {
        self.members.count()
    }

    pub fn reads_are_strong(self) -> bool {
        self.w + self.r > self.n()
    }

    /// E: the number of votes that elect a leader.
    pub fn election_quorum(self) -> u8 {
        let majority = self.n() / 2 + 1;
        match self.reads_are_strong() {
            true => majority.max(self.n() - self.w + 1),
            false => majority,
        }
    }

    /// C: the number of replicas that must store an entry to commit it.
    pub fn commit_quorum(self) -> u8 {
        self.w.min(self.n() - self.n() / 2)
    }

    /// K: the number of confirmations that prove that a leader has no successor.
    pub fn confirmation_quorum(self) -> u8 {
        self.n() - self.election_quorum() + 1
    }

    pub fn count_members(self, set: ReplicaSet) -> u8 {
        self.members.intersection(set).count()
    }
}

impl fmt::Display for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.n(), self.w, self.r)
    }
}

/// The configuration in effect: a single one, or both sides of a joint one (rule 8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveConfig {
    pub first: Config,
    pub second: Option<Config>,
}

impl ActiveConfig {
    pub fn all(self, condition: impl Fn(Config) -> bool) -> bool {
        condition(self.first) && self.second.is_none_or(condition)
    }

    pub fn has_member(self, id: Id) -> bool {
        !self.all(|side| !side.members.contains(id))
    }
}

#[test]
fn each_setting_has_the_documented_quorums() {
    let quorums = |w, r| {
        let config = Config::three_voters(w, r);
        (
            config.election_quorum(),
            config.commit_quorum(),
            config.confirmation_quorum(),
        )
    };
    assert_eq!(quorums(2, 2), (2, 2, 2));
    assert_eq!(quorums(3, 1), (2, 2, 2));
    assert_eq!(quorums(1, 3), (3, 1, 1));
    assert_eq!(quorums(1, 1), (2, 1, 2));
}
