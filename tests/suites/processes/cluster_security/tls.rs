//! A cluster bus with mutual TLS.

use super::certificates::{TestCa, connect};
use super::fixture::Fixture;
use super::mock_peer::{self, NO_TLS, VERSION, WRONG_PROOF, handshake};
use super::secret::{SECRET, secret_args};
use crate::support::{TextExt, read_until_closed};

fn tls_cluster(authority: &TestCa) -> Fixture {
    Fixture::start(|directory| authority.node_args(directory, "node"))
}

#[test]
fn a_peer_without_a_valid_cluster_certificate_is_rejected() {
    let [cluster_ca, other_ca] = ["cluster", "other"].map(TestCa::new);
    let fixture = tls_cluster(&cluster_ca);
    for (node, identity, reason) in [
        (0, None, "the peer presented none"),
        (1, Some(other_ca.sign(2900)), "signed by an unknown CA"),
        (2, Some(cluster_ca.sign(2000)), "expired"),
    ] {
        // The client sees the rejection only when it reads the first response.
        let response = connect(fixture.bus_address(node), identity)
            .and_then(|mut stream| handshake(&mut stream, None));
        assert!(response.is_err(), "{reason}: {response:?}");
        fixture.await_rejection(node, &["certificate", reason, "--bus-tls-ca"]);
    }
    // Without TLS, with and without a secret.
    for secret in [None, Some(SECRET)] {
        let mut stream = mock_peer::connect(fixture.bus_address(0));
        assert_eq!(handshake(&mut stream, secret).unwrap(), NO_TLS);
    }
    fixture.await_rejection(0, &["uses TLS, but the peer does not"]);
    // Control case: a valid certificate is accepted.
    let mut stream = cluster_ca.connect(fixture.bus_address(0)).unwrap();
    assert_eq!(handshake(&mut stream, None).unwrap(), 0);
    fixture.assert_healthy();
}

#[test]
fn a_node_without_a_cluster_certificate_fails_to_join_and_reports_why() {
    let [cluster_ca, other_ca] = ["cluster", "other"].map(TestCa::new);
    let mut fixture = tls_cluster(&cluster_ca);
    let directory = fixture.file("");
    let output = fixture.join_error("without", &[]);
    output.assert_contains(&["only one of the two nodes uses TLS", "--bus-tls-cert"]);
    let output = fixture.join_error("other", &other_ca.node_args(&directory, "other"));
    output.assert_contains(&["signed by an unknown CA", "--bus-tls-ca"]);
    // The node trusts the cluster's CA, but the cluster does not trust the node's.
    let untrusted_args = other_ca.node_args(&directory, "half");
    std::fs::write(fixture.file("half.ca"), cluster_ca.pem()).unwrap();
    let output = fixture.join_error("half", &untrusted_args);
    output.assert_contains(&["rejected by peer", "certificate", "--bus-tls-ca"]);
    output.assert_lacks(&["PRIVATE KEY"]);
    fixture.assert_healthy();
    fixture.add_node();
    fixture.assert_healthy();
}

#[test]
fn both_secret_and_certificate_are_required_if_both_are_configured() {
    let cluster_ca = TestCa::new("cluster");
    let mut fixture = Fixture::start(|directory| {
        let mut args = cluster_ca.node_args(directory, "node");
        args.extend(secret_args(directory, SECRET));
        args
    });
    let mut stream = cluster_ca.connect(fixture.bus_address(0)).unwrap();
    let wrong_secret = SECRET.to_uppercase();
    let status = handshake(&mut stream, Some(&wrong_secret)).unwrap();
    assert_eq!(status, WRONG_PROOF);
    fixture.await_log(0, &["rejected", "secrets do not match"]);
    let mut stream = mock_peer::connect(fixture.bus_address(0));
    assert_eq!(handshake(&mut stream, Some(SECRET)).unwrap(), NO_TLS);
    let mut stream = cluster_ca.connect(fixture.bus_address(0)).unwrap();
    assert_eq!(handshake(&mut stream, Some(SECRET)).unwrap(), 0);
    let directory = fixture.file("");
    let output = fixture.join_error("half", &cluster_ca.node_args(&directory, "half"));
    output.assert_contains(&["missing cluster secret"]);
    fixture.add_node();
    fixture.assert_healthy();
}

#[test]
fn the_protocol_version_is_checked_inside_tls() {
    use std::io::Write;
    let cluster_ca = TestCa::new("cluster");
    let fixture = tls_cluster(&cluster_ca);
    let mut stream = cluster_ca.connect(fixture.bus_address(0)).unwrap();
    let old = mock_peer::hello(VERSION - 1, false);
    stream.write_all(&old).unwrap();
    let response = read_until_closed(&mut stream);
    let expected = mock_peer::header(VERSION, mock_peer::VERSION_MISMATCH);
    assert_eq!(response, expected);
    let mismatch = format!("uses version {}, this node version {VERSION}", VERSION - 1);
    fixture.await_log(0, &["rejected", &mismatch]);
    fixture.assert_healthy();
}
