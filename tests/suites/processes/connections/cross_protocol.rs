//! Cross-protocol requests: commands within an HTTP request never run, over TCP, a Unix socket or TLS.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use trilith_tests::{Reply, ports};

use super::fixture::{Fixture, wait_for};
use super::tls::{TestCa, tls_stream};
use crate::support::{ClientExt, TextExt, to_str};

/// Builds an HTTP request with commands in its body, as a web page can make a browser send.
fn http_request(method: &str, target: &str) -> String {
    let body = "x\r\nDEL keep\r\nSET intruder yes\r\n";
    format!(
        "{method} {target} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[track_caller]
fn assert_data_unchanged(fixture: &Fixture) {
    let mut client = fixture.connect();
    client.assert_reply("GET keep", "1");
    assert_eq!(client.execute("DBSIZE"), Reply::Integer(1));
}

#[test]
fn an_http_request_closes_the_connection_before_any_command_runs() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    TestCa::new(directory.path(), "ours").sign(directory.path(), "node");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let tls_port = ports::cluster_port().unwrap();
    let options = [
        ["--unixsocket", to_str(&socket)],
        ["--tls-port", &tls_port.to_string()],
        ["--tls-cert-file", &path("node.crt")],
        ["--tls-key-file", &path("node.key")],
        ["--tls-auth-clients", "no"],
    ];
    let fixture = Fixture::new(&options.concat());
    fixture.connect().assert_ok("SET keep 1");
    for (method, target) in [
        ("POST", "/"),
        ("PUT", "/key"),
        ("DEL", "keep"),
        ("GET", "http://127.0.0.1/"),
    ] {
        let request = http_request(method, target);
        let mut raw = fixture.raw();
        raw.send(&request);
        let reply = raw.read_to_end();
        if !reply.is_empty() {
            reply.assert_contains(&["HTTP request"]);
        }
        assert_data_unchanged(&fixture);

        // Fragmented, so that the server reads each fragment separately.
        let mut raw = fixture.raw();
        for fragment in request.as_bytes().chunks(7) {
            // Writes fail once the server has closed the connection.
            if raw.0.write_all(fragment).is_err() {
                break;
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        raw.read_to_end();
        assert_data_unchanged(&fixture);

        let mut unix = UnixStream::connect(&socket).unwrap();
        unix.write_all(request.as_bytes()).unwrap();
        let _result = unix.read_to_end(&mut Vec::new());
        assert_data_unchanged(&fixture);

        let mut tls = tls_stream(tls_port, &path("ours.ca"));
        tls.write_all(request.as_bytes()).unwrap();
        let _result = tls.read_to_end(&mut Vec::new());
        assert_data_unchanged(&fixture);
    }
}

#[test]
fn http_requests_are_logged_with_a_rate_limit() {
    let fixture = Fixture::new(&[]);
    for _ in 0..500 {
        let mut raw = fixture.raw();
        raw.send(http_request("POST", "/"));
        raw.read_to_end();
    }
    let warning = "possible cross-protocol attack";
    wait_for(warning, || fixture.server.output().contains(warning));
    let lines = fixture.server.output().matches("an HTTP request").count();
    assert!((1..20).contains(&lines), "{lines}");
}

#[test]
fn tls_on_a_plaintext_port_is_rejected_immediately() {
    let fixture = Fixture::new(&[]);
    let mut raw = fixture.raw();
    // The start of a TLS ClientHello.
    raw.send(b"\x16\x03\x01\x02\x00\x01");
    assert!(raw.read_to_end().contains("received a TLS handshake"));
}
