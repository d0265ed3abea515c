//! What the server asks of the store.

use std::sync::Arc;

use trilith::archive::ArchiveStats;
use trilith::collection::Limits;
use trilith::command::{Command, Databases, Encoder, Reply};
use trilith::ring::driver::{Consistency, Permit};

use super::archive::Asked;
use super::cluster::Cluster;
use super::shared::Shared;

/// A store that runs commands. Cloning shares it.
pub trait Backend: Clone + Send + Sync + 'static {
    /// The cluster that it is a node of; [`Infallible`](std::convert::Infallible) where it never is.
    type Cluster: Cluster;

    /// The cluster that it is a node of. The same answer for ever.
    fn cluster(&self) -> Option<&Self::Cluster>;

    /// Runs commands in order and answers each, by as many replicas as `how` wants. A read sees the writes before it in
    /// the same batch, and the writes share one wait until they are durable. What fails is answered with an error;
    /// nothing is left out. In a cluster, commands for other nodes' ranges are forwarded to them.
    fn execute(
        &self,
        batch: Vec<Command>,
        how: Consistency,
    ) -> impl Future<Output = Vec<Reply>> + Send;

    /// As [`Backend::execute`], but may end early once the replies take much memory. At least the first command is
    /// answered. Those that were not have had no effect, and stay in `batch`.
    fn execute_some(
        &self,
        batch: &mut Vec<Command>,
        how: Consistency,
    ) -> impl Future<Output = Vec<Reply>> + Send {
        self.execute(std::mem::take(batch), how)
    }

    /// Runs a command that may wait for an element. `cancel` is first polled when the wait begins, and ends it with its
    /// reply. The future must not be dropped. By default the command is tried once.
    fn execute_blocking(
        &self,
        command: Command,
        how: Consistency,
        cancel: impl Future<Output = Reply> + Send,
    ) -> impl Future<Output = Reply> + Send {
        drop(cancel);
        async move {
            self.execute(vec![command], how)
                .await
                .pop()
                .unwrap_or(Reply::NullArray)
        }
    }

    /// As [`execute_blocking`](Self::execute_blocking), but no element is taken once `permit` denies the command. A
    /// store in which commands really wait must override this.
    fn execute_blocking_with(
        &self,
        command: Command,
        how: Consistency,
        permit: Arc<dyn Permit>,
        cancel: impl Future<Output = Reply> + Send,
    ) -> impl Future<Output = Reply> + Send {
        drop(permit);
        self.execute_blocking(command, how, cancel)
    }

    /// Answers a read at once if memory suffices, and if that is as strong as `how` wants. False, and
    /// nothing written, if not.
    fn execute_now(&self, command: &Command, how: Consistency, out: &mut Encoder<'_>) -> bool;

    /// A hint that these keys are about to be read.
    fn prefetch<'a>(&self, database: u8, keys: impl Iterator<Item = &'a [u8]>) {
        let _ = (database, keys);
    }

    /// Has the archive do something, or tell when it did, as Redis answers it.
    fn archive(&self, asked: Asked) -> impl Future<Output = Reply> + Send {
        let _ = asked;
        async { Reply::error("ERR there is no archive") }
    }

    /// Sets how much memory the store takes from now on, as far as that is possible without opening it anew.
    fn set_memory(&self, bytes: u64) {
        let _ = bytes;
    }

    /// Says whether keys whose time has come are removed by themselves. No client sees them either way.
    fn remove_expired(&self, removes: bool) {
        let _ = removes;
    }

    /// Sets the sizes by which collections are stored from now on.
    fn set_collection_limits(&self, limits: Limits) {
        let _ = limits;
    }

    /// Registers a server, whose clients are told what other nodes' clients publish and what happens to keys here.
    fn serve(&self, shared: &Arc<Shared>) {
        let _ = shared;
    }

    /// Figures for INFO and the metrics.
    fn stats(&self) -> impl Future<Output = Stats> + Send;

    /// The keys in each database; `None` if they cannot be counted at present.
    fn databases(&self) -> impl Future<Output = Option<Databases>> + Send {
        async { None }
    }

    /// Hands over to other nodes what only this one does, while it still answers: it is about to be closed.
    fn step_down(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Makes everything durable and closes the store. Nothing is executed after.
    fn close(&self) -> impl Future<Output = trilith::Result<()>> + Send;
}

/// Figures of a store.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// How many keys there are.
    pub keys: u64,
    /// How many of them expire.
    pub keys_with_deadline: u64,
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that found no key.
    pub misses: u64,
    /// Keys removed because their time had come.
    pub expired: u64,
    /// Memory that the store has taken from its budget.
    pub memory_bytes: u64,
    /// Bytes on disk.
    pub disk_bytes: u64,
    /// Why the store takes no writes, if it takes none.
    pub read_only: Option<String>,
    /// There is no room for writes.
    pub disk_full: bool,
    /// What an operator should see to before writes are refused.
    pub warning: Option<String>,
    /// How the archive stands.
    pub archive: ArchiveStats,
    /// Everything else that is worth watching: in INFO under `Store`, and among the metrics.
    pub more: Vec<Figure>,
}

/// One more figure of a store.
#[derive(Clone, Debug)]
pub struct Figure {
    /// Its name as a metric has it, unit last, without a prefix: `compaction_written_bytes`.
    pub name: &'static str,
    /// What it says, in a few words.
    pub help: &'static str,
    /// Whether it only ever grows.
    pub is_counter: bool,
    /// Its value.
    pub value: u64,
}
