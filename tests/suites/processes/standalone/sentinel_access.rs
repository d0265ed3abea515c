//! Access control on the Sentinel port, and its isolation from the client port.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use trilith_tests::ports::cluster_port;
use trilith_tests::{Reply, Server};

use super::sentinel::{connect, has_error, with_sentinel};
use super::tool_in;
use crate::connections::tls::{TestCa, tls_stream};
use crate::support::{ClientExt, CommandExt, KillOnDrop, TextExt, to_str, wait_until};

const DISCOVER: &str = "SENTINEL get-master-addr-by-name jobs";

fn start(directory: &tempfile::TempDir) -> (Server, u16) {
    let port = cluster_port().unwrap();
    let options = with_sentinel(port).arguments(["--sentinel-name", "jobs"]);
    let server = options.start(&directory.path().join("data"));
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
        let reply = sentinel.execute(line);
        assert!(
            has_error(&reply, "ERR unknown command"),
            "{line}: {reply:?}"
        );
    }
    for line in [
        "SENTINEL",
        "SENTINEL MASTER",
        "ROLE a",
        "SUBSCRIBE",
        "CLIENT",
    ] {
        let reply = sentinel.execute(line);
        assert!(has_error(&reply, "ERR wrong number"), "{line}: {reply:?}");
    }
    let reply = client.execute(DISCOVER);
    assert!(has_error(&reply, "ERR unknown command"), "{reply:?}");
    let failover = sentinel.execute("SENTINEL FAILOVER jobs");
    assert!(has_error(&failover, "NOGOODSLAVE"), "{failover:?}");

    sentinel.execute("PSUBSCRIBE *");
    let published = client.execute("PUBLISH +switch-master text");
    assert_eq!(published, Reply::Integer(0));
    let pong = Reply::Array(vec![Reply::bulk("pong"), Reply::bulk("")]);
    assert_eq!(sentinel.execute("PING"), pong);

    client.assert_ok("CLIENT PAUSE 600000");
    assert!(matches!(connect(port).execute(DISCOVER), Reply::Array(_)));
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
        admin.assert_ok(line);
    }
    let mut client = connect(port);
    for line in [DISCOVER, "INFO", "ROLE", "SUBSCRIBE +switch-master"] {
        assert!(has_error(&client.execute(line), "NOAUTH"), "{line}");
    }
    assert!(has_error(&client.execute("AUTH wrong"), "WRONGPASS"));
    client.assert_ok("AUTH other secret");
    assert!(has_error(&client.execute(DISCOVER), "NOPERM"));
    client.assert_ok("AUTH app secret");
    assert!(matches!(client.execute(DISCOVER), Reply::Array(_)));
    let failover = client.execute("SENTINEL FAILOVER jobs");
    assert!(has_error(&failover, "NOPERM"), "{failover:?}");

    client.execute("SUBSCRIBE +switch-master");
    admin.assert_ok("ACL SETUSER app resetchannels");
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
    let mut command = tool_in(directory.path(), &line);
    let _node = KillOnDrop(command.stdout(Stdio::null()).spawn().unwrap());
    let is_open = || TcpStream::connect(("127.0.0.1", sentinel)).is_ok();
    wait_until("the port", Duration::from_secs(30), is_open);
    let mut stream = tls_stream(sentinel, to_str(&directory.path().join("ours.ca")));
    write!(stream, "{DISCOVER}\r\n").unwrap();
    let expected = format!("*2\r\n$9\r\n127.0.0.1\r\n$5\r\n{port}\r\n");
    let mut reply = vec![0; expected.len()];
    stream.read_exact(&mut reply).unwrap();
    assert_eq!(reply, expected.as_bytes());
    assert!(connect(sentinel).call(&["PING"]).is_err());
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
        let output = tool_in(directory.path(), &format!("{serve} {options}")).run();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).assert_contains(&[reason]);
    }
    // The suggested fix works: the failed start has not persisted a mode in the store.
    start(&directory);
}
