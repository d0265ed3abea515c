//! A Redis server for JavaScript: one standalone node behind the front end of the native server.
//!
//! Only bytes cross the boundary. The package's TypeScript connects them to TCP sockets, other tabs and its own client.
#![expect(
    clippy::arc_with_non_send_sync,
    reason = "the engine's interfaces take `Arc`"
)]

mod host;
mod open;
mod pipe;
mod runtime;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use js_sys::Promise;
use trilith_frontend::{Connection, Shared, access, lifecycle};
use trilith_redis::command::Reply;
use trilith_session::access::UserEdit;
use trilith_session::clients::Origin;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::{future_to_promise, spawn_local};

use crate::error::to_js;
use crate::host::KeepAlive;
use crate::options::StoreOptions;
use host::WebHost;
use pipe::{Pipe, PipeEvents};

const FAILURE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Limits how long a client that does not read can delay `close`, which must fit in a test's teardown timeout.
const STUCK_CLIENT_TIMEOUT_SECS: u64 = 3;

/// A running server.
#[wasm_bindgen]
pub struct Server {
    host: WebHost,
    shared: Arc<Shared<WebHost>>,
}

#[wasm_bindgen]
impl Server {
    /// Opens a server's store, or creates one. `name` is what CONFIG GET reports as `dir`.
    pub async fn open(name: String, options: StoreOptions) -> Result<Server, JsValue> {
        let _keep_alive = KeepAlive::new();
        let opened = open::open(name, &options).await;
        let (host, shared) = opened.map_err(|error| to_js(&error))?;
        spawn_local(lifecycle::run_maintenance(
            host.clone(),
            Arc::clone(&shared),
        ));
        Ok(Self { host, shared })
    }

    /// Sets the port that INFO and CONFIG GET report.
    #[wasm_bindgen(js_name = setPort)]
    pub fn set_port(&self, port: u16) {
        self.shared.extension.port.set(port);
    }

    /// Returns the number of clients that wait in a blocking command.
    #[wasm_bindgen(js_name = countBlockedClients)]
    pub fn count_blocked_clients(&self) -> usize {
        self.shared.hub.clients.blocked_count()
    }

    /// Replaces the password of the default user.
    #[wasm_bindgen(js_name = setPassword, unchecked_return_type = "Promise<void>")]
    pub fn set_password(&self, password: String) -> Promise {
        let (host, shared) = (self.host.clone(), Arc::clone(&self.shared));
        future_to_promise(async move {
            let _keep_alive = KeepAlive::new();
            let edit = UserEdit::DefaultPassword(password.into());
            match access::apply_edit(&shared, &host, &edit).await {
                Ok(_) => Ok(JsValue::UNDEFINED),
                Err(Reply::Error(reason)) => {
                    Err(JsError::new(&format!("cannot set the password: {reason}")).into())
                }
                Err(_) => Err(JsError::new("cannot set the password").into()),
            }
        })
    }

    /// Serves a new connection. Without the socket addresses of its two ends it is in-process, and uses RESP3.
    pub fn connect(
        &self,
        events: PipeEvents,
        from: Option<String>,
        to: Option<String>,
    ) -> Result<Pipe, JsError> {
        let origin = match from.zip(to) {
            Some((from, to)) => Origin::Network {
                peer: from.parse::<SocketAddr>()?,
                local: to.parse()?,
            },
            None => Origin::Local("in-process".into()),
        };
        let (pipe, stream) = pipe::pair(events);
        if let Err(error) = self.shared.admit(&origin) {
            spawn_local(async move { stream.send(error.as_bytes()) });
            return Ok(pipe);
        }
        let registration = self.shared.register(origin, -1);
        let entry = Arc::clone(&registration.entry);
        let mut connection =
            Connection::new(stream, entry, self.host.clone(), Arc::clone(&self.shared));
        if registration.entry.origin.ip().is_none() {
            connection.use_resp3();
        }
        spawn_local(async move {
            let _disconnected = connection.run().await;
            drop(registration);
        });
        Ok(pipe)
    }

    /// Waits for `stop`, SHUTDOWN or a failure of the storage. Then lets connections finish their commands, and closes the store.
    #[wasm_bindgen(unchecked_return_type = "Promise<void>")]
    pub fn run(&self) -> Promise {
        let (host, shared) = (self.host.clone(), Arc::clone(&self.shared));
        spawn_local(shut_down_on_failure(host.clone(), Arc::clone(&shared)));
        future_to_promise(async move {
            shared.await_shutdown_request().await;
            let _keep_alive = KeepAlive::new();
            shared.stop();
            shared.drain(&host, Some(STUCK_CLIENT_TIMEOUT_SECS)).await;
            let (failure, closed) = (host.failure(), host.close().await);
            failure.map_or(closed, Err).map_err(|error| to_js(&error))?;
            Ok(JsValue::UNDEFINED)
        })
    }

    /// Whether `stop`, SHUTDOWN or a failure has begun to close the server.
    #[wasm_bindgen(js_name = isStopping)]
    pub fn is_stopping(&self) -> bool {
        self.shared.is_shutdown_requested()
    }

    /// Makes `run` close the server.
    pub fn stop(&self) {
        self.shared.request_shutdown();
    }
}

/// Shuts down after a node failure. A failed node can only redirect clients, and there are no peers; another tab may be
/// able to take over.
async fn shut_down_on_failure(host: WebHost, shared: Arc<Shared<WebHost>>) {
    while shared.sleep(&host, FAILURE_POLL_INTERVAL).await {
        if host.failure().is_some() {
            return shared.request_shutdown();
        }
    }
}
