//! Accounts for the memory that a command, a transaction or a script takes while it runs.
//!
//! Commands reach data only through the [`State`](super::State), which charges every read, decoded element, write,
//! journaled command and reply here. Charges are logical sizes. They must never depend on what is cached, on whether
//! the AOF is on, or on the platform: every replica has to refuse the same entries. Changing a charge therefore changes
//! the semantics of entries.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use hashbrown::HashMap;

use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::ranges::Records;

/// A command may hold this many copies of its arguments, and of the largest value that it reads, beyond its quota.
/// So any value that could be stored can be read and changed.
const FREE_COPIES: u64 = 4;
/// The changes of a command that logs its effects are in memory this many times.
pub(super) const EFFECT_COPIES: u64 = 3;
/// The charge for a record besides its key and value.
const RECORD_BYTES: u64 = 96;
/// Records are shared between reads once this much has been read. Most commands read less, and are spared the map.
const SHARE_FROM_BYTES: u64 = 64 << 10;
/// Without a quota, records are no longer retained for sharing once this much has been read.
const UNMETERED_SHARE_BYTES: u64 = 64 << 20;

type Record = (Bytes, Meta);

/// See the module.
pub(super) struct Meter {
    /// `None` for entries from before semantics 4, which must keep their results.
    quota: Option<u64>,
    /// The length of the arguments.
    arguments: u64,
    /// The length of the largest value that was read.
    largest: Cell<u64>,
    /// Records that were read. They stay in memory to the end, in `shared` or with the host that loaded them.
    read: Cell<u64>,
    /// What the running command has decoded and computed.
    scratch: Cell<u64>,
    /// The changes of the commands that have ended.
    written: u64,
    /// Their replies. These share their bytes with the records, so they have a quota of their own.
    pub(super) replies: u64,
    /// One copy of each record, however often it is read.
    shared: RefCell<HashMap<Box<[u8]>, Record, foldhash::fast::FixedState>>,
}

impl Meter {
    #[inline]
    pub(super) fn new(quota: Option<u64>) -> Self {
        Self {
            quota,
            arguments: 0,
            largest: Cell::new(0),
            read: Cell::new(0),
            scratch: Cell::new(0),
            written: 0,
            replies: 0,
            shared: RefCell::default(),
        }
    }

    pub(super) fn quota(&self) -> Option<u64> {
        self.quota
    }

    /// Raises the limit for arguments that the client has sent, which are in memory anyway.
    #[inline]
    pub(super) fn allow_arguments(&mut self, bytes: usize) {
        self.arguments += bytes as u64;
    }

    /// Raises the limit for a value that is read.
    #[inline]
    pub(super) fn allow_value(&self, len: u64) {
        self.largest.set(self.largest.get().max(len));
    }

    /// What the commands that have ended still hold.
    pub(super) fn retained(&self) -> u64 {
        self.read.get() + self.written + self.replies
    }

    /// Charges memory that the running command is about to allocate.
    #[inline]
    pub(super) fn charge(&self, bytes: u64) -> Result<(), Abort> {
        let scratch = self.scratch.get().saturating_add(bytes);
        self.scratch.set(scratch);
        self.check(scratch.saturating_add(self.read.get() + self.written))
    }

    /// Charges memory that outlasts the running command.
    pub(super) fn retain(&self, bytes: u64) -> Result<(), Abort> {
        self.read.set(self.read.get() + bytes);
        self.charge(0)
    }

    /// Runs `work` within a share of the memory that is left. If that is not enough, or its changes could not be saved, returns
    /// `None` and releases what it has read. Only for overlays, as that changes later charges.
    pub(super) fn attempt<T>(
        &self,
        share: impl FnOnce(u64) -> u64,
        work: impl FnOnce() -> Result<T, Abort>,
    ) -> Result<Option<T>, Abort> {
        let (read, scratch) = (self.read.get(), self.scratch.get());
        let left = self.limit().saturating_sub(read + scratch + self.written);
        let reserved = scratch + left - share(left);
        self.scratch.set(reserved);
        let ended = work().and_then(|done| {
            let changed = self.scratch.replace(scratch) - reserved;
            self.charge(EFFECT_COPIES * changed).map(|()| done)
        });
        self.scratch.set(scratch);
        if let Err(Abort::OverQuota) = ended {
            self.read.set(read);
            self.shared.take();
            return Ok(None);
        }
        ended.map(Some)
    }

    /// The quota, with what is free.
    #[inline]
    pub(super) fn limit(&self) -> u64 {
        let free = FREE_COPIES * (self.arguments + self.largest.get());
        self.quota
            .map_or(u64::MAX, |quota| quota.saturating_add(free))
    }

    #[inline]
    fn check(&self, bytes: u64) -> Result<(), Abort> {
        match bytes > self.limit() {
            true => Err(Abort::OverQuota),
            false => Ok(()),
        }
    }

    /// Charges for using a value, whether or not that takes memory. This bounds the time of a command that names one
    /// large value many times.
    #[inline]
    pub(super) fn touch(&self, value: &[u8]) -> Result<(), Abort> {
        self.charge(8 + value.len() as u64 / 64)
    }

    /// Reads a record and charges for it.
    #[inline]
    pub(super) fn read(&self, records: &dyn Records, key: &[u8]) -> Result<Option<Record>, Abort> {
        if self.read.get() >= SHARE_FROM_BYTES
            && let Some(record) = self.shared.borrow().get(key)
        {
            self.touch(&record.0)?;
            return Ok(Some(record.clone()));
        }
        let record = records.get(key)?;
        let len = record.as_ref().map_or(0, |(value, _)| value.len() as u64);
        let before = self.read.get();
        self.read
            .set(before + RECORD_BYTES + key.len() as u64 + len);
        self.allow_value(len);
        if let Some(record) = &record
            && self.read.get() >= SHARE_FROM_BYTES
            && (self.quota.is_some() || before < UNMETERED_SHARE_BYTES)
        {
            self.shared.borrow_mut().insert(key.into(), record.clone());
        }
        self.charge(0)?;
        Ok(record)
    }

    /// Releases the running command's scratch memory. `written` is the size of all changes so far.
    #[inline]
    pub(super) fn release(&mut self, written: u64) {
        self.scratch.set(0);
        self.written = written;
    }

    /// Checks what a command has left behind, after [`Self::release`].
    #[inline]
    pub(super) fn settle(&mut self, reply_bytes: impl FnOnce() -> u64) -> Result<(), Abort> {
        if self.quota.is_none() {
            return Ok(());
        }
        self.replies += reply_bytes();
        self.check(self.replies)?;
        self.charge(0)
    }
}
