//! Scripts: programs that the host interprets, and that run commands atomically.
//!
//! The engine has no interpreter. A script runs once on an overlay, and only its [effects](super::entry::effects) are
//! logged, so replicas and replay never run it, and a terminated script has written nothing. If scripts ran at apply, a
//! time limit could stop a script on one replica only.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use super::transaction::is_unchanged;
use super::{Command, Paging, Quota, Reply, STORAGE_FULL, State, WatchedKey, apply_nested};
use crate::Mode;
use trilith_store::abort::Abort;
use trilith_store::task::Task;
use trilith_store::{MaybeSend, MaybeSync};

const OTHER_SLOT: Reply = Reply::error(
    "ERR Script attempted to access a non local key in a cluster node: every key must be in the same slot as the \
     script's declared keys",
);

/// Scripts that share an entry may use at most 1/16 of its quota, so that one script cannot make another fail. A script
/// that needs more runs by itself.
const SHARED_QUOTA_DIVISOR: u64 = 16;

/// A script with its arguments.
pub trait Script: MaybeSend + MaybeSync {
    /// The script's declared keys. In cluster mode they determine its slot.
    fn keys(&self) -> &[Bytes];

    /// The arguments that the client sent.
    fn args(&self) -> Vec<Bytes>;

    /// The total length of the arguments.
    fn argument_bytes(&self) -> usize {
        self.args().iter().map(Bytes::len).sum()
    }

    /// Runs the script from the start. It may be run several times, and only the last run takes effect. An error reply does
    /// not undo earlier writes.
    ///
    /// # Errors
    /// An interrupt from [`ScriptContext::call`], or one that the script raises itself.
    fn run(&self, context: &mut ScriptContext<'_, '_>) -> Result<Reply, Interrupt>;

    /// Runs the task of a [slow](Interrupt::Slow) script, on a thread that may block.
    fn spawn(&self, task: Pin<Box<dyn Task>>);

    /// Blocks the script's thread until a key scan completes. A host that cannot block returns `None` if the scan has to
    /// wait, and the script runs again once the reply is available.
    fn block_on(&self, scan: Pin<&mut dyn Future<Output = Reply>>) -> Option<Reply>;

    /// Encodes the script for execution by the host of its range's leader. Without `with_code` it may omit code that the
    /// leader is likely to have.
    fn export(&self, with_code: bool) -> Bytes;

    /// The last run's pending side effects outside the store, encoded for the node that exported the script.
    fn output(&self) -> Bytes {
        Bytes::new()
    }

    /// Receives the [`output`](Self::output) of the script's run on the leader.
    fn set_output(&self, _output: &[u8]) {}

    /// Marks the script as a slow script running on the leader, until the returned guard is dropped.
    fn mark_running_remotely(&self) -> Box<dyn MaybeSend> {
        Box::new(())
    }
}

trilith_store::opaque_debug!(Script);

/// The reason why a run of a script ended without effect.
#[derive(Debug)]
pub enum Interrupt {
    /// A command aborted.
    Abort(Abort),
    /// The script is too slow for a thread that serves clients, and must run again on its own thread.
    Slow,
    /// The script was killed or exceeded a limit. Holds its reply, which is also that of any enclosing transaction.
    Terminated(Reply),
}

impl From<Abort> for Interrupt {
    fn from(abort: Abort) -> Self {
        Self::Abort(abort)
    }
}

/// A script as part of a [`Command`]. It is equal only to its clones.
#[derive(Clone, Debug)]
pub struct SharedScript(pub(super) Arc<dyn Script>);

impl PartialEq for SharedScript {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SharedScript {}

impl Command {
    /// The command that runs a script.
    pub fn script(script: Arc<dyn Script>) -> Self {
        Self::Script(SharedScript(script))
    }

    /// Iterates over the command's scripts: the command itself, or the scripts in a transaction.
    pub fn scripts(&self) -> impl Iterator<Item = &Arc<dyn Script>> {
        self.parts().iter().filter_map(Self::first_script)
    }

    /// Returns the command's script, or the first script in a transaction.
    #[inline]
    pub fn first_script(&self) -> Option<&Arc<dyn Script>> {
        match self {
            Self::Script(script) => Some(&script.0),
            Self::Exec(transaction) => transaction.commands().iter().find_map(Self::first_script),
            _ => None,
        }
    }
}

/// Runs a command that scans keys. `None` interrupts the script as [slow](Interrupt::Slow).
pub type Scanner<'a> = &'a dyn Fn(&Command) -> Option<Reply>;

type IsWriteBlocked<'a> = &'a dyn Fn(&[u8]) -> bool;

/// A script's interface to the store.
pub struct ScriptContext<'a, 'b> {
    state: &'a mut State<'b>,
    mode: Mode,
    /// Whether this node is the whole cluster, so that any key may be accessed.
    is_single_node: bool,
    /// The only slot that may be accessed, unless this is a single node.
    slot: Option<u16>,
    /// Set only for a script that runs on its own thread.
    scanner: Option<Scanner<'a>>,
    /// Whether other writes continue, so that only what a [read set](super::ReadSet) covers may be read.
    is_speculative: bool,
    has_scanned_keyspace: bool,
    /// Returns whether writes to a key must wait for a [build](super::BuildPlan).
    is_write_blocked: Option<IsWriteBlocked<'a>>,
}

impl<'a, 'b> ScriptContext<'a, 'b> {
    pub fn new(
        state: &'a mut State<'b>,
        mode: Mode,
        is_single_node: bool,
        scanner: Option<Scanner<'a>>,
    ) -> Self {
        Self {
            state,
            mode,
            is_single_node,
            slot: None,
            scanner,
            is_speculative: false,
            has_scanned_keyspace: false,
            is_write_blocked: None,
        }
    }

    /// Makes flushes and key counts interrupt the run as [slow](Interrupt::Slow), because no read set covers them. Scans
    /// are not covered either: the host must discard a speculative run that [has scanned](Self::has_scanned_keyspace).
    pub fn set_speculative(&mut self, is_speculative: bool) {
        self.is_speculative = is_speculative;
    }

    /// Whether a command has scanned, counted or removed all keys.
    pub fn has_scanned_keyspace(&self) -> bool {
        self.has_scanned_keyspace
    }

    /// Makes a write interrupt the script as [slow](Interrupt::Slow) if an incremental build blocks writes to its key.
    pub fn set_write_blocked(&mut self, is_held: IsWriteBlocked<'a>) {
        self.is_write_blocked = Some(is_held);
    }

    /// A counter that grows with each script or transaction that writes or publishes.
    pub fn write_count(&self) -> usize {
        self.state.changes().writes().len() + self.state.summary.message_count
    }

    /// Returns the offset at which the next keyspace event will be recorded.
    pub fn event_offset(&self) -> usize {
        self.state.event_offset()
    }

    /// The mode of the cluster.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Whether Pub/Sub messages must be logged as [`Command::Publish`], as they are in a standalone cluster.
    pub fn logs_messages(&self) -> bool {
        self.mode == Mode::Standalone && !self.is_single_node
    }

    /// Whether the script runs on its own thread, and so may be slow.
    pub fn has_own_thread(&self) -> bool {
        self.scanner.is_some()
    }

    /// Runs a command.
    ///
    /// # Errors
    /// An interrupt, which the script must return immediately.
    pub fn call(&mut self, command: &Command) -> Result<Reply, Interrupt> {
        // The interpreter accounts for the replies that a script keeps.
        let before = self.state.begin(None);
        let reply = self.run_command(command)?;
        self.state.release_replies(before);
        Ok(reply)
    }

    /// Runs a command of a script, or of the enclosing transaction.
    fn run_command(&mut self, command: &Command) -> Result<Reply, Interrupt> {
        if self.is_cross_slot(command) {
            return Ok(OTHER_SLOT);
        }
        if self.state.scope.is_delete_only && command.adds_data() {
            return Err(Interrupt::Terminated(STORAGE_FULL));
        }
        if let Some(is_held) = self.is_write_blocked
            && command.is_write()
            && command.keys().any(|key| is_held(key))
        {
            return Err(Interrupt::Slow);
        }
        if command.is_keyspace_wide() {
            // Only for a script on its own thread: scans wait for the disk, and a flush cannot be rolled back alone.
            let scan = (self.scanner).filter(|_| !self.is_speculative || command.scans());
            let scan = scan.ok_or(Interrupt::Slow)?;
            self.has_scanned_keyspace = true;
            if command.scans() {
                let reply = scan(command).ok_or(Interrupt::Slow)?;
                let reply = self.state.finish_scan(command, reply);
                return self.check_quota(reply);
            }
        }
        let reply = apply_nested(command, self.state);
        self.check_quota(reply)
    }

    /// Whether the script cannot use a command's keys atomically.
    fn is_cross_slot(&self, command: &Command) -> bool {
        let is_other_slot = |key: &Bytes| Some(self.mode.slot_of(key)) != self.slot;
        !self.is_single_node
            && self.mode == Mode::Cluster
            && (command.is_keyspace_wide()
                || command.touches_any_range()
                || command.keys().any(is_other_slot))
    }

    /// Interrupts a script that has exceeded its quota, or its share of the quota.
    fn check_quota<T>(&self, result: Result<T, Abort>) -> Result<T, Interrupt> {
        match result {
            Err(Abort::OverQuota) if self.has_own_thread() => Err(Interrupt::Terminated(
                self.state.scope.params.quota.error_reply(),
            )),
            Err(Abort::OverQuota) => Err(Interrupt::Slow),
            Ok(_) if !self.state.pagers.is_empty() => Err(Interrupt::Slow),
            Ok(_) if !self.has_own_thread() && self.exceeds_share(SHARED_QUOTA_DIVISOR) => {
                Err(Interrupt::Slow)
            }
            result => Ok(result?),
        }
    }

    /// Whether more than `1 / divisor` of the quota is in use.
    fn exceeds_share(&self, divisor: u64) -> bool {
        match self.state.scope.params.quota {
            Quota::Memory(bytes) => self.state.retained_bytes() > bytes / divisor,
            Quota::SavedBytes(_) => false,
        }
    }

    /// Whether no further script should share the entry.
    pub fn is_full(&self) -> bool {
        self.exceeds_share(2 * SHARED_QUOTA_DIVISOR)
    }

    /// Runs a script, or a transaction with scripts. An interrupted run is rolled back.
    pub fn run(&mut self, command: &Command) -> Result<Reply, Interrupt> {
        if !self.is_single_node {
            self.slot = command.keys().next().map(|key| self.mode.slot_of(key));
        }
        // Paged replies are never sent from here. Paging is enabled only to detect early that the transaction must run alone.
        self.state.scope.paging = Paging::indirect(command.first_script().is_none());
        self.state.pagers.clear();
        let before = self.state.begin_request(command);
        self.dispatch(command)
            .inspect_err(|_| self.state.undo(before))
    }

    fn dispatch(&mut self, command: &Command) -> Result<Reply, Interrupt> {
        match command {
            Command::Script(script) => {
                let reply = script.0.run(self)?;
                let result = self.state.end(&reply);
                self.check_quota(result.map(|()| reply))
            }
            Command::Exec(transaction) => {
                let unchanged = is_unchanged(transaction, self.state);
                // WATCH registrations do not cover the writes on this overlay.
                let is_written =
                    |watch: &WatchedKey| self.state.has_written(watch.database, &watch.key);
                if !self.check_quota(unchanged)? || transaction.watched().iter().any(is_written) {
                    return Ok(Reply::NullArray);
                }
                let commands = transaction.commands().iter();
                let replies = commands.map(|command| self.dispatch(command));
                replies.collect::<Result<_, _>>().map(Reply::Array)
            }
            command => self.run_command(command),
        }
    }
}
