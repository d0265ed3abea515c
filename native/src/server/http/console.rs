//! The console's WebSocket endpoint, which carries the RESP stream that other clients send over TCP.
//!
//! A WebSocket client has the same limits and authentication as any other. But any web page can make a browser connect, and
//! protected mode accepts all clients on the node's own machine. So only pages that this node served may connect.
//!
//! To show the whole cluster, the console can request another node. Its bytes are then proxied unchanged, so each node
//! authenticates and serves the client itself.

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
use trilith_cluster::ring::NodeId;
use trilith_frontend::Connection;
use trilith_session::clients::{ClientEntry, Origin};

use super::text_response;
use crate::server::Member;
use crate::server::listen::{self, AcceptedSocket};
use crate::server::net::stream::Stream;
use crate::server::process::task::spawn;
use crate::server::shared::Shared;

/// The endpoint's path, optionally followed by `/` and the ID of another node.
pub const PATH: &str = "/resp";

/// The timeout for connecting to another node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether `path` belongs to the WebSocket endpoint.
pub fn is_endpoint(path: &str) -> bool {
    let rest = path.strip_prefix(PATH);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// An accepted WebSocket upgrade request.
struct Handshake {
    /// The value of the `Sec-WebSocket-Accept` response header.
    accept_key: HeaderValue,
    /// The address of the node to proxy to, or `None` for this node.
    proxy_target: Option<String>,
}

/// Upgrades the request to a WebSocket client connection, or responds with the reason for rejecting it.
pub fn upgrade(
    request: Request<Incoming>,
    origin: &Origin,
    member: &Member,
    shared: &Arc<Shared>,
) -> Response<Full<Bytes>> {
    let handshake = match validate_upgrade(&request, member, shared) {
        Ok(handshake) => handshake,
        Err((status, reason)) => {
            tracing::debug!(from = %origin, why = reason, "rejected console connection");
            return text_response(status, format!("{reason}\n"));
        }
    };
    let (accept_key, proxy_target) = (handshake.accept_key, handshake.proxy_target);
    let accepted = AcceptedSocket::WebSocket(hyper::upgrade::on(request));
    let (member, client_shared) = (member.clone(), Arc::clone(shared));
    let serve = |stream, entry: Arc<ClientEntry>| async move {
        match proxy_target {
            Some(address) => proxy(stream, &entry, &address, &client_shared).await,
            None => {
                let connection = Connection::new(stream, entry, member, client_shared);
                connection.run().await
            }
        }
    };
    let task = listen::serve_or_reject(accepted, origin.clone(), Arc::clone(shared), serve);
    // The upgrade completes only after the response below is sent.
    spawn(task);

    let mut response = Response::new(Full::default());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(SEC_WEBSOCKET_ACCEPT, accept_key);
    response
}

fn validate_upgrade(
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
    check_origin(headers, shared.hub.access.allows_anonymous())
        .map_err(|reason| (StatusCode::FORBIDDEN, reason))?;
    let rest = request.uri().path().strip_prefix(PATH);
    let proxy_target = match rest.and_then(|rest| rest.strip_prefix('/')) {
        Some(id) => Some(address_of(id, member).ok_or((
            StatusCode::NOT_FOUND,
            "unknown node ID; RING STATUS lists the nodes of this cluster",
        ))?),
        None => None,
    };
    let accept_key = websocket_accept_key(headers).ok_or((
        StatusCode::UPGRADE_REQUIRED,
        "this is the console's WebSocket endpoint; open / in a browser",
    ))?;
    Ok(Handshake {
        accept_key,
        proxy_target,
    })
}

/// Returns the client address of the node with the hexadecimal `id`.
fn address_of(id: &str, member: &Member) -> Option<String> {
    let id = u64::from_str_radix(id, 16).ok()?;
    let view = member.view();
    let member = view.map.as_ref()?.members.get(&NodeId(id))?;
    Some(member.address.clone())
}

/// Proxies the WebSocket to another node until either side closes, the client is killed or the server stops.
async fn proxy(
    mut browser: Stream,
    entry: &ClientEntry,
    address: &str,
    shared: &Shared,
) -> io::Result<()> {
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    let mut node = match connected {
        Ok(Ok(node)) => node,
        Ok(Err(error)) => return reject(&mut browser, address, &error.to_string()).await,
        Err(_) => return reject(&mut browser, address, "connection timed out").await,
    };
    node.set_nodelay(true)?;
    tokio::select! {
        result = copy_bidirectional(&mut browser, &mut node) => result.map(drop),
        () = entry.outbox.closed() => Ok(()),
        () = shared.stopped() => Ok(()),
    }
}

async fn reject(browser: &mut Stream, address: &str, reason: &str) -> io::Result<()> {
    let reply = format!("-ERR cannot connect to the node at {address}: {reason}\r\n");
    browser.write_all(reply.as_bytes()).await?;
    browser.flush().await
}

/// Returns the `Sec-WebSocket-Accept` value, or `None` if the headers are not those of a WebSocket upgrade.
fn websocket_accept_key(headers: &HeaderMap) -> Option<HeaderValue> {
    let has_token = |name: HeaderName, expected: &str| {
        let mut tokens = header(headers, name).unwrap_or_default().split(',');
        tokens.any(|token| token.trim().eq_ignore_ascii_case(expected))
    };
    let is_upgrade = has_token(CONNECTION, "upgrade")
        && has_token(UPGRADE, "websocket")
        && has_token(SEC_WEBSOCKET_VERSION, "13");
    let key = headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_upgrade)?;
    HeaderValue::from_str(&derive_accept_key(key.as_bytes())).ok()
}

fn header(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// Rejects requests from web pages that this node did not serve.
///
/// A cross-site page is detected by its `Origin` header. With DNS rebinding, `Origin` matches `Host`, but the attacker
/// lacks the password. If there is no password (`is_open`), `Host` must be an IP address or `localhost`, which cannot be
/// rebound.
fn check_origin(headers: &HeaderMap, is_open: bool) -> Result<(), &'static str> {
    let host = header(headers, HOST).unwrap_or_default();
    let origin_host = headers.get(ORIGIN).map(|origin| {
        let origin = origin.to_str().unwrap_or_default();
        origin.split_once("://").map_or("", |(_, host)| host)
    });
    if origin_host.is_some_and(|origin_host| !origin_host.eq_ignore_ascii_case(host)) {
        return Err(
            "cross-origin connections are not allowed; open the console that this node serves",
        );
    }
    if is_open && !is_ip_or_localhost(host) {
        return Err(
            "the console cannot be opened by host name unless the node has a password; use its IP address or \
             localhost, or set a password",
        );
    }
    Ok(())
}

/// Whether `host` is an IP address or `localhost`, with or without a port.
fn is_ip_or_localhost(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else {
        return false;
    };
    let host = authority.host().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(host: &'static str, origin: Option<&'static str>, is_open: bool) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, HeaderValue::from_static(host));
        if let Some(origin) = origin {
            headers.insert(ORIGIN, HeaderValue::from_static(origin));
        }
        check_origin(&headers, is_open).is_ok()
    }

    #[test]
    fn cross_origin_requests_are_rejected() {
        for host in ["127.0.0.1:6380", "[::1]:6380", "localhost:6380"] {
            assert!(is_allowed(host, None, true), "{host}: not a browser");
            for (origin, is_open) in [
                ("https://example.com", true),
                ("null", false),
                ("http://127.0.0.1:8080", true),
            ] {
                assert!(!is_allowed(host, Some(origin), is_open), "{host}: {origin}");
            }
        }
        let (host, origin) = ("127.0.0.1:6380", Some("http://127.0.0.1:6380"));
        assert!(is_allowed(host, origin, true));
        assert!(is_allowed("[::1]:6380", Some("http://[::1]:6380"), true));
    }

    #[test]
    fn access_by_host_name_requires_a_password() {
        let (host, origin) = ("db.example.com", Some("https://db.example.com"));
        assert!(is_allowed(host, origin, false));
        assert!(!is_allowed(host, origin, true));
        assert!(!is_allowed("127.0.0.1.example.com", None, true));
    }
}
