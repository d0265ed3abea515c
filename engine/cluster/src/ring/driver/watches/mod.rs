//! WATCH. Keys are registered with the leader of their range, which counts the writes to them and runs the transaction.
//!
//! A transaction aborts unless all of its watches are registered and unmodified on the node that runs it. Losing a
//! registration through a leader change or lease expiry is therefore always safe.

mod registry;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;

use super::proposer::retry::Attempts;
use super::remote::calls::{CallPayload, WatchCall, encode};
use super::response::into_reply;
use super::{Cluster, Consistency, Env, Handles, Logs, Proposer, Shards};
use crate::ring::effect::Outcome;
use crate::ring::ids::{NodeId, RangeId, Term};
use crate::ring::mux::{CallOptions, PeerMessage};
use crate::ring::replica::Replica;
use registry::{Registry, WatchScope};
use trilith_redis::command::{
    Command, DATABASES, KeyspaceListener, Reply, WatchRegistration, WatchResult, WatchedKey,
};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{Runtime, Storage};

/// How long a leader keeps another node's watch without a renewal, so that the watches of a failed node expire. Renewals
/// are sent several times per lease.
const LEASE_MS: u64 = 30_000;

/// The watches that this node's clients have registered with other nodes.
#[derive(Default)]
struct RemoteWatches {
    /// Active watches, by sequence number.
    active: BTreeMap<u64, RemoteWatch>,
    /// The numbers of the watches that have ended since the last tick, by the node that they were registered with.
    ended: SortedMap<NodeId, Vec<u64>>,
}

struct RemoteWatch {
    node: NodeId,
    database: u8,
    keys: Vec<Bytes>,
}

/// A handle to a client's watch, which unregisters the watch when dropped.
struct Registration {
    registry: Arc<Registry>,
    remote: Arc<Mutex<RemoteWatches>>,
    id: u128,
}

/// The node that registered the keys, and their fingerprints (the reply to [`Command::Watch`]).
type WatchResponse = (NodeId, Reply);

fn watch_id(origin: NodeId, number: u64) -> u128 {
    u128::from(origin.0) << 64 | u128::from(number)
}

impl WatchRegistration for Registration {
    fn id(&self) -> u128 {
        self.id
    }
}

impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "watch {:032x}", self.id)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.remove([self.id]);
        let (mut remote, number) = (self.remote.lock(), self.id as u64);
        if let Some(RemoteWatch { node, .. }) = remote.active.remove(&number) {
            remote.ended.entry(node).or_default().push(number);
        }
    }
}

/// A node's `WATCH` state: watches that are registered locally, and watches of its clients on other nodes.
pub struct Watches<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    proposer: Arc<Proposer<S, R>>,
    registry: Arc<Registry>,
    remote: Arc<Mutex<RemoteWatches>>,
    next_number: AtomicU64,
}

impl<S: Storage, R: Runtime> Watches<S, R> {
    pub fn new(handles: &Handles<S, R>, proposer: &Arc<Proposer<S, R>>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            proposer: Arc::clone(proposer),
            registry: Arc::default(),
            remote: Arc::default(),
            // A random start keeps this process's watch numbers distinct from those of earlier processes.
            next_number: AtomicU64::new(handles.env.runtime.seed()),
        }
    }

    pub fn listener(&self) -> Arc<dyn KeyspaceListener> {
        self.registry.clone()
    }

    pub fn key_count(&self) -> usize {
        self.registry.key_count()
    }

    /// The number of distinct keys that the clients of this node watch, wherever they are registered.
    pub fn client_key_count(&self) -> usize {
        let own_ids = watch_id(self.env.id, 0)..=watch_id(self.env.id, u64::MAX);
        let mut watched = self.registry.keys_of(own_ids);
        for RemoteWatch { database, keys, .. } in self.remote.lock().active.values() {
            watched.extend(keys.iter().map(|key| (*database, key.clone())));
        }
        SortedSet::from_vec(watched).len()
    }

    pub async fn watch_keys(
        &self,
        database: u8,
        keys: Vec<Bytes>,
    ) -> Result<Vec<WatchResult>, Reply> {
        let mut by_range: SortedMap<RangeId, Vec<Bytes>> = SortedMap::new();
        for key in keys {
            let range = self.env.mode.range_of(&key);
            by_range.entry(range).or_default().push(key);
        }
        let mut watches = Vec::with_capacity(by_range.len());
        for (range, keys) in by_range {
            watches.push(self.watch_in_range(range, database, keys).await?);
        }
        Ok(watches)
    }

    async fn watch_in_range(
        &self,
        range: RangeId,
        database: u8,
        keys: Vec<Bytes>,
    ) -> Result<WatchResult, Reply> {
        let mut attempts = Attempts::default();
        loop {
            // Each attempt has its own ID, so that a delayed attempt cannot replace a later one.
            let number = self.next_number.fetch_add(1, Relaxed);
            let (id, registry) = (watch_id(self.env.id, number), Arc::clone(&self.registry));
            let remote = Arc::clone(&self.remote);
            let registration = Arc::new(Registration {
                registry,
                remote,
                id,
            });
            let call = WatchCall {
                id,
                database,
                keys: keys.clone(),
            };
            let registered = match self.shards.leads(range) || !self.cluster.supports_semantics_v4()
            {
                true => self.register(range, call, u64::MAX).await,
                false => {
                    (CallPayload::Watch(call).call(
                        &self.logs.replicated,
                        range,
                        CallOptions::READ_ONLY,
                    ))
                    .await
                }
            };
            if let Ok((node, fingerprints)) = registered {
                if node != self.env.id {
                    let keys = keys.clone();
                    let watch = RemoteWatch {
                        node,
                        database,
                        keys,
                    };
                    self.remote.lock().active.insert(number, watch);
                }
                let keys = WatchedKey::from_reply(database, &keys, fingerprints)?;
                return Ok(WatchResult { keys, registration });
            }
            // `WATCH` changes no data, so a retry is always safe.
            let retry = self
                .proposer
                .retry(&Outcome::NotLeader(None), &mut attempts);
            if let Some(response) = retry.await {
                return Err(into_reply(response));
            }
        }
    }

    pub async fn serve(&self, range: RangeId, call: WatchCall) -> Result<Bytes, Outcome> {
        let lease_end_ms = self.env.now_ms() + LEASE_MS;
        Ok(encode(&self.register(range, call, lease_end_ms).await?))
    }

    /// Reads the keys' fingerprints (of value and expiry time), and then registers the keys. This order ensures that every
    /// write acknowledged before `WATCH` has been applied locally. A write in between shows in the fingerprints, unless it
    /// changed nothing.
    async fn register(
        &self,
        range: RangeId,
        call: WatchCall,
        lease_end_ms: u64,
    ) -> Result<WatchResponse, Outcome> {
        let WatchCall { id, database, keys } = call;
        if database >= DATABASES {
            return Err(Outcome::NotLeader(None));
        }
        let read = Command::Watch(keys.clone()).in_database(database);
        // The leadership need not be confirmed yet: the transaction aborts unless it runs in the same term.
        let current_term = self
            .shards
            .inspect(range, Replica::caught_up_leader_term)
            .flatten();
        let consistency = Consistency {
            weak: current_term.is_some(),
            ..Consistency::default()
        };
        let fingerprints =
            into_reply((self.proposer.run_on_range(range, &read, consistency)).await);
        let is_same_term = |&term: &Term| current_term.is_none_or(|current| current == term);
        match self.shards.term_as_leader(range).filter(is_same_term) {
            Some(term) => {
                let scope = WatchScope {
                    database,
                    range,
                    term,
                    lease_end_ms,
                };
                self.registry.add(id, &keys, scope);
            }
            None if self.cluster.supports_semantics_v4() => return Err(Outcome::NotLeader(None)),
            // During an upgrade, the leader may not support remote registration. Without a registration, the transaction
            // aborts.
            None => {}
        }
        Ok((self.env.id, fingerprints))
    }

    /// Whether no write to a command's watched keys has been applied since they were registered. The result covers all
    /// earlier writes only if the whole log is applied and nothing is appended before the command.
    pub fn are_keys_unmodified(&self, command: &Command) -> bool {
        let Command::Exec(transaction) = command else {
            return true;
        };
        transaction.registration_ids().all(|id| {
            let scope = self.registry.scope_if_unmodified(id);
            scope.is_some_and(|scope| self.shards.term_as_leader(scope.range) == Some(scope.term))
        })
    }

    /// Notifies leaders of this node's ended watches. With `renew`, also renews the leases of its active watches, and
    /// removes the watches registered here whose leases have expired.
    pub fn update_leases(&self, renew: bool) {
        let mut updates: SortedMap<NodeId, (Vec<u64>, Vec<u64>)> = SortedMap::new();
        {
            let mut remote = self.remote.lock();
            for (node, ended) in std::mem::take(&mut remote.ended) {
                updates.entry(node).or_default().0 = ended;
            }
            for (&number, watch) in remote.active.iter().take_while(|_| renew) {
                updates.entry(watch.node).or_default().1.push(number);
            }
        }
        for (node, (ended, renewed)) in updates {
            self.cluster
                .notify(node, PeerMessage::Watches { ended, renewed });
        }
        if renew {
            self.registry.expire(self.env.now_ms());
        }
    }

    pub fn on_remote_update(&self, from: NodeId, ended: &[u64], renewed: &[u64]) {
        let (registry, id) = (&self.registry, |number: &u64| watch_id(from, *number));
        registry.remove(ended.iter().map(id));
        registry.renew(renewed.iter().map(id), self.env.now_ms() + LEASE_MS);
    }
}
