//! Scripts: programs of the host that run commands atomically.
//!
//! The engine has no interpreter. A script runs once on an overlay, and the log gets its [effects](super::effects), so
//! replicas and replay never run it, and a script that is stopped has written nothing.
//! If scripts ran at apply, a time limit could stop a script on one replica only.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use super::transaction::is_unchanged;
use super::{Command, Paging, Quota, Reply, STORAGE_FULL, State, Watched, step};
use crate::Mode;
use trilith_store::abort::Abort;
use trilith_store::task::Task;
use trilith_store::{MaybeSend, MaybeSync};

const OTHER_SLOT: Reply = Reply::error(
    "ERR Script attempted to access a non local key in a cluster node: every key must be in the same slot as the \
     script's declared keys",
);

/// Scripts that share an entry take at most one part in this many of its quota, so that none fails for the sake of
/// another. One that needs more runs alone.
const SHARED_QUOTA_PARTS: u64 = 16;

/// A script with its arguments.
pub trait Script: fmt::Debug + MaybeSend + MaybeSync {
    /// The keys that it declares. In a cluster they choose its slot.
    fn keys(&self) -> &[Bytes];

    /// The words that the client has sent.
    fn words(&self) -> Vec<Bytes>;

    /// Their length.
    fn argument_bytes(&self) -> usize {
        self.words().iter().map(Bytes::len).sum()
    }

    /// Runs it from the start. That may happen several times, and the last run counts. A reply that is an error keeps
    /// the writes before it.
    ///
    /// # Errors
    /// Those of [`Calls::call`], and its own reasons to stop.
    fn run(&self, calls: &mut Calls<'_, '_>) -> Result<Reply, Interrupt>;

    /// Runs the task of a [slow](Interrupt::Slow) script, on a thread that may block.
    fn spawn(&self, task: Pin<Box<dyn Task>>);

    /// Blocks that thread until a scan of keys is done. A host that cannot block returns `None` if the scan has to wait,
    /// and the script runs again once the reply is known.
    fn block_on(&self, scan: Pin<&mut dyn Future<Output = Reply>>) -> Option<Reply>;

    /// Encodes it for the host of its range's leader, which runs it there. Without `with_code` it may leave out code that
    /// the leader is likely to have.
    fn export(&self, with_code: bool) -> Bytes;

    /// What its last run has left to do outside the store, encoded for the node that exported it.
    fn output(&self) -> Bytes {
        Bytes::new()
    }

    /// Receives the [`output`](Self::output) of its run at the leader.
    fn set_output(&self, _output: &[u8]) {}

    /// Reports that it is running as a slow script at the leader, until the result is dropped.
    fn runs_remotely(&self) -> Box<dyn MaybeSend> {
        Box::new(())
    }
}

/// Why a run of a script has no effect.
#[derive(Debug)]
pub enum Interrupt {
    /// A command has halted.
    Halt(Abort),
    /// It takes too long for a thread that serves clients, and is to run again on one of its own.
    Slow,
    /// It was killed, or has passed a limit. This is the reply, also of a transaction around it.
    Abort(Reply),
}

impl From<Abort> for Interrupt {
    fn from(halt: Abort) -> Self {
        Self::Halt(halt)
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

    /// The script that it is, or those in a transaction.
    pub fn scripts(&self) -> impl Iterator<Item = &Arc<dyn Script>> {
        self.parts().iter().filter_map(Self::first_script)
    }

    /// The script that it is, or the first one in a transaction.
    #[inline]
    pub fn first_script(&self) -> Option<&Arc<dyn Script>> {
        match self {
            Self::Script(script) => Some(&script.0),
            Self::Exec(transaction) => transaction.commands().iter().find_map(Self::first_script),
            _ => None,
        }
    }
}

/// Answers a command that scans keys. `None` ends the run as [slow](Interrupt::Slow).
pub type Scanner<'a> = &'a dyn Fn(&Command) -> Option<Reply>;

type IsHeld<'a> = &'a dyn Fn(&[u8]) -> bool;

/// The store as a script sees it.
pub struct Calls<'a, 'b> {
    state: &'a mut State<'b>,
    mode: Mode,
    /// Whether this node is the whole cluster, so that any key may be touched.
    is_all: bool,
    /// Otherwise: the slot whose keys may be.
    slot: Option<u16>,
    /// Only a script on a thread of its own has one.
    scanner: Option<Scanner<'a>>,
    /// Whether other writes continue, so that only what a [read set](super::ReadSet) covers may be read.
    is_speculative: bool,
    has_used_all_keys: bool,
    /// Whether writes to a key have to wait for a [build](super::Plan).
    is_held: Option<IsHeld<'a>>,
}

impl<'a, 'b> Calls<'a, 'b> {
    pub fn new(
        state: &'a mut State<'b>,
        mode: Mode,
        is_all: bool,
        scanner: Option<Scanner<'a>>,
    ) -> Self {
        Self {
            state,
            mode,
            is_all,
            slot: None,
            scanner,
            is_speculative: false,
            has_used_all_keys: false,
            is_held: None,
        }
    }

    /// Makes flushes and counts of keys end the run as [slow](Interrupt::Slow), because no read set covers them. Nor does it
    /// cover scans: the host has to discard a speculative run that [has made one](Self::has_used_all_keys).
    pub fn set_speculative(&mut self, is_speculative: bool) {
        self.is_speculative = is_speculative;
    }

    /// Whether a command has scanned, counted or removed all keys.
    pub fn has_used_all_keys(&self) -> bool {
        self.has_used_all_keys
    }

    /// Makes a write that names a held key end the run as [slow](Interrupt::Slow).
    pub fn set_held(&mut self, is_held: IsHeld<'a>) {
        self.is_held = Some(is_held);
    }

    /// A number that grows with each script or transaction that writes or publishes.
    pub fn write_count(&self) -> usize {
        self.state.changes().writes().len() + self.state.tally.messages
    }

    /// See [`State::event_offset`].
    pub fn event_offset(&self) -> usize {
        self.state.event_offset()
    }

    /// The mode of the cluster.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Whether messages have to be run as [`Command::Publish`], which is so in a standalone cluster.
    pub fn logs_messages(&self) -> bool {
        self.mode == Mode::Standalone && !self.is_all
    }

    /// Whether the script has a thread of its own.
    pub fn may_take_long(&self) -> bool {
        self.scanner.is_some()
    }

    /// Runs a command.
    ///
    /// # Errors
    /// The script has to end at once, and return this.
    pub fn call(&mut self, command: &Command) -> Result<Reply, Interrupt> {
        // The interpreter accounts for the replies that a script keeps.
        let before = self.state.begin(None);
        let reply = self.command(command)?;
        self.state.forget_replies(before);
        Ok(reply)
    }

    /// Runs a command of a script, or of a transaction around one.
    fn command(&mut self, command: &Command) -> Result<Reply, Interrupt> {
        if self.is_out_of_reach(command) {
            return Ok(OTHER_SLOT);
        }
        if self.state.scope.is_delete_only && command.adds_data() {
            return Err(Interrupt::Abort(STORAGE_FULL));
        }
        if let Some(is_held) = self.is_held
            && command.is_write()
            && command.keys().any(|key| is_held(key))
        {
            return Err(Interrupt::Slow);
        }
        if command.is_about_all() {
            // Scans wait for the disk, and the removal of all keys cannot be undone by itself.
            let scan = (self.scanner).filter(|_| !self.is_speculative || command.scans());
            let scan = scan.ok_or(Interrupt::Slow)?;
            self.has_used_all_keys = true;
            if command.scans() {
                let reply = self
                    .state
                    .scanned(command, scan(command).ok_or(Interrupt::Slow)?);
                return self.checked(reply);
            }
        }
        let reply = step(command, self.state);
        self.checked(reply)
    }

    /// Whether the script cannot use a command's keys atomically.
    fn is_out_of_reach(&self, command: &Command) -> bool {
        let is_elsewhere = |key: &Bytes| Some(self.mode.slot_of(key)) != self.slot;
        !self.is_all
            && self.mode == Mode::Cluster
            && (command.is_about_all()
                || command.touches_any_range()
                || command.keys().any(is_elsewhere))
    }

    /// Stops a script that has exceeded its quota, or its share of it.
    fn checked<T>(&self, ended: Result<T, Abort>) -> Result<T, Interrupt> {
        match ended {
            Err(Abort::OverQuota) if self.may_take_long() => {
                Err(Interrupt::Abort(self.state.scope.bounds.quota.refusal()))
            }
            Err(Abort::OverQuota) => Err(Interrupt::Slow),
            Ok(_) if !self.state.pagers.is_empty() => Err(Interrupt::Slow),
            Ok(_) if !self.may_take_long() && self.holds_over(SHARED_QUOTA_PARTS) => {
                Err(Interrupt::Slow)
            }
            ended => Ok(ended?),
        }
    }

    /// Whether more than one part in `parts` of the quota is in use.
    fn holds_over(&self, parts: u64) -> bool {
        match self.state.scope.bounds.quota {
            Quota::Memory(bytes) => self.state.retained_bytes() > bytes / parts,
            Quota::Saved(_) => false,
        }
    }

    /// Whether no further script should share the entry.
    pub fn is_full(&self) -> bool {
        self.holds_over(2 * SHARED_QUOTA_PARTS)
    }

    /// Runs a script, or a transaction with scripts. If that is interrupted, what it has done is undone.
    pub fn run(&mut self, command: &Command) -> Result<Reply, Interrupt> {
        if !self.is_all {
            self.slot = command.keys().next().map(|key| self.mode.slot_of(key));
        }
        // A long reply is not sent from here, but shows early that its transaction has to run by itself.
        self.state.scope.paging = Paging::indirect(command.first_script().is_none());
        self.state.pagers.clear();
        let before = self.state.begin_unit(command);
        self.step(command).inspect_err(|_| self.state.undo(before))
    }

    fn step(&mut self, command: &Command) -> Result<Reply, Interrupt> {
        match command {
            Command::Script(script) => {
                let reply = script.0.run(self)?;
                let ended = self.state.end(&reply);
                self.checked(ended.map(|()| reply))
            }
            Command::Exec(transaction) => {
                let is_unchanged = is_unchanged(transaction, self.state);
                // The registrations of its watches have not seen the writes on this overlay.
                let is_written = |one: &Watched| self.state.has_written(one.database, &one.key);
                if !self.checked(is_unchanged)? || transaction.watched().iter().any(is_written) {
                    return Ok(Reply::NullArray);
                }
                let replies = transaction
                    .commands()
                    .iter()
                    .map(|command| self.step(command));
                replies.collect::<Result<_, _>>().map(Reply::Array)
            }
            command => self.command(command),
        }
    }
}
