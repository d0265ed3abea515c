//! Tests of the addresses that are advertised to a client, depending on how it connected.

use trilith_cluster::ring::meta::Proposal;

use super::*;
use crate::server::cluster::testing::cluster_with;

fn rewriter(local_address: &str, client_host: Option<&str>) -> HostRewriter {
    HostRewriter::new(Some(local_address.parse().unwrap()), client_host)
}

/// Returns node A's view, with the address of `node` in the cluster map set to `address`.
fn with_address(node: NodeId, address: &str) -> View {
    let mut view = contiguous();
    let map = view.map.as_mut().unwrap();
    let mut info = map.members[&node].clone();
    info.address = address.into();
    map.apply(&Proposal::Join { node, info }).unwrap();
    view
}

/// Returns the distinct addresses in the reply to CLUSTER SLOTS.
fn advertised(view: View, rewriter: HostRewriter) -> Vec<String> {
    let reply = cluster_with(&view, &rewriter, "slots");
    let slots = slot_addresses(&reply);
    assert!((0..SLOTS).eq(slots.iter().map(|(slot, _)| *slot)));
    let mut addresses: Vec<String> = slots.into_iter().map(|(_, address)| address).collect();
    addresses.sort();
    addresses.dedup();
    addresses
}

#[test]
fn loopback_addresses_are_rewritten_for_remote_clients() {
    let hosts = |host: &str| [7000, 7001, 7002].map(|port| format!("{host}:{port}"));
    let local = advertised(contiguous(), rewriter("127.0.0.1:7000", None));
    assert_eq!(local, hosts("127.0.0.1"));
    let remote = advertised(contiguous(), rewriter("192.0.2.7:7000", None));
    assert_eq!(remote, hosts("192.0.2.7"));
    let overridden = advertised(contiguous(), rewriter("192.0.2.7:7000", Some("db.example")));
    assert_eq!(overridden, hosts("db.example"));
}

#[test]
fn a_node_without_a_host_advertises_the_one_the_client_used() {
    for address in [":6379", "0.0.0.0:6379", "[::]:6379"] {
        let mut view = with_address(A, address);
        view.routes = vec![A; 256];
        let nodes = cluster_with(&view, &rewriter("[2001:db8::1]:7000", None), "nodes");
        assert_eq!(advertised(view, rewriter("192.0.2.7:7000", None)).len(), 1);
        // IPv6 addresses have no brackets, as in Redis. The port is the node's current one.
        assert!(resp2(&nodes).contains(" 2001:db8::1:7000@17000 myself"));
        assert!(!resp2(&nodes).contains(address));
    }
}

#[test]
fn a_node_advertises_its_new_address_before_the_map_is_updated() {
    let local = || rewriter("127.0.0.1:7000", None);
    let addresses = |ports: [u16; 3]| ports.map(|port| format!("127.0.0.1:{port}"));
    let own = advertised(with_address(A, "127.0.0.1:6999"), local());
    assert_eq!(own, addresses([7000, 7001, 7002]));
    // The addresses of other nodes come from the cluster map.
    let others = advertised(with_address(B, "127.0.0.1:7999"), local());
    assert_eq!(others, addresses([7000, 7002, 7999]));
}

#[test]
fn clients_are_not_redirected_to_a_member_with_an_unknown_address() {
    let view = with_address(B, "0.0.0.0:7001");
    let key = key_led_by(B, &contiguous());
    let remote = rewriter("192.0.2.7:7000", None);
    let nodes = resp2(&cluster_with(&view, &remote, "nodes"));
    assert!(!nodes.contains(B_ID), "{nodes}");
    let addresses = advertised(view.clone(), remote);
    assert_eq!(addresses, ["192.0.2.7:7000", "192.0.2.7:7002"]);
    // Commands for B's keys are forwarded instead of redirected.
    let set = format!("SET {key} 1");
    assert_eq!(redirection(&view, &set, false, &[]), None);
    assert!(redirection(&contiguous(), &set, false, &[]).is_some());
}
