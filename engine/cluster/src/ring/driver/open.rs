//! Starts a node, with what its store holds or with an empty store.

use std::sync::Arc;

use super::counters::Counters;
use super::inner::Inner;
use super::job::read_map;
use super::options::{DriverOptions, Exchange, Start, Transport};
use super::rounds::OPEN_SHARE;
use super::shard::Shard;
use super::tick::tick_forever;
use crate::ring::ids::{LogId, META, NodeId, RangeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::meta::Map;
use crate::ring::node::Node;
use crate::ring::quorum::Quorum;
use crate::ring::replica::{self, Mutation, Recovered};
use crate::ring::store::RangeStore;
use trilith_redis::Mode;
use trilith_store::db::{Options as StoreOptions, Verified};
use trilith_store::{Result, Runtime, Storage, Work};

/// Applied entries that are kept for lagging replicas may take one part in this many of the store's memory.
const KEPT_SHARE: usize = 8;
/// Bytes of such entries that each range may keep in any case.
const MIN_KEEP_BYTES: usize = 16 << 10;
/// Entries that a follower has yet to apply may take one part in this many.
const UNAPPLIED_SHARE: usize = 32;

/// An open store whose node is yet to be started: it knows the node's id, which a transport may need.
pub struct Opened<S: Storage, R: Runtime> {
    runtime: R,
    store: RangeStore<S, R>,
    recovered: Vec<Recovered>,
}

impl<S: Storage, R: Runtime> Opened<S, R> {
    /// Opens the store in `storage`, or makes one there.
    ///
    /// # Errors
    /// As [`RangeStore::open`].
    pub async fn open(storage: S, runtime: R, options: StoreOptions) -> Result<Self> {
        let (store, recovered) = RangeStore::open(storage, runtime.clone(), options).await?;
        Ok(Self {
            runtime,
            store,
            recovered,
        })
    }

    /// Waits until a new store has its archive.
    pub async fn await_archive(&self) {
        self.store.archiver().await_creation().await;
    }

    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.store.node_id()
    }

    /// Whether the store belongs to a cluster already.
    pub fn is_member(&self) -> bool {
        !self.recovered.is_empty()
    }

    /// The store's mode; `None` if it is still to be chosen.
    pub fn mode(&self) -> Option<Mode> {
        self.store.is_used().then(|| self.store.mode())
    }

    /// Reads everything that the store has written.
    ///
    /// # Errors
    /// As [`Db::verify`](trilith_store::Db::verify).
    pub async fn verify(&self) -> Result<Verified> {
        self.store.db().verify().await
    }

    /// Closes the store: its node is not started.
    ///
    /// # Errors
    /// As [`RangeStore::close`].
    pub async fn close(self) -> Result<()> {
        self.store.close().await
    }
}

/// The first replicas of a founder: one of every range, of which it is the only member.
async fn found<S: Storage, R: Runtime>(store: &RangeStore<S, R>) -> Result<Vec<Recovered>> {
    let me = Member {
        node: store.node_id(),
        incarnation: LogId::default(),
    };
    let alone = Configuration::founding(&[me.node], Quorum::ALONE);
    let ranges: Vec<RangeId> = store.mode().ranges().chain([META]).collect();
    store.found_all(&ranges, me, &alone).await?;
    let begun = |range| begin(range, me, &alone);
    Ok(ranges.into_iter().map(begun).collect())
}

/// The first replicas of one of several founders: those that the map assigns to it. A range for which the map names too
/// few nodes begins with its first holder alone.
async fn found_together<S: Storage, R: Runtime>(
    store: &RangeStore<S, R>,
    map: &Map,
) -> Result<Vec<Recovered>> {
    let me = Member {
        node: store.node_id(),
        incarnation: LogId::default(),
    };
    let mut founded: Vec<(Configuration, Vec<RangeId>)> = Vec::new();
    for range in map.mode.ranges().chain([META]) {
        let (holders, quorum) = map.wanted(range);
        let n = usize::from(quorum.replicas());
        let founding = match holders.get(..n) {
            Some(voters) => Configuration::founding(voters, quorum),
            None => Configuration::founding(&holders[..holders.len().min(1)], Quorum::ALONE),
        };
        if founding.is_voter(me.node) {
            match founded.iter_mut().find(|(other, _)| *other == founding) {
                Some((_, ranges)) => ranges.push(range),
                None => founded.push((founding, vec![range])),
            }
        }
    }
    let mut begun = Vec::new();
    for (configuration, ranges) in founded {
        store.found_all(&ranges, me, &configuration).await?;
        begun.extend(
            ranges
                .into_iter()
                .map(|range| begin(range, me, &configuration)),
        );
    }
    Ok(begun)
}

/// A new replica.
fn begin(range: RangeId, me: Member, configuration: &Configuration) -> Recovered {
    Recovered {
        range,
        me,
        state: Default::default(),
        configurations: vec![(0, configuration.clone())],
        applied: LogId::default(),
        applied_time_ms: 0,
        before: LogId::default(),
        entries: Vec::new(),
    }
}

/// Starts the node of a store.
pub(super) async fn start<S: Storage, R: Runtime>(
    opened: Opened<S, R>,
    transport: Arc<dyn Transport>,
    options: DriverOptions,
) -> Result<Arc<Inner<S, R>>> {
    let Opened {
        runtime,
        store,
        mut recovered,
    } = opened;
    let destroyed = store.destroyed();
    if !store.is_used() {
        let mode = match &options.start {
            Start::FoundTogether { map } => map.mode,
            Start::Found { .. } | Start::Join { .. } => options.mode,
        };
        store.set_mode(mode).await?;
        recovered = match &options.start {
            Start::Found { .. } => found(&store).await?,
            Start::FoundTogether { map } => found_together(&store, map).await?,
            Start::Join { .. } => recovered,
        };
    }
    let map = read_map(&store).await?;
    let counters = Arc::<Counters>::default();
    let ranges = usize::from(store.mode().range_count());
    let count = options.shards.clamp(1, ranges);
    let ring = ring_options(&options, store.mode());
    let mut shards = Vec::with_capacity(count);
    for place in 0..count {
        let mut node = Node::new(store.node_id(), ring.clone(), runtime.seed());
        node.share(place as u64, count as u64);
        let counters = Arc::clone(&counters);
        shards.push(Shard::new(node, store.clone(), counters, &options));
    }
    let shard_of = |range: RangeId| match range {
        META => 0,
        range => range as usize % count,
    };
    for (range, member) in destroyed {
        let shard = &mut shards[shard_of(range)];
        shard.node.remember_destroyed(range, member.incarnation);
    }
    for recovered in recovered {
        let (range, me) = (recovered.range, recovered.me);
        let shard = &mut shards[shard_of(range)];
        shard.add_lane(range, me.incarnation);
        shard.note(range, Exchange::Restored(&recovered));
        shard.node.restore(recovered);
    }
    for range in store.receiving() {
        shards[shard_of(range)].node.note_stored_chunks(range);
    }
    let held = map.as_ref().map_or(0, |map| map.version);
    shards[0].node.note_held(held);
    begin_cluster(&mut shards[0].node, map.as_ref(), store.mode(), &options);
    let inner = Arc::new(Inner::new(
        runtime, store, transport, options, counters, shards,
    ));
    inner.store.commands().watch(inner.key_recorder.clone());
    if !ring.breaks(Mutation::SkipWakeUp) {
        inner.store.commands().watch(inner.waiters.clone());
        inner.store.commands().watch(inner.watches.watcher());
    }
    if let Some(map) = map {
        inner.learn_map(&map);
    }
    inner.runtime.spawn(
        Work::Ring,
        tick_forever(Arc::downgrade(&inner), inner.runtime.clone()),
    );
    Ok(inner)
}

/// The options of the replicas, fitted to the memory budget and the mode.
fn ring_options(options: &DriverOptions, mode: Mode) -> replica::Options {
    let (ring, memory_bytes) = (&options.ring, options.store.memory_bytes);
    let keep_bytes = memory_bytes / KEPT_SHARE / usize::from(mode.range_count());
    let unapplied_bytes = (memory_bytes / UNAPPLIED_SHARE).max(2 * ring.message_bytes);
    let is_standalone = mode == Mode::Standalone;
    replica::Options {
        keep_bytes: ring.keep_bytes.min(keep_bytes.max(MIN_KEEP_BYTES)),
        unapplied_bytes: ring.unapplied_bytes.min(unapplied_bytes),
        // The one range has the writes of all clients.
        uncommitted_bytes: (ring.uncommitted_bytes)
            .max(usize::from(is_standalone) * memory_bytes / OPEN_SHARE),
        announces_commits: is_standalone,
        ..ring.clone()
    }
}

fn begin_cluster(node: &mut Node, map: Option<&Map>, mode: Mode, options: &DriverOptions) {
    match &options.start {
        Start::Join { contacts } => node.meet(contacts.clone()),
        // The node may have stopped before its first map was taken.
        Start::Found { quorum } if map.is_none() && node.range(META).is_some() => {
            let (address, zone) = (options.address.clone(), options.zone.clone());
            node.found_cluster(Map::alone(node.id(), address, zone, *quorum).in_mode(mode));
        }
        Start::FoundTogether { map: first } if map.is_none() => {
            node.meet(first.members.keys().copied().collect());
            if node.range(META).is_some() {
                node.found_cluster(first.clone());
            }
        }
        Start::Found { .. } | Start::FoundTogether { .. } => {}
    }
}
