//! The members of a range: its voters, its learners, and both sides of a change between voters.
//!
//! A configuration is an entry of the range's own log. It takes effect as soon as it is appended. While voters change
//! it is joint: the outgoing and the incoming side both have to agree to everything (Raft, section 6).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entry::Content;
use super::ids::{Index, LogId, NodeId};
use super::quorum::Quorum;
use trilith_store::sorted::{SortedSet, sort_short};
use trilith_store::{Error, Result};

/// A replica as a configuration names it. A node that leaves and comes back is another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The node that holds the replica.
    pub node: NodeId,
    /// The configuration entry that added it; the default for founding members. An index alone would not do: the entry
    /// may be overwritten and the node added again at a lower index, and the replica that the first entry began would
    /// take the new member for an older one.
    pub incarnation: LogId,
}

/// One side of a configuration, which has to agree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// The members, the preferred leader first.
    pub members: Vec<Member>,
    /// How many of them each decision takes.
    pub quorum: Quorum,
}

/// A range's members and quorums.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The voters; in a joint configuration, the incoming side.
    pub voters: Voters,
    /// The outgoing side, while voters change.
    pub outgoing: Option<Voters>,
    /// Replicas that follow and do not vote.
    pub learners: Vec<Member>,
    /// The version of commands' semantics that every member supports.
    pub semantics: u16,
}

impl Voters {
    /// Whether the same members decide by the same quorum, in whatever order of preference.
    pub fn are_those_of(&self, other: &Self) -> bool {
        let has = |member| other.members.contains(member);
        self.quorum == other.quorum
            && self.members.len() == other.members.len()
            && self.members.iter().all(has)
    }

    /// Whether at least `wanted` of these members satisfy `has`.
    fn reached(&self, wanted: u8, has: impl Fn(Member) -> bool) -> bool {
        let having = self.members.iter().filter(|&&member| has(member)).count();
        having >= usize::from(wanted)
    }

    /// The value that at least `wanted` members have reached.
    fn reached_by(&self, wanted: u8, value: impl Fn(Member) -> u64) -> u64 {
        let mut values: Vec<u64> = self.members.iter().map(|&member| value(member)).collect();
        sort_short(&mut values, |&value| value);
        let place = values.len().checked_sub(usize::from(wanted.max(1)));
        place.map_or(0, |place| values[place])
    }
}

impl From<&Configuration> for Content {
    fn from(configuration: &Configuration) -> Self {
        Self::Configuration(configuration.encode())
    }
}

impl Configuration {
    /// The first configuration of a range: `nodes` found it, the preferred leader first. Their number
    /// need not be the quorum's N yet, as long as a single node holds everything.
    pub fn founding(nodes: &[NodeId], quorum: Quorum) -> Self {
        let member = |&node| Member {
            node,
            incarnation: LogId::default(),
        };
        Self {
            voters: Voters {
                members: nodes.iter().map(member).collect(),
                quorum,
            },
            outgoing: None,
            learners: Vec::new(),
            semantics: 0,
        }
    }

    /// A range with a single replica.
    pub fn alone(me: Member) -> Self {
        let mut alone = Self::founding(&[me.node], Quorum::ALONE);
        alone.voters.members = vec![me];
        alone
    }

    /// The configuration of a replica that has not been told one yet.
    pub fn unknown() -> Self {
        Self::founding(&[], Quorum::ALONE)
    }

    /// The encoding in entries and in the store's manifest.
    pub fn encode(&self) -> Bytes {
        // Writing to memory does not fail.
        postcard::to_allocvec(self).unwrap_or_default().into()
    }

    /// Reads what [`Self::encode`] has written.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        postcard::from_bytes(bytes).map_err(|error| {
            Error::corrupt(
                "reading a range's configuration",
                format!("cannot decode it: {error}"),
            )
        })
    }

    /// Whether voters are changing.
    pub fn is_joint(&self) -> bool {
        self.outgoing.is_some()
    }

    /// Whether everything is decided by the same members as in another configuration.
    pub fn decides_like(&self, other: &Self) -> bool {
        let are_outgoing = match (&self.outgoing, &other.outgoing) {
            (Some(side), Some(other)) => side.are_those_of(other),
            (side, other) => side.is_none() && other.is_none(),
        };
        are_outgoing && self.voters.are_those_of(&other.voters)
    }

    fn sides(&self) -> impl Iterator<Item = &Voters> {
        std::iter::once(&self.voters).chain(&self.outgoing)
    }

    /// All members, those on both sides twice.
    fn everybody(&self) -> impl Iterator<Item = Member> {
        let voters = self.sides().flat_map(|side| &side.members);
        voters.chain(&self.learners).copied()
    }

    /// The member that `node` is, voting or not.
    pub fn member(&self, node: NodeId) -> Option<Member> {
        // While a node leaves and comes back it is two members: the older one counts.
        self.everybody().filter(|member| member.node == node).min()
    }

    /// All members, each once.
    pub fn members(&self) -> SortedSet<Member> {
        self.everybody().collect()
    }

    /// Whether this member is the only voter.
    pub fn is_alone(&self, me: Member) -> bool {
        !self.is_joint() && self.voters.members == [me]
    }

    /// Whether there is exactly one member.
    pub fn has_one_member(&self) -> bool {
        let mut everybody = self.everybody();
        let first = everybody.next();
        first.is_some_and(|first| everybody.all(|member| member == first))
    }

    /// Whether `node` votes on any side.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.sides()
            .any(|side| side.members.iter().any(|member| member.node == node))
    }

    /// Whether `node` is a voter that stays.
    pub fn is_staying(&self, node: NodeId) -> bool {
        self.voters.members.iter().any(|member| member.node == node)
    }

    /// A voter's place in the order of preference, the first being 0.
    pub fn rank(&self, node: NodeId) -> Option<usize> {
        let mut members = self.voters.members.iter();
        members.position(|member| member.node == node)
    }

    /// Whether the voters that `granted` are enough to elect a leader.
    pub fn elects(&self, granted: impl Fn(Member) -> bool + Copy) -> bool {
        self.sides()
            .all(|side| side.reached(side.quorum.elect(), granted))
    }

    /// Whether a simple majority `granted`: how a leader is elected when a test breaks rule 2.
    pub(crate) fn majority(&self, granted: impl Fn(Member) -> bool + Copy) -> bool {
        self.sides()
            .all(|side| side.reached(side.quorum.replicas() / 2 + 1, granted))
    }

    /// The value that a simple majority of the voters has reached, on every side.
    pub(crate) fn reached_by_majority(&self, value: impl Fn(Member) -> u64 + Copy) -> u64 {
        let reached = |side: &Voters| side.reached_by((side.members.len() / 2 + 1) as u8, value);
        self.sides().map(reached).min().unwrap_or(0)
    }

    /// Whether every voter `granted`.
    pub fn is_unanimous(&self, granted: impl Fn(Member) -> bool + Copy) -> bool {
        self.sides()
            .all(|side| side.members.iter().all(|&member| granted(member)))
    }

    /// The index up to which entries are committed, given what each member has `stored`.
    pub fn committed(&self, stored: impl Fn(Member) -> Index + Copy) -> Index {
        let upto = |side: &Voters| side.reached_by(side.quorum.commit(), stored);
        self.sides().map(upto).min().unwrap_or(0)
    }

    /// The index up to which any leader elected next has every entry. Where writes survive, that is what is committed;
    /// elsewhere more replicas have to store it.
    pub fn secured(&self, stored: impl Fn(Member) -> Index + Copy) -> Index {
        let upto = |side: &Voters| {
            let wanted = side.quorum.commit().max(side.quorum.confirm());
            side.reached_by(wanted, stored)
        };
        self.sides().map(upto).min().unwrap_or(0)
    }

    /// The index up to which everything may be acknowledged; a request may ask for more replicas than W.
    pub fn acknowledged(&self, at_least: u8, stored: impl Fn(Member) -> Index + Copy) -> Index {
        let upto = |side: &Voters| {
            let wanted = side.quorum.acknowledge().max(at_least);
            side.reached_by(wanted, stored)
        };
        self.sides().map(upto).min().unwrap_or(0)
    }

    /// Whether every committed write may be acknowledged; a request may ask for more replicas than W.
    pub fn commit_acknowledges(&self, at_least: u8) -> bool {
        self.sides()
            .all(|side| side.quorum.acknowledge().max(at_least) <= side.quorum.commit())
    }

    /// Whether a write could be acknowledged by the members that are `reachable`.
    pub fn can_acknowledge(&self, at_least: u8, reachable: impl Fn(Member) -> bool + Copy) -> bool {
        self.sides().all(|side| {
            let wanted = side.quorum.acknowledge().max(at_least);
            side.reached(wanted, reachable)
        })
    }

    /// Whether the members that `follow` show that there is no newer leader; a request may ask for more of them.
    pub fn confirms(&self, at_least: u8, follow: impl Fn(Member) -> bool + Copy) -> bool {
        self.sides()
            .all(|side| side.reached(side.quorum.confirm().max(at_least), follow))
    }

    /// The newest round of confirmations that enough replicas have answered.
    pub fn confirmed(&self, at_least: u8, round: impl Fn(Member) -> u64 + Copy) -> u64 {
        let upto = |side: &Voters| {
            let wanted = side.quorum.confirm().max(at_least);
            side.reached_by(wanted, round)
        };
        self.sides().map(upto).min().unwrap_or(0)
    }

    /// Whether acknowledged writes survive the loss of their leader, on every side.
    pub fn writes_survive(&self) -> bool {
        self.sides().all(|side| side.quorum.writes_survive())
    }

    /// Whether reads are strong unless they ask for less.
    pub fn reads_are_strong(&self) -> bool {
        self.sides().all(|side| side.quorum.reads_are_strong())
    }

    /// The configuration that follows once this joint one is committed.
    #[must_use]
    pub fn left(&self) -> Self {
        Self {
            outgoing: None,
            ..self.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn joint() -> Configuration {
        let quorum = Quorum::new(3, 2, 2).unwrap();
        Configuration {
            outgoing: Some(Configuration::founding(&nodes(&[1, 2, 3]), quorum).voters),
            ..Configuration::founding(&nodes(&[1, 4, 5]), quorum)
        }
    }

    #[test]
    fn a_joint_configuration_needs_both_sides() {
        let of = |ids: &'static [u64]| move |member: Member| ids.contains(&member.node.0);
        assert!(!joint().elects(of(&[1, 2, 3])));
        assert!(!joint().elects(of(&[1, 4, 5])));
        assert!(joint().elects(of(&[1, 2, 4])));
        assert!(joint().confirms(0, of(&[2, 3, 4, 5])));
        assert!(!joint().confirms(3, of(&[2, 3, 4, 5])));
    }

    #[test]
    fn what_is_committed_is_stored_on_both_sides() {
        let stored = |member: Member| match member.node.0 {
            1 => 9,
            2 => 8,
            4 => 5,
            _ => 0,
        };
        assert_eq!(joint().committed(stored), 5);
        assert_eq!(joint().left().committed(stored), 5);
        assert_eq!(joint().acknowledged(3, stored), 0);
    }

    #[test]
    fn a_member_counts_once() {
        assert_eq!(joint().members().len(), 5);
        assert!(!joint().has_one_member() && !Configuration::unknown().has_one_member());
        let alone = Configuration::founding(&nodes(&[1]), Quorum::ALONE);
        let joint_alone = Configuration {
            outgoing: Some(alone.voters.clone()),
            ..alone
        };
        assert!(joint_alone.has_one_member());
        assert!(joint().is_voter(NodeId(2)) && !joint().is_staying(NodeId(2)));
        assert_eq!(joint().rank(NodeId(5)), Some(2));
    }

    #[test]
    fn a_copy_that_knows_nothing_elects_nobody() {
        let unknown = Configuration::unknown();
        assert!(!unknown.elects(|_| true));
        assert_eq!(unknown.committed(|_| 7), 0);
    }
}
