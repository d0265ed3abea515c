//! Checks that a node was a single node before it is recovered from its archive. A member of a larger cluster would
//! silently lack the writes that the other members have acknowledged since.
//!
//! The evidence is the last cluster map and the store's manifest. If neither can be read, a node with `--join` or cluster
//! credentials is assumed to have peers. A node with neither was unreachable from other machines.

use std::fs;

use trilith_cluster::ring::ManifestNodes;
use trilith_cluster::ring::meta::ClusterMap;

use crate::server::config::Config;
use crate::server::data_dir::saved_map;
use crate::server::failure::Failure;

/// The reason to assume that a node has peers.
#[derive(Debug, PartialEq, Eq)]
enum PeerEvidence {
    /// The cluster has this many members, including this node.
    Members(usize),
    /// The node is configured with `--join`.
    JoinFlag,
    /// Membership is unknown, but the node has cluster credentials.
    Credentials,
}

/// Fails if the node has, or may have, peers. The error begins with `problem`, and explains how to replace a member.
pub(super) fn check(config: &Config, problem: &str) -> Result<(), Failure> {
    let map = saved_map::read(&config.data);
    let meta = fs::read(config.data.join("META")).ok();
    let manifest = meta.and_then(|meta| ManifestNodes::decode(&meta).ok());
    let has_join_flag = !config.membership.seeds().is_empty();
    let has_credentials = !config.membership.has_no_credentials();
    let (map, manifest) = (map.as_ref(), manifest.as_ref());
    let Some(evidence) = peer_evidence(map, manifest, has_join_flag, has_credentials) else {
        return Ok(());
    };
    let reason = match evidence {
        PeerEvidence::Members(count) => format!("the node belongs to a cluster of {count} nodes"),
        PeerEvidence::JoinFlag => "the node is configured to join a cluster (--join)".to_owned(),
        PeerEvidence::Credentials => {
            "the node has a --secret-file or bus certificates and may belong to a cluster"
                .to_owned()
        }
    };
    let id = manifest.map_or("ID".to_owned(), |manifest| {
        format!("{:016x}", manifest.node)
    });
    let data = config.data.display();
    Err(Failure::new(
        format!(
            "{problem}; cannot recover from the archive, because {reason} and the other nodes may have newer data"
        ),
        format!(
            "start a new node at this address with an empty --data directory, --join HOST:PORT and --replace yes, or \
             elsewhere and then run `trilith cluster remove {id} --yes`; if no other node is left, run `trilith \
             restore --from {data} --into NEW`"
        ),
    ))
}

fn peer_evidence(
    map: Option<&ClusterMap>,
    manifest: Option<&ManifestNodes>,
    has_join_flag: bool,
    has_credentials: bool,
) -> Option<PeerEvidence> {
    if let Some(map) = map.filter(|map| map.members.len() > 1) {
        return Some(PeerEvidence::Members(map.members.len()));
    }
    if let Some(manifest) = manifest {
        let mut nodes = manifest.members.clone();
        nodes.insert(manifest.node);
        nodes.extend(map.iter().flat_map(|map| map.members.keys().copied()));
        if nodes.len() > 1 {
            return Some(PeerEvidence::Members(nodes.len()));
        }
    }
    if has_join_flag {
        return Some(PeerEvidence::JoinFlag);
    }
    // If members were removed, the cluster map's only remaining member may not be this node.
    let is_conclusive = match (map, manifest) {
        (Some(map), None) => map.removed.is_empty(),
        (Some(_), Some(_)) => true,
        (None, _) => false,
    };
    (!is_conclusive && has_credentials).then_some(PeerEvidence::Credentials)
}

#[cfg(test)]
mod tests {
    use trilith_cluster::ring::meta::Proposal;
    use trilith_cluster::ring::{NodeId, Quorum};

    use super::*;
    use PeerEvidence::{Credentials, JoinFlag, Members};

    fn map(others: &[u64]) -> ClusterMap {
        let quorum = Quorum::new(3, 2, 2).unwrap();
        let mut map = ClusterMap::single_node(NodeId(1), "a:1".into(), "z".into(), quorum);
        for &id in others {
            let join = Proposal::join(NodeId(id), format!("{id}:1"), "z".into());
            map.apply(&join).unwrap();
        }
        map
    }

    fn manifest(node: u64, members: &[u64]) -> ManifestNodes {
        ManifestNodes {
            node: NodeId(node),
            members: members.iter().copied().map(NodeId).collect(),
        }
    }

    #[test]
    fn a_map_or_manifest_with_one_member_means_a_single_node() {
        let single = map(&[]);
        let own = manifest(1, &[1]);
        assert_eq!(peer_evidence(Some(&single), Some(&own), false, true), None);
        assert_eq!(peer_evidence(Some(&single), None, false, true), None);
        let evidence = peer_evidence(Some(&single), Some(&manifest(1, &[])), false, true);
        assert_eq!(evidence, None);
        assert_eq!(peer_evidence(None, Some(&own), false, false), None);
    }

    #[test]
    fn any_record_of_another_node_is_evidence_of_peers() {
        let by_map = peer_evidence(Some(&map(&[2, 3])), None, false, false);
        assert_eq!(by_map, Some(Members(3)));
        let by_manifest = peer_evidence(None, Some(&manifest(1, &[1, 2, 3])), false, false);
        assert_eq!(by_manifest, Some(Members(3)));
        // The map of a cluster that this node was removed from.
        let by_both = peer_evidence(Some(&map(&[])), Some(&manifest(2, &[])), false, false);
        assert_eq!(by_both, Some(Members(2)));
    }

    #[test]
    fn unknown_membership_is_decided_by_join_flag_and_credentials() {
        assert_eq!(peer_evidence(None, None, false, false), None);
        assert_eq!(peer_evidence(None, None, false, true), Some(Credentials));
        assert_eq!(peer_evidence(None, None, true, false), Some(JoinFlag));
        // The manifest alone is not enough: the log may contain newer members.
        let own = manifest(1, &[1]);
        let by_manifest = peer_evidence(None, Some(&own), false, true);
        assert_eq!(by_manifest, Some(Credentials));
        // One of two members was removed, and the cluster map does not show whether that was this node.
        let mut shrunk = map(&[]);
        shrunk.removed.insert(NodeId(2));
        let by_map = peer_evidence(Some(&shrunk), None, false, true);
        assert_eq!(by_map, Some(Credentials));
        assert_eq!(peer_evidence(Some(&shrunk), Some(&own), false, true), None);
    }
}
