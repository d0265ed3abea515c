//! Tests of the HTTP port, acting as Prometheus and as a browser.

use futures_util::{SinkExt, StreamExt};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use super::*;
use crate::server::tests::{TestServer, config, query, send, start_with};
use crate::server::{Config, Server};

/// Starts a server with an HTTP port. It runs until the runtime shuts down.
async fn start(options: &[&str]) -> (TestServer, u16) {
    // Let the OS pick a port, and release it. No other test here takes it in the meantime.
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let http_port = free.local_addr().unwrap().port();
    drop(free);
    let config = Config {
        http_port,
        ..config(options)
    };
    let server = start_with(config).await;
    // PING succeeds once the ACL users are loaded, which the console and `/readyz` also require.
    query(&mut server.connect().await, "PING").await;
    (server, http_port)
}

#[tokio::test]
async fn every_endpoint_responds() {
    let (_server, port) = start(&[]).await;
    for (path, expected) in [
        ("/healthz", "200 OK"),
        ("/readyz", "ready"),
        ("/metrics", "trilith_commands_total "),
        (
            "/metrics",
            "# TYPE trilith_command_duration_seconds histogram",
        ),
        ("/", "text/html"),
        ("/resp", "426"),
        ("/../Cargo.toml", "404"),
    ] {
        let response = get(port, path).await;
        assert!(response.contains(expected), "{path}: {response}");
    }
}

async fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n\r\n");
    send(&mut stream, request.as_bytes()).await;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test]
async fn probes_are_served_while_a_node_waits_to_join() {
    // This server binds its ports, but never starts its cluster bus.
    let unresponsive = Server::bind(config(&[])).await.unwrap();
    let seed = format!("127.0.0.1:{}", unresponsive.port());
    let data = tempfile::tempdir().unwrap();
    let mut config = config(&["--join", &seed, "--founder", "yes"]);
    config.data = data.path().join("data");
    let mut server = Server::bind(config).await.unwrap();
    let http = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = http.local_addr().unwrap().port();
    server.http = Some(Arc::new(http));
    let probes = async { (get(port, "/healthz").await, get(port, "/readyz").await) };
    let (health, ready) = tokio::select! {
        opened = server.open() => panic!("open did not wait for the seed: {:?}", opened.err()),
        responses = tokio::time::timeout(Duration::from_secs(20), probes) => responses.unwrap(),
    };
    assert!(health.starts_with("HTTP/1.1 200"), "{health}");
    assert!(ready.starts_with("HTTP/1.1 503"), "{ready}");
    assert!(ready.ends_with("\r\n\r\njoining\n"), "{ready}");
}

/// Opens the console's WebSocket as a browser does for a page from `site`.
async fn connect_from(port: u16, site: &str) -> Result<WebSocketStream<TcpStream>, Error> {
    let mut request = format!("ws://127.0.0.1:{port}{}", console::PATH).into_client_request()?;
    let origin = HeaderValue::from_str(site).unwrap();
    request.headers_mut().insert(hyper::header::ORIGIN, origin);
    let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let (socket, _) = client_async(request, stream).await?;
    Ok(socket)
}

/// Sends `commands`, and asserts that the replies are `expected`. They may span several WebSocket messages.
async fn assert_replies(socket: &mut WebSocketStream<TcpStream>, commands: &str, expected: &str) {
    let message = Message::Binary(Bytes::copy_from_slice(commands.as_bytes()));
    socket.send(message).await.unwrap();
    let mut received = Vec::new();
    while received.len() < expected.len() {
        received.extend(socket.next().await.unwrap().unwrap().into_data());
    }
    assert_eq!(String::from_utf8_lossy(&received), expected);
}

#[tokio::test]
async fn the_console_is_an_ordinary_client() {
    let (_server, port) = start(&["--requirepass", "pw"]).await;
    let same_origin = format!("http://127.0.0.1:{port}");
    let mut socket = connect_from(port, &same_origin).await.unwrap();
    let no_auth = "-NOAUTH Authentication required.\r\n";
    assert_replies(&mut socket, "GET k\r\n", no_auth).await;
    // A command may be split across messages at any byte.
    assert_replies(&mut socket, "AUTH pw\r\nSET k v\r\nGE", "+OK\r\n+OK\r\n").await;
    assert_replies(&mut socket, "T k\r\n", "$1\r\nv\r\n").await;
    let long = "v".repeat(50_000);
    let commands = format!("SET a {long}\r\n");
    assert_replies(&mut socket, &commands, "+OK\r\n").await;
    let expected = format!("$50000\r\n{long}\r\n").repeat(10);
    assert_replies(&mut socket, &"GET a\r\n".repeat(10), &expected).await;
    assert_replies(&mut socket, "QUIT\r\n", "+OK\r\n").await;
}

#[tokio::test]
async fn a_cross_origin_page_is_rejected() {
    let (_server, port) = start(&[]).await;
    let result = connect_from(port, "https://example.com").await;
    let Err(Error::Http(response)) = result else {
        panic!("the connection was accepted");
    };
    assert_eq!(response.status(), StatusCode::FORBIDDEN);
}
