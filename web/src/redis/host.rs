//! The front end's `Host` implementation for JavaScript.

use std::cell::Cell;
use std::fmt;
use std::ops::Deref;
use std::pin::Pin;

use bytes::Bytes;
use trilith_cluster::ring::driver::Driver;
use trilith_frontend::info::{InfoFields, Process};
use trilith_frontend::{Host, Platform, Shared};
use trilith_redis::command::{Reply, SessionCommand, Task};
use trilith_session::clients::Origin;
use trilith_store::{Runtime as _, Sync};

use super::pipe::PipeStream;
use super::runtime::{ServerRuntime, run_now};
use crate::WebStorage;
use crate::allocator::memory_bytes;
use crate::host::{global, property};

#[derive(Clone)]
pub(super) struct WebHost(pub(super) Driver<WebStorage, ServerRuntime>);

/// Startup settings that CONFIG GET reports.
#[derive(Debug)]
pub(super) struct Extension {
    pub(super) name: String,
    pub(super) sync: Sync,
    pub(super) port: Cell<u16>,
}

impl Deref for WebHost {
    type Target = Driver<WebStorage, ServerRuntime>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl fmt::Debug for WebHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WebHost")
    }
}

impl Platform for WebHost {
    type Storage = WebStorage;
    type Runtime = ServerRuntime;
    type Extension = Extension;

    /// The same limit as for the `memoryBytes` option.
    const MAX_MEMORY_BYTES: u64 = 1 << 30;
    const RESTART_ADVICE: &'static str = "use the native server";

    async fn yield_now() {
        ServerRuntime.breathe().await;
    }

    fn coarse_ms() -> u64 {
        ServerRuntime.monotonic().as_millis() as u64
    }

    fn spawn_slow(&self, task: Pin<Box<dyn Task>>) {
        wasm_bindgen_futures::spawn_local(task);
    }

    fn block_on<T>(future: impl Future<Output = T>) -> Option<T> {
        run_now(future)
    }
}

impl Host for WebHost {
    type Stream = PipeStream;
    type ClusterSession = ();

    fn cluster_session(_: &Shared<Self>, _: &Origin) {}

    async fn execute_cluster(&self, _: SessionCommand, _: &[Bytes], (): &mut ()) -> Reply {
        Reply::error(
            "ERR the server of the npm package is a single node: use the native server for RING",
        )
    }

    fn fixed_settings(&self, shared: &Shared<Self>) -> InfoFields {
        let Extension { name, sync, port } = &shared.extension;
        let fsync = match sync {
            Sync::Always => "always",
            Sync::EverySecond => "everysec",
            Sync::No => "no",
        };
        let port = port.get().to_string();
        let settings = [
            ("appendfsync", fsync),
            ("appendonly", "no"),
            ("bind", "127.0.0.1"),
            ("cluster-enabled", "no"),
            ("daemonize", "no"),
            ("databases", "16"),
            ("dbfilename", "dump.rdb"),
            ("dir", name),
            ("mode", "standalone"),
            ("port", &port),
            ("threads", "1"),
        ];
        settings
            .map(|(name, value)| (name, value.to_owned()))
            .into()
    }

    fn process(shared: &Shared<Self>) -> Process {
        Process {
            os: "javascript wasm32".to_owned(),
            id: property(&global("process"), "pid").as_f64().unwrap_or(0.0) as u32,
            port: shared.extension.port.get(),
            event_loop: "javascript",
            allocator: "dlmalloc",
            resident_bytes: memory_bytes(),
            ..Process::default()
        }
    }
}
