//! The interface of a running node to its host.

mod health;

use std::sync::Arc;

use bytes::Bytes;

use super::open::{self, Opened};
use super::response::{into_replies, into_reply};
use super::{
    Batch, BlockedStats, Client, Consistency, DataLimit, DriverOptions, DriverStats, Failure, Op,
    Parts, Permit, RangeStatus, Service, Transport, View,
};
use crate::ring::effect::Input;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::meta::{Map, Proposal};
use crate::ring::node::Packet;
use crate::ring::replica::Replica;
use crate::ring::store::{RangeBackup, RangeStore, StoreBackup};
use trilith_redis::Mode;
use trilith_redis::command::{Command, Encoder, KeyspaceListener, Reply, WatchResult};
use trilith_store::{Result, Runtime, Storage};

/// A running node. Clones share it.
pub struct Driver<S: Storage, R: Runtime> {
    pub(super) parts: Arc<Parts<S, R>>,
}

impl<S: Storage, R: Runtime> Clone for Driver<S, R> {
    fn clone(&self) -> Self {
        Self {
            parts: Arc::clone(&self.parts),
        }
    }
}

impl<S: Storage, R: Runtime> Driver<S, R> {
    /// Opens the store in `storage`, or makes one there, and starts its node. Where the transport needs the node's id
    /// first, see [`Opened`].
    ///
    /// # Errors
    /// As [`RangeStore::open`].
    pub async fn open(
        storage: S,
        runtime: R,
        transport: Arc<dyn Transport>,
        options: DriverOptions,
    ) -> Result<Self> {
        let opened = Opened::open(storage, runtime, options.store.clone()).await?;
        Self::start(opened, transport, options).await
    }

    /// Starts the node of an open store.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn start(
        opened: Opened<S, R>,
        transport: Arc<dyn Transport>,
        options: DriverOptions,
    ) -> Result<Self> {
        let parts = open::start(opened, transport, options).await?;
        Ok(Self { parts })
    }

    /// The node: its store's own identity.
    pub fn id(&self) -> NodeId {
        self.parts.env.id
    }

    /// The mode of its cluster.
    #[inline]
    pub fn mode(&self) -> Mode {
        self.parts.env.mode
    }

    /// The underlying store, with all replicas on this node.
    pub fn store(&self) -> &RangeStore<S, R> {
        &self.parts.env.store
    }

    /// Gives the node a map that it knew before it was started: it counts if it is newer than the one in its store.
    pub fn remind(&self, map: &Map) {
        self.parts.admin.learn_map(map);
    }

    /// Asks the meta range's leader which map is the newest. Returns whether this node knows that map now.
    pub async fn confirm_map(&self) -> bool {
        self.parts.admin.confirm_map().await
    }

    /// Registers a watcher, which is told of changes of keys in the replicas on this node.
    pub fn watch(&self, watcher: Arc<dyn KeyspaceListener>) {
        self.parts.env.store.commands().add_listener(watcher);
    }

    /// Registers what serves the hosts of other nodes. Until then, their scripts wait. A second call is ignored.
    pub fn set_service(&self, service: Arc<dyn Service>) {
        self.parts.env.service.get_or_init(|| service);
    }

    /// Sends a request to the [`Service`] of every other member that is reachable. Returns the replies that arrive in time.
    pub async fn ask_hosts(&self, request: Bytes) -> Vec<Reply> {
        self.parts.cluster.ask_hosts(request).await
    }

    /// Whether scripts and watches are forwarded to leaders. They are not while a member runs an older version.
    pub fn is_upgraded(&self) -> bool {
        self.parts.cluster.is_upgraded()
    }

    /// Runs WATCH: registers keys with the leaders of their ranges, and reads their fingerprints. While a client has
    /// watches, its reads have to be [strong](Consistency::strong).
    ///
    /// # Errors
    /// The client's reply. No key is watched then.
    pub async fn watch_keys(
        &self,
        database: u8,
        keys: Vec<Bytes>,
    ) -> Result<Vec<WatchResult>, Reply> {
        self.parts.watches.watch_keys(database, keys).await
    }

    /// The number of keys that are watched on this node, for its own clients and for those of others.
    pub fn watched_keys(&self) -> usize {
        self.parts.watches.key_count()
    }

    /// The number of keys that this node's own clients watch.
    pub fn keys_watched_by_clients(&self) -> usize {
        self.parts.watches.client_key_count()
    }

    /// Processes packets from other nodes. Yields, so that other ready tasks can add to the effects, and is ready when
    /// these are under way.
    pub async fn receive(&self, packets: Vec<Packet>) {
        packets.into_iter().for_each(|it| self.parts.receive(it));
        self.parts.shards.carry_out_gathered().await;
    }

    /// What is known of the cluster now.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.parts.cluster.view())
    }

    /// Whether a range is led here at this moment.
    pub fn leads(&self, range: RangeId) -> bool {
        self.parts.shards.leads(range)
    }

    /// Whether this node has a replica of `range`, and therefore sees every change to its keys.
    pub fn holds(&self, range: RangeId) -> bool {
        self.store().holds(range)
    }

    /// Whether this node acts as one server together with others. A node that is still joining does.
    #[inline]
    pub fn is_standalone_cluster(&self) -> bool {
        self.mode() == Mode::Standalone && !self.parts.cluster.is_single_node()
    }

    /// The replicas on this node.
    pub fn ranges(&self) -> Vec<RangeStatus> {
        self.parts.admin.range_statuses()
    }

    /// Lets the host look at the replica of a range on this node: its term, log, configuration and flags.
    /// The replica is locked meanwhile, so `look` must not call the driver. `None` if there is none.
    pub fn inspect<O>(&self, range: RangeId, look: impl FnOnce(&Replica) -> O) -> Option<O> {
        self.parts.shards.inspect(range, look)
    }

    /// Waits until the whole log is applied of ranges that this node holds alone. After a restart, counts and scans of
    /// keys are incomplete before that. Ends early if the node fails.
    pub async fn catch_up(&self) {
        self.parts.admin.catch_up().await;
    }

    /// Waits until the replica of a range on this node has applied every write that was acknowledged before this call.
    /// Returns false if that cannot be confirmed within five seconds.
    pub async fn await_applied(&self, range: RangeId) -> bool {
        self.parts.admin.await_applied(range).await
    }

    /// Runs commands and answers each, wherever its range is led. Commands about one range take effect in their order.
    /// A command that fails is answered with an error; one whose range has no leader waits for one for five seconds.
    pub async fn execute(&self, batch: Vec<Command>, how: Consistency) -> Vec<Reply> {
        into_replies(self.parts.dispatcher.execute(batch, how).await)
    }

    /// An empty batch for a client that has just connected, to be used for all of its commands.
    pub fn new_batch(&self) -> Batch {
        self.parts.dispatcher.new_batch()
    }

    /// As [`execute`](Self::execute), but may end early once the replies take much memory. At least the first command
    /// is answered. The others stay in `batch`, to be passed again before any other command of the client.
    pub async fn execute_some(
        &self,
        batch: &mut Batch,
        how: Consistency,
        client: &dyn Client,
    ) -> Vec<Reply> {
        into_replies(
            self.parts
                .dispatcher
                .execute_some(batch, how, Some(client))
                .await,
        )
    }

    /// Whether the client of this batch will be asked if it has hung up, before its next write (rule 17).
    pub fn will_check_client(&self, batch: &Batch) -> bool {
        self.parts.dispatcher.will_check_client(batch)
    }

    /// The reply to a blocking write whose client has hung up during an outage (rule 17). Such a command must not be run:
    /// the element that it takes would be lost. `batch` is the client's.
    pub fn reject_abandoned(&self, batch: &mut Batch, client: &dyn Client) -> Option<Reply> {
        let is_abandoned = self.parts.dispatcher.is_abandoned(batch, client);
        is_abandoned.then(|| Failure::Abandoned.into())
    }

    /// Runs a command that [may block](Command::may_block): if it finds nothing, waits until it does or its timeout has
    /// passed. [`execute`](Self::execute) tries such a command only once.
    ///
    /// `cancel` is first polled when the wait begins, or after a wait for a leader. Once it is ready, the wait ends with
    /// its reply, unless a pop that is under way gets an element. Dropping the returned future instead may lose the
    /// elements of such pops.
    pub async fn execute_blocking(
        &self,
        command: Command,
        how: Consistency,
        cancel: impl Future<Output = Reply>,
    ) -> Reply {
        (self.parts.blocking.execute(command, how, None, cancel)).await
    }

    /// As [`execute_blocking`](Self::execute_blocking), but no element is taken once `permit` denies the command.
    pub async fn execute_blocking_with(
        &self,
        command: Command,
        how: Consistency,
        permit: Arc<dyn Permit>,
        cancel: impl Future<Output = Reply>,
    ) -> Reply {
        let blocking = &self.parts.blocking;
        blocking.execute(command, how, Some(permit), cancel).await
    }

    /// Statistics of this node's blocked clients.
    pub fn blocked_stats(&self) -> BlockedStats {
        self.parts.blocking.stats()
    }

    /// Answers a read at once, if this node has the answer in memory and need not ask another one. False, and nothing
    /// written, if not.
    pub fn execute_now(&self, command: &Command, how: Consistency, out: &mut Encoder<'_>) -> bool {
        self.parts.dispatcher.execute_now(command, how, out)
    }

    /// Sets whether expired keys are removed automatically, which is the default. Clients do not see them either way.
    pub fn remove_expired(&self, removes: bool) {
        self.parts.expiry.set_enabled(removes);
    }

    /// Has the meta range's leader change the map.
    ///
    /// # Errors
    /// `Invalid` if the proposal was refused, `Unknown` if it may or may not have been taken, `Failed` if no leader
    /// took it in time.
    pub async fn propose(&self, proposal: Proposal) -> Result<()> {
        self.parts.admin.propose(&proposal).await
    }

    /// Asks another voter to become the leader of a range that is led here.
    pub fn hand_over(&self, range: RangeId, to: Option<NodeId>) {
        self.parts.shards.input(range, Input::Handover { to });
    }

    /// Hands over all ranges led here that have another voter, and declines handovers from then on. Returns when that
    /// is done, other nodes know of it and the writes that it delayed are answered, or after three seconds.
    pub async fn step_down(&self) {
        self.parts.admin.step_down().await;
    }

    /// Recreates a range here that has no replica left anywhere: without keys or, for the meta range, with the newest
    /// map that this node knows.
    ///
    /// # Errors
    /// `Invalid` if a replica is here or another node claims to lead the range; `Unknown` if it is not served in time;
    /// those of storage.
    pub async fn begin_anew(&self, range: RangeId) -> Result<()> {
        self.parts.admin.begin_anew(range).await
    }

    /// Makes the replica on this node the whole range, whatever other replicas hold: for when too many of these are
    /// gone for good. Writes that only they had are lost.
    ///
    /// # Errors
    /// `Invalid` if the range has a leader or this replica holds nothing; `Unknown` if it was not done in time.
    pub async fn recover(&self, range: RangeId) -> Result<()> {
        self.parts.admin.recover(range).await
    }

    /// Pins a range's keys as they are at one index, to be read from the first to the last. They include every write
    /// that was acknowledged before this call. Any replica that follows the range's leader will do.
    ///
    /// # Errors
    /// `Invalid` if no replica is here; `Failed` if it was not confirmed in time that this replica is up to date; those
    /// of storage.
    pub async fn backup(&self, range: RangeId) -> Result<RangeBackup<S, R>> {
        self.parts.admin.backup(range).await
    }

    /// Pins the keys of all ranges at one moment, with every write that was acknowledged before this call. `None` unless
    /// this node is the whole cluster: only then can a transaction span ranges.
    ///
    /// # Errors
    /// As [`Self::backup`].
    pub async fn backup_all(&self) -> Result<Option<StoreBackup<S, R>>> {
        self.parts.admin.backup_all().await
    }

    /// Logs an entry that is no client's command.
    pub(crate) async fn log_payload(&self, range: RangeId, payload: Bytes) -> Reply {
        let op = Op::write(range, payload);
        into_reply(self.parts.rounds.run_one(op, Consistency::default()).await)
    }

    /// Frees the disk space of everything that was deleted or overwritten on this node.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn compact(&self) -> Result<()> {
        self.parts.expiry.await_garbage().await?;
        self.store().ranges().compact().await
    }

    /// Limits the data on this node.
    pub fn set_data_limit(&self, limit: DataLimit) {
        self.parts.eviction.set_limit(limit);
    }

    /// The logical size of the keys on this node, as far as it has been measured; 0 without a limit.
    pub fn data_bytes(&self) -> u64 {
        self.parts.eviction.data_bytes()
    }

    /// Whether some of the data has not been measured yet.
    pub fn is_measuring(&self) -> bool {
        self.parts.eviction.is_measuring()
    }

    /// Whether the data exceeds the limit and the policy has nothing to evict. The host then rejects writes that add data.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.parts.eviction.is_full()
    }

    /// Numbers about the node.
    pub fn stats(&self) -> DriverStats {
        self.parts.env.counters.stats(self.store())
    }

    /// Shuts the node down cleanly: it hands over what it leads, and closes its store.
    ///
    /// # Errors
    /// As [`RangeStore::close`].
    pub async fn close(&self) -> Result<()> {
        self.parts.admin.step_down().await;
        self.parts.pages.drain().await;
        if self.parts.env.set_closed() {
            self.parts.blocking.wake_all();
            self.parts.admin.drain().await;
        }
        self.store().close().await
    }
}
