//! WATCH. Keys are registered with the leader of their range, which counts the writes to them and runs the transaction.
//!
//! A transaction aborts unless all of its watches are found untouched on the node that runs it. Losing a registration,
//! to a new leader or to the end of its lease, is therefore always safe.

mod registry;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;

use super::remote::calls::{Procedure, WatchCall, encode};
use super::response::into_reply;
use super::rounds::retry::Attempts;
use super::{Cluster, Consistency, Env, Handles, Logs, Rounds, Shards};
use crate::ring::effect::Outcome;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::node::Said;
use registry::{Registry, Scope};
use trilith_redis::command::{
    Command, DATABASES, KeyspaceListener, Reply, WatchRegistration, WatchResult, WatchedKey,
};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{Runtime, Storage};

/// How long a leader keeps another node's watch, in case that node is gone. Leases are renewed several times as often.
const LEASE_MS: u64 = 30_000;

#[derive(Default)]
struct Remote {
    /// By number.
    held: BTreeMap<u64, RemoteWatch>,
    /// Those that have ended since the last tick.
    ended: SortedMap<NodeId, Vec<u64>>,
}

/// A watch that is registered with another node.
struct RemoteWatch {
    node: NodeId,
    database: u8,
    keys: Vec<Bytes>,
}

/// A client's watch.
struct Registration {
    registry: Arc<Registry>,
    remote: Arc<Mutex<Remote>>,
    id: u128,
}

/// The node that has registered the keys, and the reply of [`Command::Watch`] for them.
type Registered = (NodeId, Reply);

fn id_of(origin: NodeId, number: u64) -> u128 {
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
        if let Some(RemoteWatch { node, .. }) = remote.held.remove(&number) {
            remote.ended.entry(node).or_default().push(number);
        }
    }
}

/// A node's watches: those that are registered here, and those that its clients hold elsewhere.
pub struct Watches<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    rounds: Arc<Rounds<S, R>>,
    registry: Arc<Registry>,
    remote: Arc<Mutex<Remote>>,
    next_number: AtomicU64,
}

impl<S: Storage, R: Runtime> Watches<S, R> {
    pub fn new(handles: &Handles<S, R>, rounds: &Arc<Rounds<S, R>>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            rounds: Arc::clone(rounds),
            registry: Arc::default(),
            remote: Arc::default(),
            // A random start keeps the numbers of this process apart from those of earlier ones.
            next_number: AtomicU64::new(handles.env.runtime.seed()),
        }
    }

    pub fn watcher(&self) -> Arc<dyn KeyspaceListener> {
        self.registry.clone()
    }

    pub fn key_count(&self) -> usize {
        self.registry.key_count()
    }

    /// The number of distinct keys that the clients of this node watch, wherever they are registered.
    pub fn client_key_count(&self) -> usize {
        let me = self.env.id;
        let mut all = self.registry.keys_of(id_of(me, 0)..=id_of(me, u64::MAX));
        for RemoteWatch { database, keys, .. } in self.remote.lock().held.values() {
            all.extend(keys.iter().map(|key| (*database, key.clone())));
        }
        SortedSet::from_vec(all).len()
    }

    pub async fn watch_keys(
        &self,
        database: u8,
        keys: Vec<Bytes>,
    ) -> Result<Vec<WatchResult>, Reply> {
        let mut by_range: SortedMap<RangeId, Vec<Bytes>> = SortedMap::new();
        for key in keys {
            by_range
                .entry(self.env.mode.range_of(&key))
                .or_default()
                .push(key);
        }
        let mut watches = Vec::with_capacity(by_range.len());
        for (range, keys) in by_range {
            watches.push(self.watch_in(range, database, keys).await?);
        }
        Ok(watches)
    }

    async fn watch_in(
        &self,
        range: RangeId,
        database: u8,
        keys: Vec<Bytes>,
    ) -> Result<WatchResult, Reply> {
        let mut attempts = Attempts::default();
        loop {
            // Each attempt has its own id, so that one which arrives late cannot replace another.
            let number = self.next_number.fetch_add(1, Relaxed);
            let (id, registry) = (id_of(self.env.id, number), Arc::clone(&self.registry));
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
            let registered = match self.shards.leads(range) || !self.cluster.is_upgraded() {
                true => self.register(range, call, u64::MAX).await,
                false => {
                    (Procedure::Watch(call).call(&self.logs.replicated, range, 0, u64::MAX)).await
                }
            };
            if let Ok((node, marks)) = registered {
                if node != self.env.id {
                    let keys = keys.clone();
                    let watch = RemoteWatch {
                        node,
                        database,
                        keys,
                    };
                    self.remote.lock().held.insert(number, watch);
                }
                let keys = WatchedKey::from_reply(database, &keys, marks)?;
                return Ok(WatchResult { keys, registration });
            }
            // A watch has no effect, so it can always be repeated.
            let retried = self.rounds.retry(&Outcome::NotLeader(None), &mut attempts);
            if let Some(response) = retried.await {
                return Err(into_reply(response));
            }
        }
    }

    pub async fn serve(&self, range: RangeId, call: WatchCall) -> Result<Bytes, Outcome> {
        let registered = self
            .register(range, call, self.env.now_ms() + LEASE_MS)
            .await?;
        Ok(encode(&registered))
    }

    /// Reads the fingerprints, and then registers the keys. In this order, no write that was acknowledged before WATCH
    /// is still to be applied here, and a write in between shows in the fingerprints unless it changed nothing.
    async fn register(
        &self,
        range: RangeId,
        call: WatchCall,
        until_ms: u64,
    ) -> Result<Registered, Outcome> {
        let WatchCall { id, database, keys } = call;
        if database >= DATABASES {
            return Err(Outcome::NotLeader(None));
        }
        let read = Command::Watch(keys.clone()).in_database(database);
        let marks = (self.rounds).run_on(range, &read, Consistency::default());
        let marks = into_reply(marks.await);
        match self.shards.term_as_leader(range) {
            Some(term) => {
                let scope = Scope {
                    database,
                    range,
                    term,
                    until_ms,
                };
                self.registry.add(id, &keys, scope);
            }
            None if self.cluster.is_upgraded() => return Err(Outcome::NotLeader(None)),
            // The leader may not know calls. Without a registration the transaction aborts.
            None => {}
        }
        Ok((self.env.id, marks))
    }

    /// Whether no write to a command's watched keys was applied since they were registered. This covers all earlier
    /// writes only if the log is applied, and nothing is appended before the command.
    pub fn are_intact(&self, command: &Command) -> bool {
        let Command::Exec(transaction) = command else {
            return true;
        };
        transaction.registration_ids().all(|id| {
            let scope = self.registry.untouched(id);
            scope.is_some_and(|scope| self.shards.term_as_leader(scope.range) == Some(scope.term))
        })
    }

    /// Tells leaders which of this node's watches have ended and, if `renews`, which are still held.
    pub fn maintain(&self, renews: bool) {
        let mut news: SortedMap<NodeId, (Vec<u64>, Vec<u64>)> = SortedMap::new();
        {
            let mut remote = self.remote.lock();
            for (node, ended) in std::mem::take(&mut remote.ended) {
                news.entry(node).or_default().0 = ended;
            }
            for (&number, watch) in remote.held.iter().take_while(|_| renews) {
                news.entry(watch.node).or_default().1.push(number);
            }
        }
        for (node, (ended, renewed)) in news {
            self.cluster.notify(node, Said::Watches { ended, renewed });
        }
        if renews {
            self.registry.expire(self.env.now_ms());
        }
    }

    pub fn note_remote(&self, from: NodeId, ended: &[u64], renewed: &[u64]) {
        let (registry, id) = (&self.registry, |number: &u64| id_of(from, *number));
        registry.remove(ended.iter().map(id));
        registry.renew(renewed.iter().map(id), self.env.now_ms() + LEASE_MS);
    }
}
