//! Opens a node, and checks that it can serve without other nodes.

use std::sync::Arc;

use trilith_cluster::ring::driver::{Driver, DriverOptions, NoPeers, OpenedStore, StartMode};
use trilith_cluster::ring::{Mode, Quorum};
use trilith_frontend::access::adopt_users;
use trilith_frontend::archive::SavePoints;
use trilith_frontend::live_settings::{LiveSettings, OutputLimits, Setting};
use trilith_frontend::{Shared, lifecycle};
use trilith_session::access::{UsersStatus, default_user_rules};
use trilith_store::{Error, ErrorKind, Result, Runtime as _};
use wasm_bindgen::JsValue;

use super::host::{Extension, WebHost};
use super::runtime::ServerRuntime;
use crate::options::{create_storage, parse_options};

/// The node's address in its cluster map. The native server replaces it with its own.
const ADDRESS: &str = "127.0.0.1:6379";

pub(super) async fn open(name: String, js: &JsValue) -> Result<(WebHost, Arc<Shared<WebHost>>)> {
    trilith_lua::set_clock(|| ServerRuntime.monotonic());
    // The native server's default, which applies if nodes join it later.
    let quorum = Quorum::new(3, 2, 2).map_err(|error| invalid(&error.to_string()))?;
    let options = DriverOptions {
        store: parse_options(js)?,
        mode: Mode::Standalone,
        ..DriverOptions::new(ADDRESS, StartMode::Bootstrap { quorum })
    };
    let storage = create_storage(js)?;
    let store = OpenedStore::open(storage, ServerRuntime, options.store.clone()).await?;
    if store.mode() == Some(Mode::Cluster) {
        store.close().await?;
        return Err(invalid(
            "its data is in cluster mode, which only the native server can open; data for both needs `trilith serve --mode standalone`",
        ));
    }
    let shared = Arc::new(new_shared(name, &options.store));
    let host = WebHost(Driver::start(store, Arc::new(NoPeers), options).await?);
    host.catch_up().await;
    if let Err(error) = check_single_node(&host) {
        let _closed = host.close().await;
        return Err(error);
    }
    lifecycle::attach(&shared, &host);
    adopt_users(&host, &shared, UsersStatus::Current);
    Ok((host, shared))
}

fn new_shared(name: String, options: &trilith_store::Options) -> Shared<WebHost> {
    let value = |setting| match setting {
        Setting::MaxMemory => options.memory_bytes as i64,
        _ => setting.default_value(),
    };
    let live = LiveSettings::new(value, SavePoints::default(), OutputLimits::defaults());
    let extension = Extension {
        name,
        sync: options.sync,
        port: 0.into(),
    };
    let rules = default_user_rules(b"");
    Shared::new(Box::new(ServerRuntime), live, rules, extension)
}

/// Checks that this node is healthy and the cluster's only member. Such a node needs no peers to bring its cluster map,
/// users and function libraries up to date: applying its own log is enough.
fn check_single_node(host: &WebHost) -> Result<()> {
    if let Some(error) = host.failure() {
        return Err(error);
    }
    match (&host.view().map, host.transient_error()) {
        (Some(map), _) if map.members.len() == 1 && map.members.contains_key(&host.id()) => Ok(()),
        (None, Some(error)) => Err(error),
        _ => Err(invalid(
            "its data belongs to a cluster of several nodes, which only the native server can join",
        )),
    }
}

fn invalid(detail: &str) -> Error {
    Error::new(ErrorKind::Invalid, "starting the server", detail)
}
