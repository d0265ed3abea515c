//! The HTTP port: `/healthz`, `/readyz`, `/metrics` and the web console.

mod assets;
mod console;
mod host_metrics;
pub(crate) mod metrics;
// Other operating systems lack some of the metrics.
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
use trilith_cluster::ring::health::Condition;
use trilith_session::clients::Origin;

use super::member::diagnosis::explain;
use super::shared::Shared;
use super::{Member, health};
use crate::server::process::task::spawn;

const MAX_CONNECTIONS: usize = 64;

const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves HTTP requests until the server stops.
pub async fn serve(listener: Arc<TcpListener>, member: Member, shared: Arc<Shared>) {
    let accept_loop = accept(&listener, |stream, origin| {
        let (member, shared) = (member.clone(), Arc::clone(&shared));
        async move {
            let service = service_fn(|request| handle_request(request, &origin, &member, &shared));
            let connection = http1().serve_connection(TokioIo::new(stream), service);
            connection.with_upgrades().await
        }
    });
    tokio::select! {
        () = shared.stopped() => {}
        never = accept_loop => match never {},
    }
}

/// Serves health probes while the node opens: 200 for `/healthz`, and 503 with `state` for any other path.
pub async fn serve_probes(listener: Arc<TcpListener>, state: &'static str) -> Infallible {
    let service = service_fn(move |request: Request<Incoming>| async move {
        Ok::<_, Infallible>(match request.uri().path() {
            "/healthz" => text_response(StatusCode::OK, "ok\n"),
            _ => text_response(StatusCode::SERVICE_UNAVAILABLE, format!("{state}\n")),
        })
    });
    accept(&listener, move |stream, _| {
        // No keep-alive: an open connection would still get these responses once the node is ready.
        (http1().keep_alive(false)).serve_connection(TokioIo::new(stream), service)
    })
    .await
}

fn http1() -> Builder {
    let mut builder = Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_READ_TIMEOUT);
    builder
}

/// Accepts connections forever, and runs `serve_one` for each in its own task.
async fn accept<F>(listener: &TcpListener, serve_one: impl Fn(TcpStream, Origin) -> F) -> Infallible
where
    F: Future<Output = hyper::Result<()>> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        // The console sends small requests and waits for each reply. A client that has already disconnected has no address.
        let (Ok(()), Ok(local)) = (stream.set_nodelay(true), stream.local_addr()) else {
            continue;
        };
        if super::process::descriptors::is_reserved(&stream) {
            continue;
        }
        let origin = Origin::Network { peer, local };
        // Connections beyond the limit are closed immediately.
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            continue;
        };
        let connection = serve_one(stream, origin);
        spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "HTTP connection failed");
            }
            drop(permit);
        });
    }
}

async fn handle_request(
    request: Request<Incoming>,
    origin: &Origin,
    member: &Member,
    shared: &Arc<Shared>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let message = "method not allowed: use GET or HEAD\n";
        let mut response = text_response(StatusCode::METHOD_NOT_ALLOWED, message);
        let allowed = HeaderValue::from_static("GET, HEAD");
        response.headers_mut().insert(ALLOW, allowed);
        return Ok(response);
    }
    Ok(match request.uri().path() {
        "/healthz" => text_response(StatusCode::OK, "ok\n"),
        "/readyz" => {
            let diagnosis = health::diagnose(member, shared);
            let status = match diagnosis.condition {
                Condition::Ready => StatusCode::OK,
                _ => StatusCode::SERVICE_UNAVAILABLE,
            };
            text_response(status, explain(&diagnosis, member) + "\n")
        }
        "/metrics" => text_response(StatusCode::OK, metrics(member, shared).await),
        path if console::is_endpoint(path) => console::upgrade(request, origin, member, shared),
        path => assets::serve(path).unwrap_or_else(|| {
            let message = "not found: try /, /healthz, /readyz or /metrics\n";
            text_response(StatusCode::NOT_FOUND, message)
        }),
    })
}

/// The body of `/metrics`.
async fn metrics(member: &Member, shared: &Arc<Shared>) -> String {
    let cluster_stats = member.cluster_stats();
    let stats = member.stats().await;
    let page = metrics::metrics(shared, &stats, &cluster_stats);
    let environment = host_metrics::metrics(shared).await;
    page + &shared.command_stats.metrics() + &environment
}

/// Builds a plain-text response, with the content type of the Prometheus text format.
fn text_response(status: StatusCode, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let content_type = "text/plain; version=0.0.4; charset=utf-8";
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
