//! Computes the next membership change that moves a range towards its target placement.
//!
//! The change is a pure function of the configuration and the target. Each leader recomputes it repeatedly, so the range
//! converges on the placement table regardless of crashes.

use crate::ring::effect::ConfigChange;
use crate::ring::ids::NodeId;
use crate::ring::membership::Configuration;
use crate::ring::quorum::Quorum;

/// Returns the next membership change, or `None` if none is needed or possible yet.
///
/// A cluster of fewer than N nodes has one voter, and its other nodes are learners. Once there are N nodes, the learners
/// all become voters at once.
///
/// ```
/// use trilith_cluster::ring::effect::ConfigChange;
/// use trilith_cluster::ring::membership::Configuration;
/// use trilith_cluster::ring::meta::mover::next_change;
/// use trilith_cluster::ring::{NodeId, Quorum};
/// let single = Configuration::initial(&[NodeId(1)], Quorum::SINGLE);
/// let add = next_change(&single, &[NodeId(1), NodeId(2)], Quorum::new(3, 2, 2)?, |_| false);
/// assert_eq!(add, Some(ConfigChange::Learners { add: vec![NodeId(2)], remove: vec![] }));
/// # Ok::<(), trilith_store::Error>(())
/// ```
pub fn next_change(
    configuration: &Configuration,
    target: &[NodeId],
    quorum: Quorum,
    has_caught_up: impl Fn(NodeId) -> bool,
) -> Option<ConfigChange> {
    if configuration.is_joint() || target.is_empty() {
        return None;
    }
    let is_missing = |node: &NodeId| configuration.member(*node).is_none();
    let missing: Vec<NodeId> = target.iter().copied().filter(is_missing).collect();
    if !missing.is_empty() {
        return Some(ConfigChange::Learners {
            add: missing,
            remove: Vec::new(),
        });
    }
    let (voters, quorum) = target_voters(configuration, target, quorum);
    let current = configuration.voters.members.iter();
    let is_current = current.map(|member| &member.node).eq(voters);
    if !is_current || configuration.voters.quorum != quorum {
        let is_ready = |&node: &NodeId| configuration.is_voter(node) || has_caught_up(node);
        let ready = voters.iter().all(is_ready);
        let nodes = voters.to_vec();
        return ready.then_some(ConfigChange::Voters { nodes, quorum });
    }
    let learners = configuration.learners.iter().map(|learner| learner.node);
    let remove: Vec<NodeId> = learners.filter(|node| !target.contains(node)).collect();
    (!remove.is_empty()).then_some(ConfigChange::Learners {
        add: Vec::new(),
        remove,
    })
}

/// Returns the nodes that should vote, and their quorums.
fn target_voters<'a>(
    configuration: &Configuration,
    target: &'a [NodeId],
    quorum: Quorum,
) -> (&'a [NodeId], Quorum) {
    let n = usize::from(quorum.replica_count());
    if target.len() >= n {
        return (&target[..n], quorum);
    }
    // Keep the current voter rather than wait for another node to catch up.
    let is_voter = |node: &&NodeId| configuration.is_voter(**node);
    let sole_voter = target.iter().find(is_voter).or(target.first());
    (sole_voter.map_or(&[], std::slice::from_ref), Quorum::SINGLE)
}

/// Whether a range's configuration matches its target placement.
pub fn is_at_target(configuration: &Configuration, target: &[NodeId], quorum: Quorum) -> bool {
    !configuration.is_joint() && next_change(configuration, target, quorum, |_| true).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::ids::LogId;
    use crate::ring::membership::{Member, Voters};

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn balanced() -> Quorum {
        Quorum::new(3, 2, 2).unwrap()
    }

    /// Applies a committed change to a configuration, as a leader would.
    fn apply_change(configuration: &mut Configuration, change: ConfigChange) {
        let member = |&node: &NodeId| Member {
            node,
            incarnation: LogId::default(),
        };
        let learners = &mut configuration.learners;
        match change {
            ConfigChange::Learners { add, remove } => {
                learners.extend(add.iter().map(member));
                learners.retain(|learner| !remove.contains(&learner.node));
            }
            ConfigChange::Voters { nodes, quorum } => {
                learners.retain(|learner| !nodes.contains(&learner.node));
                configuration.voters = Voters {
                    members: nodes.iter().map(member).collect(),
                    quorum,
                };
            }
            ConfigChange::Semantics(_) => {}
        }
    }

    fn converge(from: &[u64], quorum: Quorum, to: &[u64]) -> (Configuration, usize) {
        let mut configuration = Configuration::initial(&nodes(from), quorum);
        let mut change_count = 0;
        while let Some(change) = next_change(&configuration, &nodes(to), balanced(), |_| true) {
            apply_change(&mut configuration, change);
            change_count += 1;
            assert!(change_count < 10, "{configuration:?}");
        }
        (configuration, change_count)
    }

    #[test]
    fn new_replica_is_added_before_the_old_one_is_removed() {
        let (configuration, change_count) = converge(&[1, 2, 3], balanced(), &[1, 2, 4]);
        let expected = Configuration::initial(&nodes(&[1, 2, 4]), balanced());
        assert_eq!(configuration, expected);
        assert_eq!(change_count, 2);
    }

    #[test]
    fn two_nodes_have_one_voter_and_three_have_three() {
        let (two, _) = converge(&[1], Quorum::SINGLE, &[2, 1]);
        assert_eq!(two.voters.members.len(), 1);
        assert!(two.is_voter(NodeId(1)));
        let (three, _) = converge(&[1], Quorum::SINGLE, &[2, 1, 3]);
        assert_eq!(three.voters.quorum, balanced());
        assert_eq!(three.rank(NodeId(2)), Some(0));
    }

    #[test]
    fn a_replica_does_not_vote_before_it_has_caught_up() {
        let mut configuration = Configuration::initial(&nodes(&[1, 2, 3]), balanced());
        let target = nodes(&[1, 2, 4]);
        let add_learner = next_change(&configuration, &target, balanced(), |_| false);
        apply_change(&mut configuration, add_learner.unwrap());
        let next = next_change(&configuration, &target, balanced(), |_| false);
        assert_eq!(next, None);
    }
}
