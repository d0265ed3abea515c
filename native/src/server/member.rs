//! A node of a cluster behind a server: the ring's driver over files and the bus.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use trilith::Result;
use trilith::collection::Limits;
use trilith::command::{Command, Databases, Encoder, Reply};
use trilith::ring::driver::{
    Consistency, Driver, DriverOptions, Opened, Permit, RangeStatus, Start, Transport, View,
};
use trilith::ring::meta::Proposal;
use trilith::ring::{META, NodeId, Quorum, RangeId};
use trilith::slot::RANGE_COUNT;
use trilith_session::pubsub::KeyEvents;

use super::archive::{self, Asked};
use super::backend::{Backend, Figure, Stats};
use super::cluster::{Backups, Cluster, Link, OpenBackup, PinnedRanges, Trouble};
use super::config::Config;
use super::failure::Failure;
use super::info::human;
use super::joining;
use super::last_map::{LastMap, Wire};
use super::recovery::{self, Ready};
use super::room::Room;
use super::shared::Shared;
use super::store::{stats_of, store_options};
use super::{standing, surroundings};
use crate::bus::{
    Backlog, Bus, BusConfig, LinkState, PORT_OFFSET, Published, Secret, Tls, without_any,
};
use crate::{FileStorage, NativeRuntime};

/// Hashing a longer key twice takes more time than its prefetch saves.
const PREFETCHED_KEY_BYTES_MAX: usize = 256;

type Node = Driver<FileStorage, NativeRuntime, Wire>;

/// How long INFO waits for the counts of keys, which are not known for a while after a crash.
const COUNT_WITHIN: Duration = Duration::from_secs(2);

/// A node of a cluster. Cloning shares it.
#[derive(Clone)]
pub struct Member {
    driver: Node,
    bus: Bus,
    address: Arc<str>,
    data: Arc<Path>,
    recovered: Option<Arc<str>>,
    backups: Backups,
    last_map: Arc<LastMap>,
    remembers_map: bool,
    room: Arc<Room>,
}

impl Member {
    /// Opens the store that `config` names, takes the bus's port, and founds, joins or goes on in a cluster. Must
    /// run within tokio. `port` is the one for clients; `bus` listens on the one that goes with it, if that is taken
    /// already.
    ///
    /// # Errors
    /// The store cannot be opened, the port or the secret cannot be had, or no node lets it join.
    pub async fn open(
        config: &Config,
        port: u16,
        bus: Option<TcpListener>,
    ) -> Result<Self, Failure> {
        let membership = &config.membership;
        let quorum = Quorum::new(membership.n, membership.w, membership.r).map_err(|error| {
            Failure::new(
                format!("{error}."),
                "Give --n, --w and --r that fit together: 3 2 2, 3 3 1, 3 1 3 or 3 1 1",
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
            shards: config.thread_count(),
            ..DriverOptions::new(address, Start::Found { quorum })
        };
        let ready = recovery::open(config, &founding).await?;
        let mut this = Self::start(config, port, bus, &founding, ready).await?;
        // What the log holds has been applied by now, which reads from tables.
        if let Some(error) = this.driver.failure()
            && recovery::is_due(config, &error).await
        {
            if let Err(error) = this.close().await {
                tracing::debug!(%error, "the damaged store did not close cleanly");
            }
            drop(this);
            let ready = recovery::instead(config, &founding, error).await?;
            this = Self::start(config, port, None, &founding, ready).await?;
        }
        let db = this.driver.store().db();
        // A store without an archive has none to write.
        this.driver
            .store()
            .archiver()
            .set_save_points(config.archive.save.points());
        let unwritten = db.clone();
        let unwritten = move || unwritten.unflushed_bytes() as u64;
        tokio::spawn(Arc::clone(&this.room).follow(Arc::clone(&this.data), unwritten));
        let known = this.driver.clone();
        tokio::spawn(Arc::clone(&this.last_map).follow(move || known.view()));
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
        let Ready { store, recovered } = ready;
        let address = founding.address.clone();
        let bus = open_bus(config, port, bus, &store, &address)?;
        let (last_map, remembered) = LastMap::open(&config.data, store.id());
        if let Some(map) = &remembered {
            bus.learn(map);
        }
        // What the store has of the map may be older than what this node has heard.
        let remembers_map = remembered.is_some() || !store.is_member();
        // Nodes that look for a cluster, or for its members, are answered before this one has found its own.
        let hearing = Arc::new(OnceLock::<Node>::new());
        bus.start({
            let hearing = Arc::clone(&hearing);
            move |packets| {
                let driver = hearing.get().cloned();
                async move {
                    if let Some(driver) = driver {
                        driver.receive(packets).await;
                    }
                }
            }
        });
        let start = match store.is_member() {
            true => founding.start.clone(),
            false => joining::begin(&bus, &config.membership, &founding.start).await?,
        };
        let options = DriverOptions {
            start,
            ..founding.clone()
        };
        let last_map = Arc::new(last_map);
        let wire = Wire {
            bus: bus.clone(),
            last_map: Arc::clone(&last_map),
        };
        let driver = Driver::start(store, wire, options).await;
        let driver = driver.map_err(|error| Failure::of_open(&error, &config.data))?;
        if let Some(map) = &remembered {
            driver.remind(map);
        }
        let _first = hearing.set(driver.clone());
        bus.seek(config.membership.contacts());
        driver.catch_up().await;
        Ok(Self {
            driver,
            bus,
            address: address.into(),
            data: config.data.as_path().into(),
            recovered: recovered.map(Into::into),
            backups: Backups::default(),
            last_map,
            remembers_map,
            room: Arc::default(),
        })
    }

    /// What is to be said if its store was recovered from its archive.
    pub fn recovered(&self) -> Option<&str> {
        self.recovered.as_deref()
    }

    /// Its id, as operators see it.
    pub fn id(&self) -> NodeId {
        self.driver.id()
    }
}

/// Where the bus of a node listens whose clients' port is `port`. A node without credentials that founds a cluster
/// keeps it to loopback, wherever clients reach it: no node from elsewhere could be known to be of the cluster.
pub(super) fn bus_address(config: &Config, port: u16) -> Result<SocketAddr, Failure> {
    let Some(bus_port) = port.checked_add(PORT_OFFSET) else {
        return Err(Failure::new(
            format!("There is no port for the bus, which is {PORT_OFFSET} above --port {port}."),
            format!("Give a --port of at most {}", u16::MAX - PORT_OFFSET),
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
    store: &Opened<FileStorage, NativeRuntime>,
    address: &str,
) -> Result<Bus, Failure> {
    let listen = bus_address(config, port)?;
    let secret = config.membership.secret_file.as_deref();
    let tls = config.membership.bus_tls();
    let bus = BusConfig {
        announce: Some(address.into()),
        is_member: store.is_member(),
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

impl Backend for Member {
    type Cluster = Self;

    fn cluster(&self) -> Option<&Self> {
        Some(self)
    }

    async fn execute(&self, batch: Vec<Command>, how: Consistency) -> Vec<Reply> {
        self.driver.execute(batch, how).await
    }

    async fn execute_some(&self, batch: &mut Vec<Command>, how: Consistency) -> Vec<Reply> {
        self.driver.execute_some(batch, how).await
    }

    async fn execute_blocking(
        &self,
        command: Command,
        how: Consistency,
        cancel: impl Future<Output = Reply> + Send,
    ) -> Reply {
        self.driver.execute_blocking(command, how, cancel).await
    }

    async fn execute_blocking_with(
        &self,
        command: Command,
        how: Consistency,
        permit: Arc<dyn Permit>,
        cancel: impl Future<Output = Reply> + Send,
    ) -> Reply {
        self.driver
            .execute_blocking_with(command, how, permit, cancel)
            .await
    }

    fn execute_now(&self, command: &Command, how: Consistency, out: &mut Encoder<'_>) -> bool {
        self.driver.execute_now(command, how, out)
    }

    fn prefetch<'a>(&self, database: u8, keys: impl Iterator<Item = &'a [u8]>) {
        // The second word of a command may be anything, such as a long script.
        let keys = keys.filter(|key| key.len() <= PREFETCHED_KEY_BYTES_MAX);
        self.driver
            .store()
            .prefetch(keys.map(|key| (database, key)));
    }

    async fn archive(&self, asked: Asked) -> Reply {
        archive::answer(self.driver.store().archiver(), asked).await
    }

    fn set_memory(&self, bytes: u64) {
        let wanted = usize::try_from(bytes).unwrap_or(usize::MAX);
        let present = self.driver.store().db().set_memory_bytes(wanted);
        let (wanted, present) = (human(bytes), human(present as u64));
        if wanted != present {
            tracing::warn!(
                "maxmemory {wanted}: the hash table and the least of the rest take {present} until the node is started again"
            );
        } else {
            tracing::info!(
                "maxmemory {wanted}: caches follow at once; the hash table, and memtables beyond what the node was started with, when it is started again"
            );
        }
    }

    fn remove_expired(&self, removes: bool) {
        self.driver.remove_expired(removes);
    }

    fn set_collection_limits(&self, limits: Limits) {
        self.driver.store().set_limits(limits);
    }

    fn serve(&self, shared: &Arc<Shared>) {
        let driver = self.driver.clone();
        let (events, notifier) = KeyEvents::new(&shared.hub, move |range| driver.leads(range));
        self.driver.watch(notifier);
        if shared.key_events.set(events).is_err() {
            tracing::error!("a server was given two nodes: changes of keys are told of the first");
        }
        super::messages::receive_from(&self.bus, &shared.hub);
    }

    async fn stats(&self) -> Stats {
        let driven = self.driver.stats();
        let mut stats = stats_of(&driven.store);
        stats.archive = self.driver.store().archiver().stats();
        stats.more.extend(archive::figures(&stats.archive));
        if let Some(trouble) = self.trouble() {
            stats.disk_full = trouble.full;
            stats.read_only = Some(trouble.to_string());
        }
        stats.warning = self.warning();
        stats.disk_full |= stats.warning.is_some();
        // With the log and the archive, where the file system tells.
        if let Some(bytes) = surroundings::taken_bytes(&self.data).await {
            stats.disk_bytes = bytes;
        }
        let refused = self.bus.refusals().into_iter();
        let refused = refused.map(|(_, count)| count).sum();
        let counter = |name, help, value| Figure {
            name,
            help,
            is_counter: true,
            value,
        };
        stats.more.push(Figure {
            name: "recovered_from_archive",
            help: "1 if the store was recovered from its archive when the node was started.",
            is_counter: false,
            value: u64::from(self.recovered.is_some()),
        });
        stats.more.extend([
            counter(
                "elections",
                "Ranges that this node became the leader of.",
                driven.elections,
            ),
            counter(
                "range_appends",
                "Appends of ranges to the log.",
                driven.appends,
            ),
            counter(
                "quorum_waits",
                "Requests asked again for want of a leader or of replicas.",
                driven.quorum_waits,
            ),
            counter(
                "forwards",
                "Requests sent on to other nodes.",
                driven.forwards,
            ),
            counter(
                "refused_writes",
                "Writes refused before they were appended.",
                driven.refused,
            ),
            counter(
                "unknown_writes",
                "Writes whose outcome was called unknown.",
                driven.unknown,
            ),
            counter(
                "bus_refused",
                "Connections that the bus has refused or cut: the log says why.",
                refused,
            ),
            counter(
                "bus_dropped_messages",
                "Published messages that were dropped because a node was stalled or unreachable.",
                self.bus.dropped_messages(),
            ),
            counter(
                "snapshots_sent",
                "Snapshots of ranges begun for other nodes.",
                driven.snapshots,
            ),
            counter(
                "replaced_copies",
                "Copies that differed from the others, of ranges led here: they are made anew.",
                driven.replaced_copies,
            ),
            counter(
                "undecided_ranges",
                "Times that copies of a range led here differed, and no state was that of most.",
                driven.undecided_ranges,
            ),
            counter(
                "lost_writes",
                "Writes taken here that are not in their range any more: see lost-writes.txt.",
                driven.lost_writes,
            ),
        ]);
        stats
    }

    async fn databases(&self) -> Option<Databases> {
        let ranges: Vec<RangeId> = (0..RangeId::from(RANGE_COUNT)).collect();
        let counted = self.driver.store().databases(&ranges);
        tokio::time::timeout(COUNT_WITHIN, counted).await.ok()?.ok()
    }

    async fn step_down(&self) {
        self.driver.step_down().await;
    }

    async fn close(&self) -> Result<()> {
        let closed = self.driver.close().await;
        self.bus.close().await;
        closed
    }
}

impl Cluster for Member {
    fn view(&self) -> Arc<View> {
        self.driver.view()
    }

    async fn confirm_map(&self) -> bool {
        let view = self.driver.view();
        let is_alone = view.map.as_ref().is_some_and(|map| map.members.len() == 1);
        // There is no other node to ask.
        (is_alone && self.driver.leads(META)) || self.driver.confirm_map().await
    }

    async fn lagging(&self, ranges: Vec<RangeId>) -> Vec<RangeId> {
        self.driver.lagging(ranges).await
    }

    fn remembers_map(&self) -> bool {
        self.remembers_map
    }

    fn leads(&self, range: RangeId) -> bool {
        self.driver.leads(range)
    }

    fn holds(&self, range: RangeId) -> bool {
        self.driver.store().holds(range)
    }

    fn address(&self) -> &str {
        &self.address
    }

    fn ranges(&self) -> Vec<RangeStatus> {
        self.driver.ranges()
    }

    fn links(&self) -> Vec<Link> {
        let links = self.bus.links().into_iter();
        links
            .map(|link| Link {
                node: link.node,
                is_connected: link.state == LinkState::Connected,
                connected_for_ms: link.connected_for_ms,
                queued_bytes: link.queued_bytes,
                sent_bytes: link.sent_bytes,
                received_bytes: link.received_bytes,
                dropped: link.dropped,
            })
            .collect()
    }

    fn trouble(&self) -> Option<Trouble> {
        let failure = self.driver.failure();
        let stopped = failure.is_some();
        let error = failure.or_else(|| self.driver.trouble());
        error.map(|error| Trouble::of(&error, stopped))
    }

    fn warning(&self) -> Option<String> {
        let of_archive = || standing::of_archive(&self.driver.store().archiver().stats());
        self.room.warning().or_else(of_archive)
    }

    fn clock_ahead_ms(&self) -> i64 {
        self.bus.clock_ahead_ms()
    }

    async fn propose(&self, proposal: Proposal) -> Result<()> {
        self.driver.propose(proposal).await
    }

    fn publish(&self, published: &Published) -> Backlog {
        self.bus.publish(published)
    }

    fn hand_over(&self, range: RangeId, to: Option<NodeId>) {
        self.driver.hand_over(range, to);
    }

    async fn recover(&self, range: RangeId) -> Result<()> {
        self.driver.recover(range).await
    }

    async fn begin_anew(&self, range: RangeId) -> Result<()> {
        self.driver.begin_anew(range).await
    }

    async fn backup(&self, range: RangeId) -> Result<OpenBackup> {
        let permit = self.backups.permit()?;
        let backup = self.driver.backup(range).await?;
        Ok(self.backups.open(permit, range, backup))
    }

    async fn backup_all(&self) -> Result<Option<PinnedRanges>> {
        let permit = self.backups.permit()?;
        let backup = self.driver.backup_all().await?;
        Ok(backup.map(|backup| self.backups.hold(permit, backup)))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::server::Cli;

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
