//! The Redis-compatible network server.
//!
//! [`serve`] runs a node from a [`Config`]. For finer control, [`Server`] binds the ports and handles client
//! connections, and [`Member`] is the cluster node that executes their commands.

mod access;
mod backups;
mod clocks;
mod cluster;
mod config;
pub(crate) mod config_file;
mod config_rewrite;
mod descriptors;
mod diagnosis;
mod foreign;
#[doc(hidden)]
pub mod fuzz;
mod health;
mod hint;
mod host;
mod http;
mod joining;
mod launch;
mod listen;
mod live;
mod member;
mod messages;
mod metrics;
pub(crate) mod mode;
mod notify;
mod peers;
mod process;
mod recovery;
mod room;
mod sensible;
mod sentinel;
mod sentinel_state;
mod shared;
mod standby;
mod store;
mod surroundings;
#[cfg(test)]
mod tests;
mod tls;

use std::net::{self, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

pub use crate::failure::Failure;
pub use crate::signals::signalled;
#[cfg(feature = "operate")]
pub(crate) use access::request_password;
pub(crate) use access::{read_users, write_users};
#[cfg(feature = "operate")]
pub(crate) use clocks::{APART_MS as CLOCKS_APART_MS, of_clock};
pub(crate) use config::describe;
pub use config::{
    AccessSettings, AppendFsync, ArchiveSettings, Config, LogFormat, LogLevel, Membership,
    RecoverWhen,
};
#[cfg(feature = "operate")]
pub(crate) use config::{mode_parser, processors};
pub use config_file::template;
pub use hint::Hint;
pub use launch::serve;
pub(crate) use live::defaults;
pub use member::Member;
pub use trilith_frontend::archive::ArchiveCommand;
pub use trilith_frontend::info::format_size;
pub use trilith_frontend::stats::{Metric, Stats};
#[cfg(feature = "operate")]
pub(crate) use trilith_frontend::units::{parse_rdb_version, parse_size};
pub(crate) use trilith_session::access::{Digest as PasswordDigest, User};

use crate::task::boxed;
use access::StartupUsers;
use listen::Entrance;
use notify::{Notice, notify};
use shared::Shared;
use tls::ClientTls;

/// A start that takes this long counts as an outage (ring rule 17).
const SLOW_START: Duration = Duration::from_secs(1);
use trilith_frontend::live_settings::Setting;
use trilith_frontend::{Connection, announcements, leaderless, lifecycle};

/// Ports that are tried where the system chooses one.
const PAIRS_MOST: usize = 64;

/// A server that has bound its ports but is not serving clients yet.
pub struct Server {
    entrances: Vec<Entrance>,
    sentinel: Option<Entrance>,
    /// The port that goes with the clients', if that was for the system to choose.
    bus: Option<net::TcpListener>,
    http: Option<Arc<TcpListener>>,
    shared: Arc<Shared>,
    users: StartupUsers,
    bound_at: Instant,
}

impl Server {
    /// Binds the client and HTTP ports. This precedes opening the store, so that a port conflict is reported at once.
    pub async fn bind(config: Config) -> Result<Self, Failure> {
        let users = StartupUsers::read(&config.access)?;
        let tls = ClientTls::read(&config.tls)?.map(Arc::new);
        let (listener, bus) = listen_for_clients(&config).await?;
        let bound_at = Instant::now();
        let http = match config.http_port {
            0 => None,
            port => {
                let address = SocketAddr::new(config.http_bind, port);
                Some(listen(address, "--http-port", "--http-bind").await?.into())
            }
        };
        let port = listener
            .local_addr()
            .map_or(config.port, |address| address.port());
        let sentinel = listen_for_sentinel(&config, tls.clone()).await?;
        let mut entrances = Vec::new();
        match (tls, config.tls.tls_port) {
            (Some(tls), Some(tls_port)) if tls_port == config.port => {
                entrances.push(Entrance::Private(listener, tls));
            }
            (Some(tls), Some(tls_port)) => {
                let address = SocketAddr::new(config.bind, tls_port);
                let private = listen(address, "--tls-port", "--bind").await?;
                entrances.extend([Entrance::Plain(listener), Entrance::Private(private, tls)]);
            }
            _ => entrances.push(Entrance::Plain(listener)),
        }
        #[cfg(unix)]
        if let Some(path) = &config.unixsocket {
            let local = listen::local(path.clone(), config.unixsocketperm);
            entrances.push(local.map_err(|error| Failure::of_socket(&error, path))?);
        }
        let shared = Arc::new(shared::new_shared(config, port));
        shared
            .hub
            .access
            .set_initial_users(Some(Box::new(users.clone())));
        Ok(Self {
            entrances,
            sentinel,
            bus,
            http,
            shared,
            users,
            bound_at,
        })
    }

    /// The client port. If the configured port is 0, this is the one that the operating system assigned.
    pub fn port(&self) -> u16 {
        self.shared.extension.port
    }

    /// Opens the node to serve. Its cluster bus port is derived from the client port. Meanwhile, `/healthz` returns
    /// 200 and `/readyz` 503.
    ///
    /// # Errors
    /// Fails as [`Member::open`] does, if the data directory is a backup, or if the ACL file is missing and nothing
    /// else protects the node.
    pub async fn open(&mut self) -> Result<Member, Failure> {
        // Before the store opens its tables.
        let clients = self.shared.settings.get(Setting::MaxClients);
        descriptors::make_room(clients.unsigned_abs());
        let config = &self.shared.extension.config;
        // A new node must fail before it founds or joins a cluster.
        let has_store = config.data.join("META").exists();
        self.users.check_missing_file(has_store)?;
        if !has_store {
            reject_backup(&config.data)?;
        }
        let is_joining = !has_store && !config.membership.contacts().is_empty();
        let state = if is_joining { "joining" } else { "starting" };
        // In a task of its own: a long replay or recovery on this one must not fail a liveness probe.
        let mut probes = JoinSet::new();
        if let Some(listener) = &self.http {
            probes.spawn(http::serve_probes(Arc::clone(listener), state));
        }
        let member = Member::open(config, self.port(), self.bus.take()).await?;
        probes.shutdown().await;
        let has_users = (member.view().map.as_ref()).is_some_and(|map| !map.users.is_empty());
        if let Err(failure) = self.users.check_missing_file(has_users) {
            if let Err(error) = member.close().await {
                tracing::warn!(%error, "cannot close the store cleanly");
            }
            return Err(failure);
        }
        Ok(member)
    }

    /// Serves clients until `stop` completes or a client sends `SHUTDOWN`. Then transfers leadership to other nodes,
    /// waits up to 10 seconds for connections to drain, and closes the store. Fails if the other members do not admit the
    /// data directory.
    pub async fn run(self, member: Member, stop: impl Future<Output = ()>) -> Result<(), Failure> {
        let Self {
            entrances,
            sentinel,
            http,
            shared,
            users,
            bound_at,
            ..
        } = self;
        host::attach(&member, &shared);

        let following = tokio::spawn(boxed(access::follow(
            member.clone(),
            Arc::clone(&shared),
            users,
        )));
        let mut watching = tokio::spawn(boxed(health::watch(member.clone(), Arc::clone(&shared))));
        tokio::spawn(boxed(lifecycle::monitor_stale_ranges(
            member.clone(),
            Arc::clone(&shared),
        )));
        tokio::spawn(boxed(announcements::run(
            member.clone(),
            Arc::clone(&shared),
        )));
        tokio::spawn(boxed(leaderless::run(member.clone(), Arc::clone(&shared))));
        let (stepped_down, has_stepped_down) = oneshot::channel();
        let sentinel_task = sentinel::follow(member.clone(), Arc::clone(&shared), has_stepped_down);
        let sentinel_task = tokio::spawn(boxed(sentinel_task));
        tokio::spawn(boxed(lifecycle::maintain(
            member.clone(),
            Arc::clone(&shared),
        )));
        if let Some(listener) = http {
            tokio::spawn(boxed(http::serve(
                listener,
                member.clone(),
                Arc::clone(&shared),
            )));
        }
        let mut accepting = JoinSet::new();
        let serving = async {
            access::await_users(&shared).await;
            // The port has been open all along, so clients may have sent writes and given up.
            if bound_at.elapsed() >= SLOW_START {
                member.record_outage();
            }
            let mut accept = |entrance, connect: listen::Connect| {
                let (member, shared) = (member.clone(), Arc::clone(&shared));
                accepting.spawn(boxed(listen::accept(entrance, connect, member, shared)));
            };
            for entrance in entrances {
                accept(entrance, Connection::new);
            }
            if let Some(entrance) = sentinel {
                accept(entrance, Connection::new_sentinel);
            }
            notify(Notice::Ready);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = stop => shared.request_shutdown(),
            () = shared.await_shutdown_request() => {}
            () = serving => {}
            _expelled = &mut watching => shared.request_shutdown(),
        }
        watching.abort();
        notify(Notice::Stopping);
        // A client that asks meanwhile is told which node has taken over, and does not lose a connection for it.
        member.step_down().await;
        // Sentinel's subscribers learn the new leader before they are disconnected.
        if stepped_down.send(()).is_ok() {
            let _ = sentinel_task.await;
        }
        shared.stop();
        accepting.shutdown().await;
        tracing::info!("shutting down: no longer accepting connections");
        shared.drain(&member, None).await;
        following.abort();
        let closed = member.close().await;
        match member.expulsion() {
            Some(failure) => Err(failure),
            None => closed.map_err(|error| Failure::of_close(&error)),
        }
    }
}

/// Fails if `data` was written by `trilith backup`: a new, empty node there would pass for a restored one.
fn reject_backup(data: &Path) -> Result<(), Failure> {
    if !(data.join("manifest.json").is_file() && data.join("ranges").is_dir()) {
        return Ok(());
    }
    let data = data.display();
    Err(Failure::new(
        format!("\"{data}\" is a backup, not a data directory"),
        format!(
            "restore it into a new directory with `trilith restore --from {data} --into DIR`, then start the node \
             with --data DIR"
        ),
    ))
}

/// Takes the port for clients. One that the system chooses comes with the bus's, which has to be free as well.
async fn listen_for_clients(
    config: &Config,
) -> Result<(TcpListener, Option<net::TcpListener>), Failure> {
    let address = SocketAddr::new(config.bind, config.port);
    let mut listener = listen(address, "--port", "--bind").await?;
    if config.port != 0 {
        return Ok((listener, None));
    }
    // Held until there is a pair, so that the system offers another one each time.
    let mut unpaired = Vec::new();
    for _ in 0..PAIRS_MOST {
        let port = listener.local_addr().map_or(0, |address| address.port());
        let bus = member::bus_address(config, port).and_then(|address| {
            net::TcpListener::bind(address)
                .map_err(|error| Failure::of_bind(&error, address, "--port", "--bind"))
        });
        if let Ok(bus) = bus {
            return Ok((listener, Some(bus)));
        }
        unpaired.push(listener);
        listener = listen(address, "--port", "--bind").await?;
    }
    // Opening the bus will say what is wrong.
    Ok((listener, None))
}

/// Binds the Sentinel port, if there is one. It requires TLS whenever clients can use TLS.
async fn listen_for_sentinel(
    config: &Config,
    tls: Option<Arc<ClientTls>>,
) -> Result<Option<Entrance>, Failure> {
    let Some(port) = config.sentinel.port() else {
        return Ok(None);
    };
    let address = SocketAddr::new(config.bind, port);
    let listener = listen(address, "--sentinel-port", "--bind").await?;
    Ok(Some(match tls {
        Some(tls) => Entrance::Private(listener, tls),
        None => Entrance::Plain(listener),
    }))
}

/// The options are those that choose the port and the address.
async fn listen(
    address: SocketAddr,
    port_option: &str,
    address_option: &str,
) -> Result<TcpListener, Failure> {
    TcpListener::bind(address)
        .await
        .map_err(|error| Failure::of_bind(&error, address, port_option, address_option))
}
