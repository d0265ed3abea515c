//! The Redis replicas that are connected to this node, for INFO, ROLE and WAIT.

mod handshake;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use event_listener::Event;
use parking_lot::Mutex;
use trilith_redis::command::Reply;
use trilith_session::clients::Origin;

pub use handshake::{Handshake, acknowledged_offset};

/// The INFO field name of each replica. The number of replicas is limited, as each holds buffers and pins a snapshot.
const INFO_FIELDS: [&str; 16] = [
    "slave0", "slave1", "slave2", "slave3", "slave4", "slave5", "slave6", "slave7", "slave8",
    "slave9", "slave10", "slave11", "slave12", "slave13", "slave14", "slave15",
];

const TOO_MANY_REPLICAS: Reply =
    Reply::error("ERR this node already serves 16 replicas: disconnect one, or use another node");

/// A connected Redis replica, which stays registered until it is dropped.
#[derive(Debug)]
pub struct Replica {
    host: String,
    port: u16,
    /// Whether the replica has received the snapshot.
    pub is_online: AtomicBool,
    /// The highest offset that the replica has acknowledged.
    pub offset: AtomicU64,
    /// Seconds since the replica was last seen to be alive.
    pub idle_s: AtomicU64,
    acknowledgements: Arc<Acknowledgements>,
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.acknowledgements.notify();
    }
}

/// Coordinates the clients that wait for acknowledgements.
#[derive(Debug, Default)]
pub struct Acknowledgements {
    /// The highest offset for which REPLCONF GETACK was sent.
    requested: AtomicU64,
    changed: Event,
}

impl Acknowledgements {
    /// Whether the caller has to request the acknowledgement of `offset`, because no other client has.
    pub(crate) fn claim_request(&self, offset: u64) -> bool {
        self.requested.fetch_max(offset, Relaxed) < offset
    }

    /// Wakes the waiting clients. Call after a replica has acknowledged an offset or disconnected.
    pub fn notify(&self) {
        self.changed.notify(usize::MAX);
    }

    pub(crate) async fn wait_until(&self, is_done: impl Fn() -> bool) {
        loop {
            let listener = self.changed.listen();
            if is_done() {
                return;
            }
            listener.await;
        }
    }
}

/// The registry of connected Redis replicas, with replication counters.
#[derive(Debug, Default)]
pub struct Replicas {
    connected: Mutex<Vec<Weak<Replica>>>,
    /// The clients that wait in WAIT.
    pub acknowledgements: Arc<Acknowledgements>,
    /// The number of full synchronisations started.
    pub full_syncs: AtomicU64,
    /// The number of full synchronisations for which the replica had requested a partial one.
    pub denied_partial_syncs: AtomicU64,
    /// Bytes of snapshots and commands sent.
    pub sent_bytes: AtomicU64,
}

impl Replicas {
    /// Registers a new replica, unless the limit is reached.
    pub fn register(&self, handshake: &Handshake, origin: &Origin) -> Result<Arc<Replica>, Reply> {
        let mut connected = self.connected.lock();
        connected.retain(|replica| replica.strong_count() > 0);
        if connected.len() >= INFO_FIELDS.len() {
            return Err(TOO_MANY_REPLICAS);
        }
        let peer = || match origin.ip() {
            Some(ip) => ip.to_canonical().to_string(),
            None => "localhost".into(),
        };
        let replica = Arc::new(Replica {
            host: handshake.host.clone().unwrap_or_else(peer),
            port: handshake.port,
            is_online: false.into(),
            offset: 0.into(),
            idle_s: 0.into(),
            acknowledgements: Arc::clone(&self.acknowledgements),
        });
        connected.push(Arc::downgrade(&replica));
        Ok(replica)
    }

    pub(crate) fn all(&self) -> Vec<Arc<Replica>> {
        let connected = self.connected.lock();
        connected.iter().filter_map(Weak::upgrade).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    /// The number of replicas that have loaded their snapshot and acknowledged `offset`.
    pub fn count_acked(&self, offset: u64) -> usize {
        let has_offset = |replica: &Arc<Replica>| {
            replica.is_online.load(Relaxed) && replica.offset.load(Relaxed) >= offset
        };
        self.all().into_iter().filter(has_offset).count()
    }

    /// Whether `needed` replicas, or all connected ones, have acknowledged `offset`.
    pub(crate) fn has_enough_acks(&self, offset: u64, needed: usize) -> bool {
        self.count_acked(offset) >= needed.min(self.all().len())
    }

    pub(crate) fn info_fields(&self) -> Vec<(&'static str, String)> {
        let describe = |replica: Arc<Replica>| {
            let Replica { host, port, .. } = &*replica;
            let is_online = replica.is_online.load(Relaxed);
            let state = if is_online { "online" } else { "send_bulk" };
            let (offset, lag) = (replica.offset.load(Relaxed), replica.idle_s.load(Relaxed));
            format!("ip={host},port={port},state={state},offset={offset},lag={lag}")
        };
        let descriptions = self.all().into_iter().map(describe);
        INFO_FIELDS.into_iter().zip(descriptions).collect()
    }

    pub(crate) fn role_entries(&self) -> Vec<Reply> {
        let describe = |replica: Arc<Replica>| {
            let fields = [
                replica.host.clone(),
                replica.port.to_string(),
                replica.offset.load(Relaxed).to_string(),
            ];
            Reply::Array(fields.map(Reply::text).into())
        };
        let all = self.all().into_iter();
        all.filter(|replica| replica.is_online.load(Relaxed))
            .map(describe)
            .collect()
    }

    /// The counters, for the Stats section of INFO.
    pub fn stats(&self) -> [(&'static str, u64); 4] {
        [
            ("sync_full", self.full_syncs.load(Relaxed)),
            ("sync_partial_ok", 0),
            ("sync_partial_err", self.denied_partial_syncs.load(Relaxed)),
            ("total_net_repl_output_bytes", self.sent_bytes.load(Relaxed)),
        ]
    }
}
