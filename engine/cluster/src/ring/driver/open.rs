//! Starts a node, with what its store holds or with an empty store.

use std::sync::Arc;

use super::shards::job::read_map;
use super::shards::shard_of;
use super::tick::tick_forever;
use super::{DriverOptions, Env, Exchange, Parts, Shard, Start, Transport};
use crate::ring::ids::{LogId, META, NodeId, RangeId};
use crate::ring::lineage::Lineage;
use crate::ring::membership::{Configuration, Member};
use crate::ring::meta::Map;
use crate::ring::node::Node;
use crate::ring::quorum::Quorum;
use crate::ring::replica::{self, Recovered};
use crate::ring::store::RangeStore;
use trilith_redis::Mode;
use trilith_store::db::{Options as StoreOptions, Sync, Verified};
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

    /// Adds this start to the lineage of the data directory, which the host must then store durably.
    pub fn record_start(&self, lineage: &mut Lineage) {
        let (wal_end, _) = self.store.ranges().log_positions();
        // A store without replicas has nothing to flag, and nothing to lose.
        let lost_unsynced = !self.is_member() || self.recovered.iter().any(|it| it.state.amnesiac);
        lineage.push(self.runtime.seed(), wal_end, lost_unsynced);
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

/// The first replicas of a founder: those that the first map assigns to it, or all if it founds alone. A range for which
/// the map names too few nodes begins with its first holder alone.
async fn found<S: Storage, R: Runtime>(
    store: &RangeStore<S, R>,
    map: Option<&Map>,
) -> Result<Vec<Recovered>> {
    let me = Member {
        node: store.node_id(),
        incarnation: LogId::default(),
    };
    let mut founded: Vec<(Configuration, Vec<RangeId>)> = Vec::new();
    for range in store.mode().ranges().chain([META]) {
        let alone = || (vec![me.node].into(), Quorum::ALONE);
        let (holders, quorum) = map.map_or_else(alone, |map| map.wanted(range));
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
        begun.extend(ranges.iter().map(|&range| begin(range, me, &configuration)));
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
    mut options: DriverOptions,
) -> Result<Arc<Parts<S, R>>> {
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
            Start::Found { .. } => found(&store, None).await?,
            Start::FoundTogether { map } => found(&store, Some(map)).await?,
            Start::Join { .. } => recovered,
        };
    }
    let map = read_map(&store).await?;
    if options.health.lineage == Lineage::default() {
        options.health.lineage = Lineage::unrecorded(runtime.seed());
    }
    let env = Arc::new(Env::new(runtime, store, transport, options));
    let (store, options) = (&env.store, &env.options);
    let count = options.shards.clamp(1, usize::from(env.mode.range_count()));
    let ring = ring_options(&env);
    let mut shards = Vec::with_capacity(count);
    for index in 0..count {
        let mut node = Node::new(env.id, ring.clone(), env.runtime.seed());
        node.share(index as u64, count as u64);
        node.set_token(options.health.lineage.current().token);
        shards.push(Shard::new(&env, node));
    }
    for (range, member) in destroyed {
        let shard = &mut shards[shard_of(range, count)];
        shard.node.remember_destroyed(range, member.incarnation);
    }
    for recovered in recovered {
        let (range, me) = (recovered.range, recovered.me);
        let shard = &mut shards[shard_of(range, count)];
        shard.add_lane(range, me.incarnation);
        shard.note(range, Exchange::Restored(&recovered));
        shard.node.restore(recovered);
    }
    for range in store.receiving() {
        let shard = &mut shards[shard_of(range, count)];
        shard.node.note_stored_chunks(range);
    }
    let held = map.as_ref().map_or(0, |map| map.version);
    shards[0].node.note_held(held);
    begin_cluster(&mut shards[0].node, map.as_ref(), env.mode, options);
    let parts = Arc::new_cyclic(|this| Parts::new(Arc::clone(&env), shards, this.clone()));
    if let Some(map) = map {
        parts.admin.learn_map(&map);
    }
    let ticks = tick_forever(Arc::downgrade(&parts), env.runtime.clone());
    env.runtime.spawn(Work::Ring, ticks);
    Ok(parts)
}

/// The options of the replicas, fitted to the memory budget and the mode.
fn ring_options<S: Storage, R: Runtime>(env: &Env<S, R>) -> replica::Options {
    let (options, mode) = (&env.options, env.mode);
    let (ring, memory_bytes) = (&options.ring, options.store.memory_bytes);
    let keep_bytes = memory_bytes / KEPT_SHARE / usize::from(mode.range_count());
    let unapplied_bytes = (memory_bytes / UNAPPLIED_SHARE).max(2 * ring.message_bytes);
    let is_standalone = mode == Mode::Standalone;
    replica::Options {
        keep_bytes: ring.keep_bytes.min(keep_bytes.max(MIN_KEEP_BYTES)),
        unapplied_bytes: ring.unapplied_bytes.min(unapplied_bytes),
        // The one range has the writes of all clients.
        uncommitted_bytes: (ring.uncommitted_bytes)
            .max(usize::from(is_standalone) * env.command_memory.max_bytes),
        announces_commits: is_standalone,
        // Where writes are not synced, an append waits only for the occasional rotation of the WAL, which is three fsyncs.
        append_ms: match options.store.sync {
            Sync::Always => ring.append_ms,
            Sync::EverySecond | Sync::No => {
                (options.health.stall_timeout.as_millis() as u64).saturating_mul(3)
            }
        },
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
