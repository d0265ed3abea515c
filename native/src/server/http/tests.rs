//! The HTTP port, spoken to as Prometheus and browsers do.

use futures_util::{SinkExt, StreamExt};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use super::*;
use crate::server::tests::{Running, ask, config, send, start_with};
use crate::server::{Config, Server};

/// A server with an HTTP port, until the runtime ends.
async fn start(options: &[&str]) -> (Running, u16) {
    // The port is chosen by the system and free again at once: no other test here takes it
    // meanwhile.
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let http_port = free.local_addr().unwrap().port();
    drop(free);
    let config = Config {
        http_port,
        ..config(options)
    };
    let server = start_with(config).await;
    // Clients are served once the users are known, which the console and readiness wait for too.
    ask(&mut server.connect().await, "PING").await;
    (server, http_port)
}

#[tokio::test]
async fn the_pages_answer() {
    let (_server, port) = start(&[]).await;
    for (path, wanted) in [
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
        let page = get(port, path).await;
        assert!(page.contains(wanted), "{path}: {page}");
    }
}

async fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n\r\n");
    send(&mut stream, request.as_bytes()).await;
    let mut page = String::new();
    stream.read_to_string(&mut page).await.unwrap();
    page
}

#[tokio::test]
async fn probes_are_answered_while_a_node_waits_to_join() {
    // It holds its ports, but never opens its bus.
    let silent = Server::bind(config(&[])).await.unwrap();
    let contact = format!("127.0.0.1:{}", silent.port());
    let data = tempfile::tempdir().unwrap();
    let mut config = config(&["--join", &contact, "--founder", "yes"]);
    config.data = data.path().join("data");
    let mut server = Server::bind(config).await.unwrap();
    let http = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = http.local_addr().unwrap().port();
    server.http = Some(Arc::new(http));
    let probes = async { (get(port, "/healthz").await, get(port, "/readyz").await) };
    let (health, ready) = tokio::select! {
        opened = server.open() => panic!("it did not wait: {:?}", opened.err()),
        pages = tokio::time::timeout(Duration::from_secs(20), probes) => pages.unwrap(),
    };
    assert!(health.starts_with("HTTP/1.1 200"), "{health}");
    assert!(ready.starts_with("HTTP/1.1 503"), "{ready}");
    assert!(ready.ends_with("\r\n\r\njoining\n"), "{ready}");
}

/// As a browser connects for a page of `site`.
async fn visit(port: u16, site: &str) -> Result<WebSocketStream<TcpStream>, Error> {
    let mut request = format!("ws://127.0.0.1:{port}{}", console::PATH).into_client_request()?;
    let origin = HeaderValue::from_str(site).unwrap();
    request.headers_mut().insert(hyper::header::ORIGIN, origin);
    let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    client_async(request, stream)
        .await
        .map(|(socket, _)| socket)
}

/// Sends commands and reads as much as is wanted; replies may come in several messages.
async fn expect(socket: &mut WebSocketStream<TcpStream>, commands: &str, wanted: &str) {
    let message = Message::Binary(Bytes::copy_from_slice(commands.as_bytes()));
    socket.send(message).await.unwrap();
    let mut said = Vec::new();
    while said.len() < wanted.len() {
        said.extend(socket.next().await.unwrap().unwrap().into_data());
    }
    assert_eq!(String::from_utf8_lossy(&said), wanted);
}

#[tokio::test]
async fn the_console_is_a_client_like_others() {
    let (_server, port) = start(&["--requirepass", "pw"]).await;
    let own = format!("http://127.0.0.1:{port}");
    let mut socket = visit(port, &own).await.unwrap();
    expect(
        &mut socket,
        "GET k\r\n",
        "-NOAUTH Authentication required.\r\n",
    )
    .await;
    // A command may be cut anywhere.
    expect(&mut socket, "AUTH pw\r\nSET k v\r\nGE", "+OK\r\n+OK\r\n").await;
    expect(&mut socket, "T k\r\n", "$1\r\nv\r\n").await;
    let long = "v".repeat(50_000);
    let commands = format!("SET a {long}\r\n");
    expect(&mut socket, &commands, "+OK\r\n").await;
    let wanted = format!("$50000\r\n{long}\r\n").repeat(10);
    expect(&mut socket, &"GET a\r\n".repeat(10), &wanted).await;
    expect(&mut socket, "QUIT\r\n", "+OK\r\n").await;
}

#[tokio::test]
async fn a_page_of_another_site_is_refused() {
    let (_server, port) = start(&[]).await;
    let refused = visit(port, "https://example.com").await;
    let Err(Error::Http(response)) = refused else {
        panic!("it was let in");
    };
    assert_eq!(response.status(), StatusCode::FORBIDDEN);
}
