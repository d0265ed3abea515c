//! Which addresses a client is told, by how it has reached the node.

use trilith::ring::meta::Proposal;

use super::*;
use crate::server::cluster::testing::cluster_as;

fn reached(to: &str, given: Option<&str>) -> Reached {
    Reached::new(Some(to.parse().unwrap()), given)
}

/// The view of A, of which the map has this address.
fn with_address(node: NodeId, address: &str) -> View {
    let mut view = in_blocks();
    let info = &view.map.as_ref().unwrap().members[&node];
    let mut info = info.clone();
    info.address = address.into();
    let map = view.map.as_mut().unwrap();
    map.apply(&Proposal::Join { node, info }).unwrap();
    view
}

/// The addresses in SLOTS.
fn told(view: View, reached: Reached) -> Vec<String> {
    let reply = cluster_as(&view, &reached, "slots");
    let slots = covered(&reply);
    assert!((0..SLOTS).eq(slots.iter().map(|(slot, _)| *slot)));
    let mut told: Vec<String> = slots.into_iter().map(|(_, address)| address).collect();
    told.sort();
    told.dedup();
    told
}

#[test]
fn a_client_from_elsewhere_is_told_where_it_has_reached_nodes_of_this_machine() {
    let hosts = |host: &str| [7000, 7001, 7002].map(|port| format!("{host}:{port}"));
    let here = told(in_blocks(), reached("127.0.0.1:7000", None));
    assert_eq!(here, hosts("127.0.0.1"));
    let there = told(in_blocks(), reached("192.0.2.7:7000", None));
    assert_eq!(there, hosts("192.0.2.7"));
    let given = told(in_blocks(), reached("192.0.2.7:7000", Some("db.example")));
    assert_eq!(given, hosts("db.example"));
}

#[test]
fn a_node_that_does_not_know_its_address_tells_the_one_that_the_client_has_used() {
    for address in [":6379", "0.0.0.0:6379", "[::]:6379"] {
        let mut view = with_address(A, address);
        view.routes = vec![A; 256];
        let nodes = cluster_as(&view, &reached("[2001:db8::1]:7000", None), "nodes");
        assert_eq!(told(view, reached("192.0.2.7:7000", None)).len(), 1);
        // As Redis has it, without brackets. The port is the one that this node has now.
        assert!(resp2(&nodes).contains(" 2001:db8::1:7000@17000 myself"));
        assert!(!resp2(&nodes).contains(address));
    }
}

#[test]
fn a_node_that_was_started_at_another_address_tells_it_before_the_map_does() {
    let local = || reached("127.0.0.1:7000", None);
    let own = told(with_address(A, "127.0.0.1:6999"), local());
    assert_eq!(
        own,
        [7000, 7001, 7002].map(|port| format!("127.0.0.1:{port}"))
    );
    // Of others it knows what the map has.
    let others = told(with_address(B, "127.0.0.1:7999"), local());
    assert_eq!(
        others,
        [7000, 7002, 7999].map(|port| format!("127.0.0.1:{port}"))
    );
}

#[test]
fn no_client_is_sent_to_a_member_whose_address_is_not_known() {
    let view = with_address(B, "0.0.0.0:7001");
    let key = key_of(B, &in_blocks());
    let from_elsewhere = reached("192.0.2.7:7000", None);
    let nodes = resp2(&cluster_as(&view, &from_elsewhere, "nodes"));
    assert!(!nodes.contains(B_ID), "{nodes}");
    assert_eq!(
        told(view.clone(), from_elsewhere),
        ["192.0.2.7:7000", "192.0.2.7:7002"]
    );
    // Its keys are served here, for which this node asks it.
    let set = format!("SET {key} 1");
    assert_eq!(redirection(&view, &set, false, &[]), None);
    assert!(redirection(&in_blocks(), &set, false, &[]).is_some());
}
