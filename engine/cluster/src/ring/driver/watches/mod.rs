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
use serde::{Deserialize, Serialize};

use super::calls::{Procedure, encode};
use super::inner::Inner;
use super::retry::Attempts;
use super::view::Consistency;
use crate::ring::effect::Outcome;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::node::Said;
use registry::{Registry, Scope};
use trilith_redis::command::{
    Command, DATABASES, Reply, Watch, WatchRegistration, Watched, Watcher,
};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{Runtime, Storage};

/// How long a leader keeps another node's watch, in case that node is gone. Leases are renewed several times as often.
const LEASE_MS: u64 = 30_000;

/// A node's watches: those that are registered here, and those that its clients hold elsewhere.
pub(super) struct Watches {
    registry: Arc<Registry>,
    remote: Mutex<Remote>,
    next_number: AtomicU64,
}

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
    watches: Arc<Watches>,
    id: u128,
}

/// Asks a leader to register keys of its range.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct WatchCall {
    id: u128,
    database: u8,
    keys: Vec<Bytes>,
}

/// The node that has registered the keys, and the reply of [`Command::Watch`] for them.
type Registered = (NodeId, Reply);

fn id_of(origin: NodeId, number: u64) -> u128 {
    u128::from(origin.0) << 64 | u128::from(number)
}

impl Watches {
    /// `salt` keeps the numbers of this run apart from those of others.
    pub(super) fn new(salt: u64) -> Self {
        Self {
            registry: Arc::default(),
            remote: Mutex::default(),
            next_number: AtomicU64::new(salt),
        }
    }

    pub(super) fn watcher(&self) -> Arc<dyn Watcher> {
        self.registry.clone()
    }

    pub(super) fn key_count(&self) -> usize {
        self.registry.key_count()
    }

    /// The number of distinct keys that the clients of this node watch, wherever they are registered.
    pub(super) fn client_key_count(&self, me: NodeId) -> usize {
        let mut all = self.registry.keys_of(id_of(me, 0)..=id_of(me, u64::MAX));
        for RemoteWatch { database, keys, .. } in self.remote.lock().held.values() {
            all.extend(keys.iter().map(|key| (*database, key.clone())));
        }
        SortedSet::of(all).len()
    }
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
        self.watches.registry.remove([self.id]);
        let (mut remote, number) = (self.watches.remote.lock(), self.id as u64);
        if let Some(RemoteWatch { node, .. }) = remote.held.remove(&number) {
            remote.ended.entry(node).or_default().push(number);
        }
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn watch_keys(
        self: &Arc<Self>,
        database: u8,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Watch>, Reply> {
        let mut by_range: SortedMap<RangeId, Vec<Bytes>> = SortedMap::new();
        for key in keys {
            by_range
                .entry(self.mode.range_of(&key))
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
        self: &Arc<Self>,
        range: RangeId,
        database: u8,
        keys: Vec<Bytes>,
    ) -> Result<Watch, Reply> {
        let mut attempts = Attempts::default();
        loop {
            // Each attempt has its own id, so that one which arrives late cannot replace another.
            let number = self.watches.next_number.fetch_add(1, Relaxed);
            let (id, watches) = (id_of(self.id, number), Arc::clone(&self.watches));
            let registration = Arc::new(Registration { watches, id });
            let call = WatchCall {
                id,
                database,
                keys: keys.clone(),
            };
            let registered = match self.leads(range) || !self.is_upgraded() {
                true => self.register(range, call, u64::MAX).await,
                false => self.call(range, Procedure::Watch(call), 0).await,
            };
            match registered {
                Ok((node, marks)) => {
                    if node != self.id {
                        let watch = RemoteWatch {
                            node,
                            database,
                            keys: keys.clone(),
                        };
                        self.watches.remote.lock().held.insert(number, watch);
                    }
                    let keys = Watched::from_reply(database, &keys, marks)?;
                    return Ok(Watch { keys, registration });
                }
                // A watch has no effect, so it can always be repeated.
                Err(_) => (self.retry(&Outcome::NotLeader(None), &mut attempts)).await?,
            }
        }
    }

    pub(super) async fn serve_watch(
        self: &Arc<Self>,
        range: RangeId,
        call: WatchCall,
    ) -> Result<Bytes, Outcome> {
        let registered = self.register(range, call, self.now_ms() + LEASE_MS).await?;
        Ok(encode(&registered))
    }

    /// Reads the fingerprints, and then registers the keys. In this order, no write that was acknowledged before WATCH
    /// is still to be applied here, and a write in between shows in the fingerprints unless it changed nothing.
    async fn register(
        self: &Arc<Self>,
        range: RangeId,
        call: WatchCall,
        until_ms: u64,
    ) -> Result<Registered, Outcome> {
        let WatchCall { id, database, keys } = call;
        if database >= DATABASES {
            return Err(Outcome::NotLeader(None));
        }
        let read = Command::Watch(keys.clone()).in_database(database);
        let marks = match self.operation_on(range, 0, &read, self.bounds()) {
            Ok(op) => self.run_op(op, Consistency::default()).await,
            Err(reply) => reply,
        };
        match self.term_as_leader(range) {
            Some(term) => {
                let scope = Scope {
                    database,
                    range,
                    term,
                    until_ms,
                };
                self.watches.registry.add(id, &keys, scope);
            }
            None if self.is_upgraded() => return Err(Outcome::NotLeader(None)),
            // The leader may not know calls. Without a registration the transaction aborts.
            None => {}
        }
        Ok((self.id, marks))
    }

    /// Whether no write to a command's watched keys was applied since they were registered. This covers all earlier
    /// writes only if the log is applied, and nothing is appended before the command.
    pub(super) fn watches_hold(&self, command: &Command) -> bool {
        let Command::Exec(transaction) = command else {
            return true;
        };
        transaction.registration_ids().all(|id| {
            let scope = self.watches.registry.untouched(id);
            scope.is_some_and(|scope| self.term_as_leader(scope.range) == Some(scope.term))
        })
    }

    /// Tells leaders which of this node's watches have ended and, if `renews`, which are still held.
    pub(super) fn maintain_watches(&self, renews: bool) {
        let mut news: SortedMap<NodeId, (Vec<u64>, Vec<u64>)> = SortedMap::new();
        {
            let mut remote = self.watches.remote.lock();
            for (node, ended) in std::mem::take(&mut remote.ended) {
                news.entry(node).or_default().0 = ended;
            }
            for (&number, watch) in remote.held.iter().take_while(|_| renews) {
                news.entry(watch.node).or_default().1.push(number);
            }
        }
        for (node, (ended, renewed)) in news {
            self.tell(node, Said::Watches { ended, renewed });
        }
        if renews {
            self.watches.registry.expire(self.now_ms());
        }
    }

    pub(super) fn take_watches(&self, from: NodeId, ended: &[u64], renewed: &[u64]) {
        let (registry, id) = (&self.watches.registry, |number: &u64| id_of(from, *number));
        registry.remove(ended.iter().map(id));
        registry.renew(renewed.iter().map(id), self.now_ms() + LEASE_MS);
    }
}
