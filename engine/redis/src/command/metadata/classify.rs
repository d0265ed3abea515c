//! The properties of a command that decide how it is routed and logged. None depends on the stored data.

use bytes::Bytes;

use crate::command::{Command, Expiry, Quota, Set};

impl Command {
    /// Whether the command may modify data, and so must be logged.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Set(_)
            | Self::SetIf(_)
            | Self::GetEx { .. }
            | Self::IncrBy { .. }
            | Self::MSet(_)
            | Self::Rename { .. }
            | Self::Copy { .. }
            | Self::Restore(_)
            | Self::Del(_)
            | Self::Expire(_)
            | Self::FlushAll
            | Self::FlushDb
            | Self::SwapDatabases(_)
            | Self::Publish { .. }
            | Self::Script(_) => true,
            Self::Call(call) => call.is_write(),
            Self::Exec(transaction) => transaction.commands().iter().any(Self::is_write),
            Self::Get(_)
            | Self::Watch(_)
            | Self::RandomKey
            | Self::ScanRange(_)
            | Self::MGet(_)
            | Self::Exists(_)
            | Self::Scan(_)
            | Self::Keys(_)
            | Self::DbSize => false,
            Self::InDatabase { command, .. } | Self::Explain { command, .. } => command.is_write(),
        }
    }

    /// Whether the command is a write whose reply can contain stored values, and so can be much longer than its arguments.
    pub fn writes_and_returns_values(&self) -> bool {
        match self.split_database().1 {
            Self::Set(set) => set.get,
            Self::SetIf(command) => command.set.get,
            Self::GetEx { .. } => true,
            Self::Exec(_) => self.is_write(),
            Self::Call(call) => call.is_write() && call.spec().returns_values(),
            _ => false,
        }
    }

    /// Whether the command operates on the whole keyspace, so that no single range can run it.
    pub fn is_keyspace_wide(&self) -> bool {
        self.bypasses_apply() || matches!(self.split_database().1, Self::FlushAll | Self::FlushDb)
    }

    /// Whether the command scans keys, which may wait for the disk.
    pub fn scans(&self) -> bool {
        self.bypasses_apply() && !matches!(self.split_database().1, Self::DbSize)
    }

    /// Whether the command, or any command in its transaction, scans keys.
    pub fn has_scans(&self) -> bool {
        self.parts().iter().any(Self::scans)
    }

    /// Whether the command needs a log entry to run on a range: it writes, or is a transaction that counts keys. Key counts
    /// are not versioned, so they are consistent with the transaction's other reads only while its entry is applied.
    #[inline]
    pub fn needs_entry(&self) -> bool {
        let counts_keys = |command: &Self| matches!(command.split_database().1, Self::DbSize);
        self.is_write()
            || matches!(self, Self::Exec(transaction) if transaction.commands().iter().any(counts_keys))
    }

    /// Whether the command may access keys in any range, in addition to its declared keys.
    pub fn touches_any_range(&self) -> bool {
        match self.split_database().1 {
            Self::Call(call) => call.reads_unnamed_keys(),
            Self::Exec(transaction) => {
                let mut commands = transaction.commands().iter();
                commands.any(|command| command.is_keyspace_wide() || command.touches_any_range())
            }
            _ => false,
        }
    }

    /// Whether the command's entry must record its [`ApplyParams`](crate::command::ApplyParams): it may save a collection,
    /// runs in a database other than 0, can use more memory than its arguments and one value, may change a deadline or may
    /// use a chunked string.
    #[inline]
    pub fn needs_params(&self, quota: Quota) -> bool {
        let is_metered = matches!(quota, Quota::Memory(_));
        match self {
            Self::Rename { .. } | Self::Copy { .. } | Self::Exec(_) => true,
            Self::Call(_) if is_metered => true,
            _ if (self.sets_deadline() || self.may_use_chunks()) && is_metered => true,
            _ => self.semantics() > 2,
        }
    }

    #[inline]
    fn sets_deadline(&self) -> bool {
        match self {
            Self::Set(Set { expiry, .. }) | Self::GetEx { expiry, .. } => {
                matches!(expiry, Expiry::Set(_))
            }
            _ => matches!(self, Self::Expire(_)),
        }
    }

    #[inline]
    fn may_use_chunks(&self) -> bool {
        const LONG_STRING_BYTES: usize = 8 << 10;
        let is_long = |value: &Bytes| value.len() > LONG_STRING_BYTES;
        match self {
            Self::Set(set) => set.get || is_long(&set.value),
            Self::GetEx { .. } => true,
            Self::MSet(pairs) => pairs.iter().any(is_long),
            Self::Restore(restore) => restore.value_len() > LONG_STRING_BYTES,
            _ => false,
        }
    }

    /// Whether the command is a transaction with watched keys.
    #[inline]
    pub fn has_watches(&self) -> bool {
        matches!(self, Self::Exec(transaction) if !transaction.watched().is_empty())
    }

    /// Whether the store serves the command directly, without [`crate::command::apply()`]: keyspace-wide queries, SWAPDB and
    /// EXPLAIN.
    pub fn bypasses_apply(&self) -> bool {
        matches!(
            self.split_database().1,
            Self::Scan(_)
                | Self::ScanRange(_)
                | Self::RandomKey
                | Self::Keys(_)
                | Self::DbSize
                | Self::SwapDatabases(_)
                | Self::Explain { .. }
        )
    }
}
