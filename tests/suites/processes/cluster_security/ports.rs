//! The addresses on which a node listens.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use trilith_tests::ServerOptions;
use trilith_tests::ports::cluster_port;
use trilith_tests::server::binary;
use trilith_tests::skip;

use crate::support::TextExt;

/// A second loopback address, which stands in for an external interface.
const EXTERNAL: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

fn is_open(host: Ipv4Addr, port: u16) -> bool {
    TcpStream::connect(SocketAddr::from((host, port))).is_ok()
}

#[test]
fn http_binds_to_loopback_by_default() {
    let directory = tempfile::tempdir().unwrap();
    let external = || {
        let port = cluster_port().unwrap();
        ServerOptions::default().host(EXTERNAL.into()).port(port)
    };
    let server = external().start(&directory.path().join("one")).unwrap();
    let port = server.http_address().port();
    assert!(is_open(Ipv4Addr::LOCALHOST, port));
    assert!(!is_open(EXTERNAL, port));
    assert!(is_open(EXTERNAL, server.address().port()));
    assert!(!is_open(Ipv4Addr::LOCALHOST, server.address().port()));
    let explicit = external().arguments(["--http-bind", &EXTERNAL.to_string()]);
    let server = explicit.start(&directory.path().join("two")).unwrap();
    let port = server.http_address().port();
    assert!(is_open(EXTERNAL, port));
    assert!(!is_open(Ipv4Addr::LOCALHOST, port));
}

#[test]
fn a_joining_node_without_credentials_does_not_expose_the_cluster_bus() {
    let directory = tempfile::tempdir().unwrap();
    // Use a separate network namespace, so that the node is unreachable even if it does bind.
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--net"])
        .arg(binary().unwrap())
        .args(["serve", "--join", "127.0.0.1:1", "--bind", "0.0.0.0"])
        .args(["--http-port", "0", "--data"])
        .arg(directory.path().join("data"))
        .stdin(Stdio::null())
        .output();
    let Ok(output) = output else {
        return skip("unshare is not installed");
    };
    let stderr = String::from_utf8_lossy(&output.stderr);
    if stderr.contains("unshare") {
        return skip(stderr);
    }
    assert!(!output.status.success());
    stderr.assert_contains(&["cannot expose the cluster bus on 0.0.0.0"]);
    stderr.assert_contains(&["--secret-file", "--bus-tls-cert", "127.0.0.1"]);
}
