//! The console's way to its node: a WebSocket that carries what other clients send over TCP.
//!
//! A page that connects is a client like them, under the same limits, and has to show the same password. But a browser
//! connects on behalf of any page that it shows, and is on the node's own machine where protected mode lets every
//! client in. So the page has to be one that this node has served.
//!
//! It can ask for another node of the cluster, to show them all: what it sends is passed on as it is, so that each node
//! answers for itself, and only clients that it lets in.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{
    CONNECTION, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN, SEC_WEBSOCKET_ACCEPT,
    SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use hyper::http::uri::Authority;
use hyper::{Request, Response, StatusCode};
use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use trilith::ring::NodeId;
use trilith_frontend::Connection;
use trilith_session::clients::{ClientEntry, Origin};

use super::text;
use crate::server::Member;
use crate::server::listen::{self, Arrival};
use crate::server::shared::Shared;
use crate::stream::Stream;
use crate::task::boxed;

/// Where it is; behind it may stand the id of another node.
pub const PATH: &str = "/resp";

/// How long another node may take to be reached.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a path is the console's.
pub fn is_at(path: &str) -> bool {
    let rest = path.strip_prefix(PATH);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// What a page asks for that is let in.
struct Handshake {
    /// The key that the answer is derived from, by which the browser knows that the server speaks its protocol.
    key: HeaderValue,
    /// Where the other node is that the page wants to speak to, if it is not this one.
    other: Option<String>,
}

/// Takes a page in as a client, or says why not.
pub fn open(
    request: Request<Incoming>,
    origin: &Origin,
    member: &Member,
    shared: &Arc<Shared>,
) -> Response<Full<Bytes>> {
    let Handshake { key, other } = match admit(&request, member, shared) {
        Ok(handshake) => handshake,
        Err((status, why)) => {
            tracing::debug!(from = %origin, why, "rejected console connection");
            return text(status, format!("{why}\n"));
        }
    };
    let arrival = Arrival::Page(hyper::upgrade::on(request));
    let (member, for_client) = (member.clone(), Arc::clone(shared));
    let serve = |stream, entry: Arc<ClientEntry>| async move {
        match other {
            Some(address) => pass_on(stream, &entry, &address, &for_client).await,
            None => {
                let connection = Connection::new(stream, entry, member, for_client);
                connection.run().await
            }
        }
    };
    let received = listen::receive(arrival, origin.clone(), Arc::clone(shared), serve);
    // The browser becomes a WebSocket's other end by this answer.
    tokio::spawn(boxed(received));

    let mut response = Response::new(Full::default());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(SEC_WEBSOCKET_ACCEPT, key);
    response
}

fn admit(
    request: &Request<Incoming>,
    member: &Member,
    shared: &Shared,
) -> Result<Handshake, (StatusCode, &'static str)> {
    if shared.extension.config.tls.tls_port == Some(shared.extension.config.port) {
        return Err((
            StatusCode::FORBIDDEN,
            "the console is unavailable because this node accepts only TLS clients; use `trilith cluster` or \
             `redis-cli --tls`",
        ));
    }
    if !shared.hub.access.is_loaded() {
        return Err((
            StatusCode::SERVICE_UNAVAILABLE,
            "this node is starting and has not loaded the ACL users yet; try again shortly",
        ));
    }
    let headers = request.headers();
    check_page(headers, shared.hub.access.is_open()).map_err(|why| (StatusCode::FORBIDDEN, why))?;
    let rest = request.uri().path().strip_prefix(PATH);
    let other = match rest.and_then(|rest| rest.strip_prefix('/')) {
        Some(id) => Some(address_of(id, member).ok_or((
            StatusCode::NOT_FOUND,
            "unknown node ID; RING STATUS lists the nodes of this cluster",
        ))?),
        None => None,
    };
    let key = key(headers).ok_or((
        StatusCode::UPGRADE_REQUIRED,
        "this is the console's WebSocket endpoint; open / in a browser",
    ))?;
    Ok(Handshake { key, other })
}

/// Where clients reach another node of the cluster.
fn address_of(id: &str, member: &Member) -> Option<String> {
    let id = u64::from_str_radix(id, 16).ok()?;
    let view = member.view();
    let member = view.map.as_ref()?.members.get(&NodeId(id))?;
    Some(member.address.clone())
}

/// Lets a page speak to another node, until one of the three ends it.
async fn pass_on(
    mut page: Stream,
    entry: &ClientEntry,
    address: &str,
    shared: &Shared,
) -> io::Result<()> {
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    let mut node = match connected {
        Ok(Ok(node)) => node,
        Ok(Err(error)) => return unreached(&mut page, address, &error.to_string()).await,
        Err(_) => return unreached(&mut page, address, "connection timed out").await,
    };
    node.set_nodelay(true)?;
    tokio::select! {
        passed = copy_bidirectional(&mut page, &mut node) => passed.map(drop),
        () = entry.outbox.closed() => Ok(()),
        () = shared.stopped() => Ok(()),
    }
}

async fn unreached(page: &mut Stream, address: &str, why: &str) -> io::Result<()> {
    let reply = format!("-ERR cannot connect to the node at {address}: {why}\r\n");
    page.write_all(reply.as_bytes()).await?;
    page.flush().await
}

/// What a request for a WebSocket is answered with, if it is one.
fn key(headers: &HeaderMap) -> Option<HeaderValue> {
    let names = |name: HeaderName, word: &str| {
        let words = header(headers, name).unwrap_or_default().split(',');
        words
            .map(str::trim)
            .any(|said| said.eq_ignore_ascii_case(word))
    };
    let is_asked = names(CONNECTION, "upgrade")
        && names(UPGRADE, "websocket")
        && names(SEC_WEBSOCKET_VERSION, "13");
    let key = headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_asked)?;
    HeaderValue::from_str(&derive_accept_key(key.as_bytes())).ok()
}

fn header(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// Whether the page, if it is one that asks, is this node's own.
///
/// Another site's says so in `Origin`. One whose name has been made to lead here says the same name in both headers;
/// where there is a password it does not know it, and where there is none only an address will do, which no site can
/// have for a name.
fn check_page(headers: &HeaderMap, is_open: bool) -> Result<(), &'static str> {
    let host = header(headers, HOST).unwrap_or_default();
    let site = headers.get(ORIGIN).map(|origin| {
        let origin = origin.to_str().unwrap_or_default();
        origin.split_once("://").map_or("", |(_, site)| site)
    });
    if site.is_some_and(|site| !site.eq_ignore_ascii_case(host)) {
        return Err(
            "cross-origin connections are not allowed; open the console that this node serves",
        );
    }
    if is_open && !is_address(host) {
        return Err(
            "the console cannot be opened by host name unless the node has a password; use its IP address or \
             localhost, or set a password",
        );
    }
    Ok(())
}

/// Whether this is an IP address or `localhost`, with or without a port.
fn is_address(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else {
        return false;
    };
    let host = authority.host().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(host: &'static str, origin: Option<&'static str>, is_open: bool) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, HeaderValue::from_static(host));
        if let Some(origin) = origin {
            headers.insert(ORIGIN, HeaderValue::from_static(origin));
        }
        check_page(&headers, is_open).is_ok()
    }

    #[test]
    fn only_the_nodes_own_page_is_let_in() {
        for host in ["127.0.0.1:6380", "[::1]:6380", "localhost:6380"] {
            assert!(check(host, None, true), "{host}: a program");
            assert!(!check(host, Some("https://example.com"), true), "{host}");
            assert!(
                !check(host, Some("null"), false),
                "{host}: a page of no site"
            );
            assert!(!check(host, Some("http://127.0.0.1:8080"), true), "{host}");
        }
        assert!(check("127.0.0.1:6380", Some("http://127.0.0.1:6380"), true));
        assert!(check("[::1]:6380", Some("http://[::1]:6380"), true));
    }

    #[test]
    fn a_name_needs_a_password() {
        let (host, origin) = ("db.example.com", Some("https://db.example.com"));
        assert!(check(host, origin, false));
        assert!(!check(host, origin, true));
        assert!(!check("127.0.0.1.example.com", None, true));
    }
}
