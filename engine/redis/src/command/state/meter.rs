//! Accounts for the memory that a command, transaction or script uses while it runs.
//!
//! Commands access data only through the [`State`](super::State), which charges every read, decoded element, write,
//! journaled command and reply here. Charges are logical sizes. They must never depend on what is cached, on whether the
//! AOF is enabled, or on the platform, because every replica must reject the same entries. Changing a charge therefore
//! changes the semantics of entries.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use hashbrown::HashMap;

use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::ranges::Records;

/// A command may exceed its quota by this many copies of its arguments and of the largest value that it reads, so that any
/// value that could be stored can also be read and changed.
const FREE_COPIES: u64 = 4;
/// The number of in-memory copies of changes that are logged as effects.
pub(super) const EFFECT_COPIES: u64 = 3;
/// The charge for each record, in addition to its key and value.
const RECORD_OVERHEAD_BYTES: u64 = 96;
/// Records are shared between reads once this much has been read. Most commands read less, and avoid the cost of the hash
/// map.
const SHARE_THRESHOLD_BYTES: u64 = 64 << 10;
/// Without a quota, records are no longer retained for sharing once this much has been read.
const UNMETERED_SHARE_BYTES: u64 = 64 << 20;

type Record = (Bytes, Meta);

/// Tracks a request's memory use against its quota.
pub(super) struct Meter {
    /// `None` for entries from before semantics 4, which must keep their results.
    quota: Option<u64>,
    argument_bytes: u64,
    max_value_len: Cell<u64>,
    /// The size of the records read. They stay in memory until the request ends, in `shared` or in the host that loaded
    /// them.
    read_bytes: Cell<u64>,
    /// The size of the data that the running command has decoded and computed.
    scratch_bytes: Cell<u64>,
    /// The size of the changes of completed commands.
    written_bytes: u64,
    /// The size of completed commands' replies. Replies share their bytes with the records, so they have a separate quota.
    pub(super) reply_bytes: u64,
    /// One copy of each record, however often it is read.
    shared: RefCell<HashMap<Box<[u8]>, Record, foldhash::fast::FixedState>>,
}

impl Meter {
    #[inline]
    pub(super) fn new(quota: Option<u64>) -> Self {
        Self {
            quota,
            argument_bytes: 0,
            max_value_len: Cell::new(0),
            read_bytes: Cell::new(0),
            scratch_bytes: Cell::new(0),
            written_bytes: 0,
            reply_bytes: 0,
            shared: RefCell::default(),
        }
    }

    pub(super) fn quota(&self) -> Option<u64> {
        self.quota
    }

    /// Raises the limit for arguments that the client has sent, which are in memory anyway.
    #[inline]
    pub(super) fn raise_limit_for_arguments(&mut self, bytes: usize) {
        self.argument_bytes += bytes as u64;
    }

    /// Raises the limit for a value that is read.
    #[inline]
    pub(super) fn raise_limit_for_value(&self, len: u64) {
        self.max_value_len.set(self.max_value_len.get().max(len));
    }

    /// The memory that completed commands still hold.
    pub(super) fn retained_bytes(&self) -> u64 {
        self.read_bytes.get() + self.written_bytes + self.reply_bytes
    }

    /// Charges memory that the running command is about to allocate.
    #[inline]
    pub(super) fn charge(&self, bytes: u64) -> Result<(), Abort> {
        let scratch = self.scratch_bytes.get().saturating_add(bytes);
        self.scratch_bytes.set(scratch);
        self.check(scratch.saturating_add(self.read_bytes.get() + self.written_bytes))
    }

    /// Charges memory that outlasts the running command.
    pub(super) fn retain(&self, bytes: u64) -> Result<(), Abort> {
        self.read_bytes.set(self.read_bytes.get() + bytes);
        self.charge(0)
    }

    /// Runs `work` within a share of the remaining quota. If that is not enough, or saving its changes would exceed the
    /// quota, returns `None` and releases its reads. Only for overlays, because the release affects later charges.
    pub(super) fn attempt<T>(
        &self,
        share: impl FnOnce(u64) -> u64,
        work: impl FnOnce() -> Result<T, Abort>,
    ) -> Result<Option<T>, Abort> {
        let (read, scratch) = (self.read_bytes.get(), self.scratch_bytes.get());
        let remaining = self
            .limit()
            .saturating_sub(read + scratch + self.written_bytes);
        let reserved = scratch + remaining - share(remaining);
        self.scratch_bytes.set(reserved);
        let result = work().and_then(|value| {
            let changed = self.scratch_bytes.replace(scratch) - reserved;
            self.charge(EFFECT_COPIES * changed).map(|()| value)
        });
        self.scratch_bytes.set(scratch);
        if let Err(Abort::OverQuota) = result {
            self.read_bytes.set(read);
            self.shared.take();
            return Ok(None);
        }
        result.map(Some)
    }

    /// The quota plus the allowance for [`FREE_COPIES`].
    #[inline]
    pub(super) fn limit(&self) -> u64 {
        let free = FREE_COPIES * (self.argument_bytes + self.max_value_len.get());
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

    /// Charges for using a value, whether or not that takes memory. This bounds the running time of a command that refers
    /// to one large value many times.
    #[inline]
    pub(super) fn charge_access(&self, value: &[u8]) -> Result<(), Abort> {
        self.charge(8 + value.len() as u64 / 64)
    }

    /// Reads a record and charges for it.
    #[inline]
    pub(super) fn read(&self, records: &dyn Records, key: &[u8]) -> Result<Option<Record>, Abort> {
        if self.read_bytes.get() >= SHARE_THRESHOLD_BYTES
            && let Some(record) = self.shared.borrow().get(key)
        {
            self.charge_access(&record.0)?;
            return Ok(Some(record.clone()));
        }
        let record = records.get(key)?;
        let len = record.as_ref().map_or(0, |(value, _)| value.len() as u64);
        let before = self.read_bytes.get();
        self.read_bytes
            .set(before + RECORD_OVERHEAD_BYTES + key.len() as u64 + len);
        self.raise_limit_for_value(len);
        if let Some(record) = &record
            && self.read_bytes.get() >= SHARE_THRESHOLD_BYTES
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
        self.scratch_bytes.set(0);
        self.written_bytes = written;
    }

    /// Charges a completed command's reply, and checks the quota. Called after [`Self::release`].
    #[inline]
    pub(super) fn charge_reply(&mut self, reply_bytes: impl FnOnce() -> u64) -> Result<(), Abort> {
        if self.quota.is_none() {
            return Ok(());
        }
        self.reply_bytes += reply_bytes();
        self.check(self.reply_bytes)?;
        self.charge(0)
    }
}
