//! Access control on the Sentinel port, and its isolation from the client port.

use std::io::{Read, Write};
use std::process::Stdio;
use std::time::Duration;

use trilith_tests::ports::cluster_port;
use trilith_tests::{Reply, Server};

use super::sentinel::{connect, is_error, with_sentinel};
use super::{call, tool};
use crate::connections::tls::{TestCa, tls_stream};

const DISCOVER: &str = "SENTINEL get-master-addr-by-name jobs";

fn start(directory: &tempfile::TempDir) -> (Server, u16) {
    let port = cluster_port().unwrap();
    let options = with_sentinel(port).arguments(["--sentinel-name", "jobs"]);
    let server = options.in_cluster().start(&directory.path().join("data"));
    (server.unwrap(), port)
}

#[test]
fn the_two_ports_share_neither_commands_nor_channels() {
    let directory = tempfile::tempdir().unwrap();
    let (server, port) = start(&directory);
    let (mut sentinel, mut client) = (connect(port), server.connect().unwrap());
    for line in [
        "SET key value",
        "MULTI",
        "EVAL return 0",
        "PUBLISH +switch-master text",
        "CONFIG GET *",
        "CLIENT PAUSE 1000",
        "SHUTDOWN",
    ] {
        let reply = call(&mut sentinel, line);
        assert!(is_error(&reply, "ERR unknown command"), "{line}: {reply:?}");
    }
    for line in [
        "SENTINEL",
        "SENTINEL MASTER",
        "ROLE a",
        "SUBSCRIBE",
        "CLIENT",
    ] {
        let reply = call(&mut sentinel, line);
        assert!(is_error(&reply, "ERR wrong number"), "{line}: {reply:?}");
    }
    assert!(is_error(
        &call(&mut client, DISCOVER),
        "ERR unknown command"
    ));
    let failover = call(&mut sentinel, "SENTINEL FAILOVER jobs");
    assert!(is_error(&failover, "NOGOODSLAVE"), "{failover:?}");

    call(&mut sentinel, "PSUBSCRIBE *");
    let published = call(&mut client, "PUBLISH +switch-master text");
    assert_eq!(published, Reply::Integer(0));
    let pong = Reply::Array(vec![Reply::bulk("pong"), Reply::bulk("")]);
    assert_eq!(call(&mut sentinel, "PING"), pong);

    assert_eq!(call(&mut client, "CLIENT PAUSE 600000"), Reply::ok());
    assert!(matches!(
        call(&mut connect(port), DISCOVER),
        Reply::Array(_)
    ));
}

#[test]
fn the_sentinel_port_enforces_the_clusters_acls() {
    let directory = tempfile::tempdir().unwrap();
    let (server, port) = start(&directory);
    let mut admin = server.connect().unwrap();
    for line in [
        "ACL SETUSER app on >secret &* +@all -@admin",
        "ACL SETUSER other on >secret +@all -sentinel",
        "CONFIG SET requirepass secret",
    ] {
        assert_eq!(call(&mut admin, line), Reply::ok());
    }
    let mut client = connect(port);
    for line in [DISCOVER, "INFO", "ROLE", "SUBSCRIBE +switch-master"] {
        assert!(is_error(&call(&mut client, line), "NOAUTH"), "{line}");
    }
    assert!(is_error(&call(&mut client, "AUTH wrong"), "WRONGPASS"));
    assert_eq!(call(&mut client, "AUTH other secret"), Reply::ok());
    assert!(is_error(&call(&mut client, DISCOVER), "NOPERM"));
    assert_eq!(call(&mut client, "AUTH app secret"), Reply::ok());
    assert!(matches!(call(&mut client, DISCOVER), Reply::Array(_)));
    let failover = call(&mut client, "SENTINEL FAILOVER jobs");
    assert!(is_error(&failover, "NOPERM"), "{failover:?}");

    call(&mut client, "SUBSCRIBE +switch-master");
    assert_eq!(
        call(&mut admin, "ACL SETUSER app resetchannels"),
        Reply::ok()
    );
    assert!(client.call(&["PING"]).is_err());
}

#[test]
fn the_sentinel_port_requires_tls_if_the_client_port_does() {
    let directory = tempfile::tempdir().unwrap();
    TestCa::new(directory.path(), "ours").sign(directory.path(), "node");
    let [port, sentinel] = [(); 2].map(|()| cluster_port().unwrap());
    let line = format!(
        "serve --mode standalone --http-port 0 --port {port} --tls-port {port} --sentinel-port {sentinel} \
         --sentinel-name jobs --tls-cert-file node.crt --tls-key-file node.key --tls-auth-clients no"
    );
    let mut command = tool(directory.path(), &line);
    let mut node = command.stdout(Stdio::null()).spawn().unwrap();
    let outcome = std::panic::catch_unwind(|| {
        let try_connect = || std::net::TcpStream::connect(("127.0.0.1", sentinel)).ok();
        trilith_tests::cluster::poll_for("the port", Duration::from_secs(30), try_connect).unwrap();
        let authority = directory.path().join("ours.ca");
        let mut stream = tls_stream(sentinel, authority.to_str().unwrap());
        write!(stream, "{DISCOVER}\r\n").unwrap();
        let expected = format!("*2\r\n$9\r\n127.0.0.1\r\n$5\r\n{port}\r\n");
        let mut reply = vec![0; expected.len()];
        stream.read_exact(&mut reply).unwrap();
        assert_eq!(reply, expected.as_bytes());
        assert!(connect(sentinel).call(&["PING"]).is_err());
    });
    node.kill().unwrap();
    node.wait().unwrap();
    outcome.unwrap();
}

#[test]
fn a_node_does_not_start_if_sentinel_would_mislead_its_clients() {
    let directory = tempfile::tempdir().unwrap();
    let [port, tls, sentinel] = [(); 3].map(|()| cluster_port().unwrap());
    let serve = format!("serve --data data --http-port 0 --port {port} --sentinel-port {sentinel}");
    for (options, reason) in [
        ("--n 3".to_owned(), "in cluster mode"),
        (format!("--mode standalone --tls-port {tls}"), "plaintext"),
    ] {
        let output = tool(directory.path(), &format!("{serve} {options}")).output();
        let output = output.unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && stderr.contains(reason),
            "{stderr}"
        );
    }
    // The suggested fix works: the failed start has not persisted a mode in the store.
    start(&directory);
}
