//! The port for monitoring: /healthz, /readyz and /metrics for machines, the console for people.

mod console;
mod pages;
// Other systems lack some of the metrics.
#[cfg(target_os = "linux")]
#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use trilith::ring::health::Condition;
use trilith_session::clients::Origin;

use super::Member;
use super::diagnosis::explain;
use super::shared::Shared;
use super::surroundings;
use super::{health, metrics};
use crate::task::boxed;

/// How many may watch at once.
const CONNECTIONS_MAX: usize = 64;

/// How long a request's head may take.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves until the server stops.
pub async fn serve(listener: Arc<TcpListener>, member: Member, shared: Arc<Shared>) {
    let accepting = accept(&listener, |stream, origin| {
        let (member, shared) = (member.clone(), Arc::clone(&shared));
        async move {
            let service = service_fn(|request| answer(request, &origin, &member, &shared));
            let connection = http1().serve_connection(TokioIo::new(stream), service);
            connection.with_upgrades().await
        }
    });
    tokio::select! {
        () = shared.stopped() => {}
        never = accepting => match never {},
    }
}

/// Answers probes while the node is being opened: `/healthz` with 200, and any other path with 503 and `state`.
pub async fn serve_probes(listener: Arc<TcpListener>, state: &'static str) -> Infallible {
    let service = service_fn(move |request: Request<Incoming>| async move {
        Ok::<_, Infallible>(match request.uri().path() {
            "/healthz" => text(StatusCode::OK, "ok\n"),
            _ => text(StatusCode::SERVICE_UNAVAILABLE, format!("{state}\n")),
        })
    });
    accept(&listener, move |stream, _| {
        // A connection that stayed open would still get these answers when the node is ready.
        (http1().keep_alive(false)).serve_connection(TokioIo::new(stream), service)
    })
    .await
}

fn http1() -> Builder {
    let mut builder = Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT);
    builder
}

/// Accepts connections for ever, and runs `serve_one` for each in a task of its own.
async fn accept<F>(listener: &TcpListener, serve_one: impl Fn(TcpStream, Origin) -> F) -> Infallible
where
    F: Future<Output = hyper::Result<()>> + Send + 'static,
{
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        // The console asks small things, and waits for each. A client that has gone again already has no address.
        let (Ok(()), Ok(to)) = (stream.set_nodelay(true), stream.local_addr()) else {
            continue;
        };
        if super::descriptors::is_reserved(&stream) {
            continue;
        }
        let origin = Origin::Network {
            peer: from,
            local: to,
        };
        // Beyond the limit a connection is closed at once.
        let Ok(place) = Arc::clone(&room).try_acquire_owned() else {
            continue;
        };
        let connection = serve_one(stream, origin);
        tokio::spawn(boxed(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "HTTP connection failed");
            }
            drop(place);
        }));
    }
}

async fn answer(
    request: Request<Incoming>,
    origin: &Origin,
    member: &Member,
    shared: &Arc<Shared>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut response = text(
            StatusCode::METHOD_NOT_ALLOWED,
            "method not allowed: use GET or HEAD\n",
        );
        let allowed = HeaderValue::from_static("GET, HEAD");
        response.headers_mut().insert(ALLOW, allowed);
        return Ok(response);
    }
    Ok(match request.uri().path() {
        "/healthz" => text(StatusCode::OK, "ok\n"),
        "/readyz" => {
            let diagnosis = health::diagnose(member, shared);
            let status = match diagnosis.condition {
                Condition::Ready => StatusCode::OK,
                _ => StatusCode::SERVICE_UNAVAILABLE,
            };
            text(status, explain(&diagnosis, member) + "\n")
        }
        "/metrics" => text(StatusCode::OK, metrics(member, shared).await),
        path if console::is_at(path) => console::open(request, origin, member, shared),
        path => pages::answer(path).unwrap_or_else(|| {
            let known = "not found: try /, /healthz, /readyz or /metrics\n";
            text(StatusCode::NOT_FOUND, known)
        }),
    })
}

/// The body of `/metrics`.
async fn metrics(member: &Member, shared: &Arc<Shared>) -> String {
    let figures = member.figures();
    let stats = member.stats().await;
    let page = metrics::metrics(shared, &stats, &figures);
    let around = surroundings::metrics(shared).await;
    page + &shared.command_stats.metrics() + &around
}

/// An answer for machines.
fn text(status: StatusCode, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
