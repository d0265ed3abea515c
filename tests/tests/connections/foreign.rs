//! Clients that speak something else: what a browser sends for a page is never run, whichever way it comes in.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use trilith_tests::{Reply, ports};

use super::private::{Authority, tls_stream};
use super::trial::{Trial, ask, await_that, say};

/// A request whose body is commands, as a page can have it sent.
fn posted(method: &str, target: &str) -> String {
    let body = "x\r\nDEL keep\r\nSET intruder yes\r\n";
    format!(
        "{method} {target} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[track_caller]
fn is_untouched(trial: &Trial) {
    let mut client = trial.connect();
    assert_eq!(say(&mut client, "GET keep"), "1");
    assert_eq!(ask(&mut client, "DBSIZE"), Reply::Integer(1));
}

#[test]
fn an_http_request_ends_its_connection_before_anything_of_it_is_run() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    Authority::new(directory.path(), "ours").sign(directory.path(), "node");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let tls_port = ports::cluster_port().unwrap();
    let trial = Trial::new(&[
        "--unixsocket",
        &socket.display().to_string(),
        "--tls-port",
        &tls_port.to_string(),
        "--tls-cert-file",
        &path("node.crt"),
        "--tls-key-file",
        &path("node.key"),
        "--tls-auth-clients",
        "no",
    ]);
    assert_eq!(say(&mut trial.connect(), "SET keep 1"), "OK");
    for (method, target) in [
        ("POST", "/"),
        ("PUT", "/key"),
        ("DEL", "keep"),
        ("GET", "http://127.0.0.1/"),
    ] {
        let request = posted(method, target);
        let mut raw = trial.raw();
        raw.send(&request);
        let told = raw.rest();
        assert!(told.is_empty() || told.contains("HTTP request"), "{told}");
        is_untouched(&trial);

        // In pieces, which the server sees one by one.
        let mut raw = trial.raw();
        for piece in request.as_bytes().chunks(7) {
            // The rest finds the connection closed.
            if raw.0.write_all(piece).and_then(|()| raw.0.flush()).is_err() {
                break;
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        raw.rest();
        is_untouched(&trial);

        let mut local = UnixStream::connect(&socket).unwrap();
        local.write_all(request.as_bytes()).unwrap();
        let _ended = local.read_to_end(&mut Vec::new());
        is_untouched(&trial);

        let mut private = tls_stream(tls_port, &path("ours.ca"));
        private.write_all(request.as_bytes()).unwrap();
        let _ended = private.read_to_end(&mut Vec::new());
        is_untouched(&trial);
    }
}

#[test]
fn the_log_says_why_and_a_flood_does_not_fill_it() {
    let trial = Trial::new(&[]);
    for _ in 0..500 {
        let mut raw = trial.raw();
        raw.send(posted("POST", "/"));
        raw.rest();
    }
    await_that("a line in the log", || {
        trial
            .server
            .output()
            .contains("possible cross-protocol attack")
    });
    let lines = trial.server.output().matches("an HTTP request").count();
    assert!((1..20).contains(&lines), "{lines}");
}

#[test]
fn tls_on_a_port_without_it_is_refused_at_once() {
    let trial = Trial::new(&[]);
    let mut raw = trial.raw();
    // A client's hello, whose end is yet to come.
    raw.send(b"\x16\x03\x01\x02\x00\x01");
    assert!(raw.rest().contains("received a TLS handshake"));
}
