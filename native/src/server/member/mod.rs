//! A node of a cluster behind a server: the ring's driver over files and the bus.

mod disk_usage;
mod figures;
mod lineage;
mod stats;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::runtime::Handle;
use trilith::Result;
use trilith::ring::Quorum;
use trilith::ring::driver::{
    Driver, DriverOptions, HealthOptions, OpenedStore, StartMode, Transport,
};
use trilith_frontend::eviction;

use super::backups::Backups;
use super::config::{Config, Switch};
use super::recovery::{self, Ready};
use super::room::Room;
use super::store::store_options;
use super::{joining, mode};
use crate::alone::Node;
use crate::bus::{Bus, BusConfig, PORT_OFFSET, Secret, Tls, without_any};
use crate::failure::Failure;
use crate::files::DataDir;
use crate::last_map::LastMap;
use crate::task::boxed;
use crate::{FileStorage, NativeRuntime};

pub use figures::Figures;
use lineage::{Gate, LineageFiles};

const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A running cluster node: its store, its replicas and its cluster bus. Clones share the same node.
#[derive(Clone)]
pub struct Member {
    driver: Node,
    pub(super) bus: Bus,
    address: Arc<str>,
    pub(super) dir: Arc<DataDir>,
    recovered: Option<Arc<str>>,
    pub(super) backups: Backups,
    last_map: Arc<LastMap>,
    lineage: Arc<LineageFiles>,
    remembers_map: bool,
    room: Arc<Room>,
    pub(super) tokio: Handle,
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {:016x}", self.id())
    }
}

/// Exposes the driver, which executes commands and range operations.
impl Deref for Member {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.driver
    }
}

impl Member {
    /// Opens the data directory, starts the cluster bus, and bootstraps, joins or rejoins a cluster. Must be called
    /// within a tokio runtime.
    ///
    /// `port` is the client port. `bus` is a listener for the matching cluster bus port, if the caller has already
    /// bound one.
    ///
    /// # Errors
    /// Fails if the store cannot be opened, the bus port cannot be bound, the bus credentials cannot be loaded, or the
    /// node cannot join the cluster.
    pub async fn open(
        config: &Config,
        port: u16,
        bus: Option<TcpListener>,
    ) -> Result<Self, Failure> {
        let membership = &config.membership;
        let quorum = Quorum::new(membership.n, membership.w, membership.r).map_err(|error| {
            Failure::new(
                error.to_string(),
                "choose compatible values for --n, --w and --r, such as 3 2 2, 3 3 1, 3 1 3 or 3 1 1",
            )
        })?;
        let address = match &membership.announce {
            Some(address) => address.clone(),
            None => SocketAddr::new(config.bind, port).to_string(),
        };
        let address = without_any(&address);
        let founding = DriverOptions {
            store: store_options(config),
            zone: membership.zone.clone(),
            weight: membership.weight,
            mode: membership.founding_mode(),
            shards: config.thread_count(),
            wal_retention: config.wal_retention,
            health: HealthOptions {
                stall_timeout: config.stall_timeout,
                replaces_predecessor: membership.replace == Switch::Yes,
                ..HealthOptions::default()
            },
            ..DriverOptions::new(address, StartMode::Bootstrap { quorum })
        };
        let ready = recovery::open(config, &founding).await?;
        let mut this = Self::start(config, port, bus, &founding, ready).await?;
        // What the log holds has been applied by now, which reads from tables.
        if let Some(error) = this.driver.failure()
            && recovery::is_due(config, &error).await
        {
            if let Err(error) = this.close().await {
                tracing::debug!(%error, "cannot close the corrupt store cleanly");
            }
            drop(this);
            let ready = recovery::instead(config, &founding, error).await?;
            this = Self::start(config, port, None, &founding, ready).await?;
        }
        this.set_data_limit(eviction::data_limit(
            config.eviction.max_data,
            config.eviction.maxmemory_policy,
            &config.archive.options(),
        ));
        let db = this.driver.store().db();
        // A store without an archive has none to write.
        this.driver
            .store()
            .archiver()
            .set_save_points(config.archive.save.points(), config.archive.save.is_auto);
        let unwritten = db.clone();
        let unwritten = move || unwritten.unflushed_bytes() as u64;
        tokio::spawn(boxed(
            Arc::clone(&this.room).follow(Arc::clone(&this.dir), unwritten),
        ));
        tokio::spawn(boxed(Arc::clone(&this.lineage).follow(this.driver.clone())));
        let known = this.driver.clone();
        tokio::spawn(boxed(
            Arc::clone(&this.last_map).follow(move || known.view()),
        ));
        Ok(this)
    }

    /// Starts the node of a store that is open.
    async fn start(
        config: &Config,
        port: u16,
        bus: Option<TcpListener>,
        founding: &DriverOptions,
        ready: Ready,
    ) -> Result<Self, Failure> {
        let Ready {
            store,
            dir,
            recovered,
        } = ready;
        let address = founding.address.clone();
        let (last_map, remembered) = LastMap::open(Arc::clone(&dir), store.id());
        let last_map = Arc::new(last_map);
        let of_store = store.mode().or(remembered.as_ref().map(|map| map.mode));
        let choose =
            |of_cluster| mode::choose(&config.membership, &config.data, of_store, of_cluster);
        let lineage = match choose(None).and_then(|_| LineageFiles::open(Arc::clone(&dir), &store))
        {
            Ok(lineage) => Arc::new(lineage),
            Err(failure) => {
                if let Err(error) = store.close().await {
                    tracing::warn!(%error, "cannot close the store cleanly");
                }
                return Err(failure);
            }
        };
        let gate = Arc::new(Gate {
            driver: OnceLock::new(),
            lineage: lineage.lineage.clone(),
            is_member: store.is_member(),
        });
        let bus = open_bus(config, port, bus, &store, &address, &last_map, &gate)?;
        if let Some(map) = &remembered {
            bus.on_map_change(map);
        }
        // What the store has of the map may be older than what this node has heard.
        let remembers_map = remembered.is_some() || !store.is_member();
        // Nodes that look for a cluster, or for its members, are answered before this one has found its own.
        bus.start({
            let gate = Arc::clone(&gate);
            move |packets| {
                let driver = gate.driver.get().cloned();
                async move {
                    if let Some(driver) = driver {
                        driver.receive(packets).await;
                    }
                }
            }
        });
        let (start, of_cluster) = match store.is_member() {
            true => (founding.start.clone(), None),
            false => joining::begin(&bus, &config.membership, &founding.start).await?,
        };
        let mode = choose(of_cluster)?;
        config.sentinel.check_mode(mode)?;
        of_cluster.into_iter().for_each(mode::explain_join);
        let options = DriverOptions {
            start,
            mode,
            health: HealthOptions {
                lineage: lineage.lineage.clone(),
                sightings: lineage.sightings(),
                ..founding.health.clone()
            },
            ..founding.clone()
        };
        let driver = Driver::start(store, Arc::new(bus.clone()), options).await;
        let driver = driver.map_err(|error| Failure::of_open(&error, &config.data))?;
        if let Some(map) = &remembered {
            driver.restore_map(map);
        }
        let _first = gate.driver.set(driver.clone());
        bus.seek(config.membership.contacts());
        driver.catch_up().await;
        Ok(Self {
            driver,
            bus,
            address: address.into(),
            dir,
            recovered: recovered.map(Into::into),
            backups: Backups::default(),
            last_map,
            lineage,
            remembers_map,
            room: Arc::default(),
            tokio: Handle::current(),
        })
    }

    /// The recovery report, if the store was recovered from its archive at startup.
    pub fn recovered(&self) -> Option<&str> {
        self.recovered.as_deref()
    }

    /// The client address of this node, as `host:port`. The host is empty if the node listens on all interfaces.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Whether the current cluster map is the newest this node has ever seen, so that it can be used without
    /// confirmation from other nodes.
    pub fn remembers_map(&self) -> bool {
        self.remembers_map
    }

    /// Why the other members have stopped this node, if they have.
    pub fn expulsion(&self) -> Option<Failure> {
        Some(lineage::expulsion(
            self.driver.expulsion()?,
            self.id(),
            &self.dir,
        ))
    }

    /// Syncs and closes the store, then closes the cluster bus.
    ///
    /// # Errors
    /// See [`Driver::close`]. If the disk stalls, this gives up. What was written then survives as after a crash.
    pub async fn close(&self) -> Result<()> {
        let closing = async {
            self.lineage.update(&self.driver).await;
            self.driver.close().await
        };
        let closed = tokio::select! {
            biased;
            closed = closing => closed,
            error = self.await_stall() => {
                // Dropping the store would wait for its threads.
                std::mem::forget(self.clone());
                Err(error)
            }
        };
        self.bus.close().await;
        closed
    }

    async fn await_stall(&self) -> trilith::Error {
        loop {
            tokio::time::sleep(STALL_CHECK_INTERVAL).await;
            // A closed driver no longer checks by itself.
            self.driver.check_health();
            if let Some(error) = self.driver.stall() {
                return error;
            }
        }
    }
}

/// Where the bus of a node listens whose clients' port is `port`. A node without credentials that founds a cluster
/// keeps it to loopback, wherever clients reach it: no node from elsewhere could be known to be of the cluster.
pub(super) fn bus_address(config: &Config, port: u16) -> Result<SocketAddr, Failure> {
    let Some(bus_port) = port.checked_add(PORT_OFFSET) else {
        return Err(Failure::new(
            format!(
                "--port {port} is too high: the cluster bus listens on the client port + {PORT_OFFSET}"
            ),
            format!("choose a --port of at most {}", u16::MAX - PORT_OFFSET),
        ));
    };
    let membership = &config.membership;
    let is_alone = membership.has_no_credentials() && membership.contacts().is_empty();
    let ip = match config.bind {
        IpAddr::V4(ip) if is_alone && !ip.is_loopback() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if is_alone && !ip.to_canonical().is_loopback() => {
            Ipv6Addr::LOCALHOST.into()
        }
        ip => ip,
    };
    Ok(SocketAddr::new(ip, bus_port))
}

fn open_bus(
    config: &Config,
    port: u16,
    listener: Option<TcpListener>,
    store: &OpenedStore<FileStorage, NativeRuntime>,
    address: &str,
    last_map: &Arc<LastMap>,
    gate: &Arc<Gate>,
) -> Result<Bus, Failure> {
    let listen = bus_address(config, port)?;
    let secret = config.membership.secret_file.as_deref();
    let tls = config.membership.bus_tls();
    let bus = BusConfig {
        announce: Some(address.into()),
        member_of: store.mode().filter(|_| store.is_member()),
        last_map: Some(Arc::clone(last_map)),
        gatekeeper: Some(Arc::clone(gate) as _),
        secret: secret.map(Secret::read).transpose()?,
        tls: tls
            .map(|[certificate, key, authority]| Tls::read(certificate, key, authority))
            .transpose()?,
        ..BusConfig::new(store.id(), listen)
    };
    match listener {
        Some(listener) => Bus::on(listener, bus),
        None => Bus::bind(bus),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::Cli;

    fn bus_of(options: &str) -> String {
        let words = ["trilith"].into_iter().chain(options.split_whitespace());
        let config = Cli::try_parse_from(words).unwrap().serve;
        bus_address(&config, 7000).unwrap().to_string()
    }

    #[test]
    fn nobody_from_elsewhere_reaches_the_bus_of_a_node_that_knows_nobody() {
        assert_eq!(bus_of(""), "127.0.0.1:17000");
        assert_eq!(bus_of("--bind 0.0.0.0"), "127.0.0.1:17000");
        assert_eq!(bus_of("--bind ::"), "[::1]:17000");
        assert_eq!(bus_of("--bind 127.0.0.7"), "127.0.0.7:17000");
        assert_eq!(bus_of("--bind 10.0.0.1 --secret-file s"), "10.0.0.1:17000");
        // Which the bus refuses, and says why.
        assert_eq!(bus_of("--bind 10.0.0.1 --join a:1"), "10.0.0.1:17000");
    }
}
