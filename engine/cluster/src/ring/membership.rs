//! The membership of a range: voters, learners and joint configurations.
//!
//! A configuration is an entry in the range's own log, and takes effect as soon as it is appended. While the voters change,
//! the configuration is joint: every decision needs a quorum of both the outgoing and the incoming side (Raft, section 6).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::entry::Content;
use super::ids::{Index, LogId, NodeId};
use super::quorum::Quorum;
use trilith_store::sorted::{SortedSet, sort_short};
use trilith_store::{Error, Result};

/// A list with one item per member of a range, which needs no allocation at the usual numbers of replicas.
pub(crate) type PerMember<T> = SmallVec<[T; 6]>;

/// Identifies a replica in a configuration. A node that is removed and added again is a different member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The node that holds the replica.
    pub node: NodeId,
    /// The configuration entry that added the member; the default value for initial members. The term is needed too: if the
    /// entry is overwritten and the node is added again at a lower index, the replica that the first entry created would
    /// mistake the new member for an older one.
    pub incarnation: LogId,
}

/// A voter set and its quorums: one side of a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters {
    /// The members, the preferred leader first.
    pub members: Vec<Member>,
    /// The number of members that each decision requires.
    pub quorum: Quorum,
}

/// A range's members and quorums.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The voters; in a joint configuration, the incoming side.
    pub voters: Voters,
    /// The outgoing side, while voters change.
    pub outgoing: Option<Voters>,
    /// Non-voting replicas.
    pub learners: Vec<Member>,
    /// The semantics version that every member supports.
    pub semantics: u16,
}

impl Voters {
    /// Whether both sets have the same members and quorums, ignoring the order of preference.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        let is_in_other = |member| other.members.contains(member);
        self.quorum == other.quorum
            && self.members.len() == other.members.len()
            && self.members.iter().all(is_in_other)
    }

    /// Whether at least `required` members satisfy `predicate`.
    fn has_quorum(&self, required: u8, predicate: impl Fn(Member) -> bool) -> bool {
        let matching = self.members.iter().filter(|&&member| predicate(member));
        matching.count() >= usize::from(required)
    }

    /// Returns the highest value that at least `required` members have reached.
    fn quorum_value(&self, required: u8, value: impl Fn(Member) -> u64) -> u64 {
        let mut values: PerMember<u64> = self.members.iter().map(|&member| value(member)).collect();
        sort_short(&mut values, |&value| value);
        let index = values.len().checked_sub(usize::from(required.max(1)));
        index.map_or(0, |index| values[index])
    }
}

impl From<&Configuration> for Content {
    fn from(configuration: &Configuration) -> Self {
        Self::Configuration(configuration.encode())
    }
}

impl Configuration {
    /// Creates the initial configuration of a range, with `nodes` as voters and the preferred leader first. There may be
    /// fewer than N voters while the cluster is a single node.
    pub fn initial(nodes: &[NodeId], quorum: Quorum) -> Self {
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

    /// Creates a configuration with a single replica.
    pub fn single(member: Member) -> Self {
        let mut configuration = Self::initial(&[member.node], Quorum::SINGLE);
        configuration.voters.members = vec![member];
        configuration
    }

    /// The placeholder configuration of a replica that has not received one yet.
    pub fn unknown() -> Self {
        Self::initial(&[], Quorum::SINGLE)
    }

    /// Encodes the configuration for log entries and the store's manifest.
    pub fn encode(&self) -> Bytes {
        // Writing to memory does not fail.
        postcard::to_allocvec(self).unwrap_or_default().into()
    }

    /// Decodes the output of [`Self::encode`].
    ///
    /// # Errors
    /// `Corrupt` if the bytes are not a valid configuration.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        postcard::from_bytes(bytes).map_err(|error| {
            let detail = format!("cannot decode it: {error}");
            Error::corrupt("reading a range's configuration", detail)
        })
    }

    /// Whether this is a joint configuration, that is, the voters are changing.
    pub fn is_joint(&self) -> bool {
        self.outgoing.is_some()
    }

    /// Whether both configurations have the same voters and quorums on each side.
    pub fn has_same_voters(&self, other: &Self) -> bool {
        let same_outgoing = match (&self.outgoing, &other.outgoing) {
            (Some(side), Some(other)) => side.is_equivalent(other),
            (side, other) => side.is_none() && other.is_none(),
        };
        same_outgoing && self.voters.is_equivalent(&other.voters)
    }

    fn voter_sets(&self) -> impl Iterator<Item = &Voters> {
        std::iter::once(&self.voters).chain(&self.outgoing)
    }

    /// Iterates over all members. A voter on both sides appears twice.
    pub(crate) fn iter_members(&self) -> impl Iterator<Item = Member> {
        let voters = self.voter_sets().flat_map(|side| &side.members);
        voters.chain(&self.learners).copied()
    }

    /// Returns the voter or learner on `node`.
    pub fn member(&self, node: NodeId) -> Option<Member> {
        // A node that is being removed and added again has two incarnations. The older one takes precedence.
        let members = self.iter_members();
        members.filter(|member| member.node == node).min()
    }

    /// Returns all members, without duplicates.
    pub fn members(&self) -> SortedSet<Member> {
        self.iter_members().collect()
    }

    /// Whether `member` is the only voter.
    pub fn is_sole_voter(&self, member: Member) -> bool {
        !self.is_joint() && self.voters.members == [member]
    }

    /// Whether there is exactly one member.
    pub fn has_one_member(&self) -> bool {
        let mut members = self.iter_members();
        let first = members.next();
        first.is_some_and(|first| members.all(|member| member == first))
    }

    /// Whether `node` is a voter on either side.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voter_sets()
            .any(|side| side.members.iter().any(|member| member.node == node))
    }

    /// Whether `node` is a voter on the incoming side, and so remains one after any change in progress.
    pub fn is_incoming_voter(&self, node: NodeId) -> bool {
        self.voters.members.iter().any(|member| member.node == node)
    }

    /// Returns a voter's position in the order of preference, starting at 0.
    pub fn rank(&self, node: NodeId) -> Option<usize> {
        let mut members = self.voters.members.iter();
        members.position(|member| member.node == node)
    }

    /// Whether the voters that have `granted` their vote form an election quorum.
    pub fn has_election_quorum(&self, granted: impl Fn(Member) -> bool + Copy) -> bool {
        self.voter_sets()
            .all(|side| side.has_quorum(side.quorum.election_quorum(), granted))
    }

    /// Whether a simple majority has `granted` its vote. Elections use this only under `Mutation::ElectByMajority`.
    pub(crate) fn has_majority(&self, granted: impl Fn(Member) -> bool + Copy) -> bool {
        self.voter_sets()
            .all(|side| side.has_quorum(side.quorum.replica_count() / 2 + 1, granted))
    }

    /// Returns the highest value that a simple majority of the voters has reached on every side.
    pub(crate) fn majority_value(&self, value: impl Fn(Member) -> u64 + Copy) -> u64 {
        let side_value =
            |side: &Voters| side.quorum_value((side.members.len() / 2 + 1) as u8, value);
        self.voter_sets().map(side_value).min().unwrap_or(0)
    }

    /// Whether every voter has `granted` its vote.
    pub fn is_unanimous(&self, granted: impl Fn(Member) -> bool + Copy) -> bool {
        self.voter_sets()
            .all(|side| side.members.iter().all(|&member| granted(member)))
    }

    /// Returns the commit index, given each member's `stored` index.
    pub fn committed_index(&self, stored: impl Fn(Member) -> Index + Copy) -> Index {
        let side_value = |side: &Voters| side.quorum_value(side.quorum.commit_quorum(), stored);
        self.voter_sets().map(side_value).min().unwrap_or(0)
    }

    /// Returns the index up to which any future leader has every entry. If acknowledged writes survive a failover, this is
    /// the commit index. If they do not, it takes more replicas than a commit does.
    pub fn failover_safe_index(&self, stored: impl Fn(Member) -> Index + Copy) -> Index {
        let side_value = |side: &Voters| {
            let required = side
                .quorum
                .commit_quorum()
                .max(side.quorum.confirm_quorum());
            side.quorum_value(required, stored)
        };
        self.voter_sets().map(side_value).min().unwrap_or(0)
    }

    /// Returns the index up to which writes may be acknowledged. `min_replicas` can raise the quorum above W.
    pub fn acknowledged_index(
        &self,
        min_replicas: u8,
        stored: impl Fn(Member) -> Index + Copy,
    ) -> Index {
        let side_value = |side: &Voters| {
            let required = side.quorum.write_quorum().max(min_replicas);
            side.quorum_value(required, stored)
        };
        self.voter_sets().map(side_value).min().unwrap_or(0)
    }

    /// Whether the commit quorum suffices to acknowledge a write. `min_replicas` can raise the requirement above W.
    pub fn commit_implies_ack(&self, min_replicas: u8) -> bool {
        self.voter_sets()
            .all(|side| side.quorum.write_quorum().max(min_replicas) <= side.quorum.commit_quorum())
    }

    /// Whether enough members are `reachable` to acknowledge a write.
    pub fn can_acknowledge(
        &self,
        min_replicas: u8,
        reachable: impl Fn(Member) -> bool + Copy,
    ) -> bool {
        self.voter_sets().all(|side| {
            let required = side.quorum.write_quorum().max(min_replicas);
            side.has_quorum(required, reachable)
        })
    }

    /// Whether enough members follow this leader to rule out a newer leader. `min_replicas` can raise the quorum.
    pub fn has_leadership_confirmation_quorum(
        &self,
        min_replicas: u8,
        is_following: impl Fn(Member) -> bool + Copy,
    ) -> bool {
        self.voter_sets().all(|side| {
            side.has_quorum(side.quorum.confirm_quorum().max(min_replicas), is_following)
        })
    }

    /// Returns the latest leadership confirmation round to which enough replicas have responded.
    pub fn confirmed_round(&self, min_replicas: u8, round: impl Fn(Member) -> u64 + Copy) -> u64 {
        let side_value = |side: &Voters| {
            let required = side.quorum.confirm_quorum().max(min_replicas);
            side.quorum_value(required, round)
        };
        self.voter_sets().map(side_value).min().unwrap_or(0)
    }

    /// Whether acknowledged writes survive the loss of their leader, on every side.
    pub fn writes_survive_failover(&self) -> bool {
        self.voter_sets()
            .all(|side| side.quorum.writes_survive_failover())
    }

    /// The former name of [`Self::writes_survive_failover`].
    #[doc(hidden)]
    pub fn writes_survive(&self) -> bool {
        self.writes_survive_failover()
    }

    /// Whether reads are strong by default.
    pub fn reads_are_strong(&self) -> bool {
        self.voter_sets().all(|side| side.quorum.reads_are_strong())
    }

    /// Returns the configuration that follows this joint configuration once it is committed.
    #[must_use]
    pub fn leave_joint(&self) -> Self {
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
            outgoing: Some(Configuration::initial(&nodes(&[1, 2, 3]), quorum).voters),
            ..Configuration::initial(&nodes(&[1, 4, 5]), quorum)
        }
    }

    #[test]
    fn a_joint_configuration_needs_both_sides() {
        let is_among = |ids: &'static [u64]| move |member: Member| ids.contains(&member.node.0);
        assert!(!joint().has_election_quorum(is_among(&[1, 2, 3])));
        assert!(!joint().has_election_quorum(is_among(&[1, 4, 5])));
        assert!(joint().has_election_quorum(is_among(&[1, 2, 4])));
        assert!(joint().has_leadership_confirmation_quorum(0, is_among(&[2, 3, 4, 5])));
        assert!(!joint().has_leadership_confirmation_quorum(3, is_among(&[2, 3, 4, 5])));
    }

    #[test]
    fn a_commit_needs_a_quorum_on_both_sides() {
        let stored = |member: Member| match member.node.0 {
            1 => 9,
            2 => 8,
            4 => 5,
            _ => 0,
        };
        assert_eq!(joint().committed_index(stored), 5);
        assert_eq!(joint().leave_joint().committed_index(stored), 5);
        assert_eq!(joint().acknowledged_index(3, stored), 0);
    }

    #[test]
    fn voter_on_both_sides_of_a_joint_configuration_counts_once() {
        assert_eq!(joint().members().len(), 5);
        assert!(!joint().has_one_member() && !Configuration::unknown().has_one_member());
        let single = Configuration::initial(&nodes(&[1]), Quorum::SINGLE);
        let joint_single = Configuration {
            outgoing: Some(single.voters.clone()),
            ..single
        };
        assert!(joint_single.has_one_member());
        assert!(joint().is_voter(NodeId(2)) && !joint().is_incoming_voter(NodeId(2)));
        assert_eq!(joint().rank(NodeId(5)), Some(2));
    }

    #[test]
    fn an_unknown_configuration_neither_elects_nor_commits() {
        let unknown = Configuration::unknown();
        assert!(!unknown.has_election_quorum(|_| true));
        assert_eq!(unknown.committed_index(|_| 7), 0);
    }
}
