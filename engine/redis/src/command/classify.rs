//! The properties of a command that decide how it is routed and logged. None depends on the stored data.

use bytes::Bytes;

use super::{Command, Expiry, Quota, Set};

impl Command {
    /// Whether it may change anything, and so must be logged.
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
            | Self::Clear
            | Self::ClearDatabase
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
            Self::In { command, .. } | Self::Explain { command, .. } => command.is_write(),
        }
    }

    /// Whether it is a write whose reply can hold stored values, and so can be much longer than its arguments.
    pub fn writes_and_returns_values(&self) -> bool {
        match self.unwrapped().1 {
            Self::Set(set) => set.get,
            Self::SetIf(command) => command.set.get,
            Self::GetEx { .. } => true,
            Self::Exec(_) => self.is_write(),
            Self::Call(call) => call.is_write() && call.spec().returns_values(),
            _ => false,
        }
    }

    /// Whether it is about all keys: then no single range can run it.
    pub fn is_about_all(&self) -> bool {
        self.is_for_store() || matches!(self.unwrapped().1, Self::Clear | Self::ClearDatabase)
    }

    /// Whether it scans keys, which waits for the disk.
    pub fn scans(&self) -> bool {
        self.is_for_store() && !matches!(self.unwrapped().1, Self::DbSize)
    }

    /// Whether it scans keys, or is a transaction with a command that does.
    pub fn has_scans(&self) -> bool {
        self.parts().iter().any(Self::scans)
    }

    /// Whether it has to be logged to run on a range: it writes, or is a transaction that counts keys. Counts are not
    /// versioned, so they agree with the transaction's other reads only while its entry is applied.
    #[inline]
    pub fn needs_entry(&self) -> bool {
        let counts = |command: &Self| matches!(command.unwrapped().1, Self::DbSize);
        self.is_write()
            || matches!(self, Self::Exec(transaction) if transaction.commands().iter().any(counts))
    }

    /// Whether it may touch keys of any range, besides those that it names.
    pub fn touches_any_range(&self) -> bool {
        match self.unwrapped().1 {
            Self::Call(call) => call.reads_unnamed_keys(),
            Self::Exec(transaction) => {
                let mut commands = transaction.commands().iter();
                commands.any(|command| command.is_about_all() || command.touches_any_range())
            }
            _ => false,
        }
    }

    /// Whether its entry has to state [bounds](super::payload::Bounds): it may save a collection, is in another
    /// database, can take more memory than its arguments and one value, may move a deadline or may use a chunked
    /// string.
    #[inline]
    pub fn needs_bounds(&self, quota: Quota) -> bool {
        match self {
            Self::Rename { .. } | Self::Copy { .. } | Self::Exec(_) => true,
            Self::Call(_) if matches!(quota, Quota::Memory(_)) => true,
            _ if (self.sets_deadline() || self.may_use_chunks())
                && matches!(quota, Quota::Memory(_)) =>
            {
                true
            }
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
        const LONG_BYTES: usize = 8 << 10;
        let is_long = |value: &Bytes| value.len() > LONG_BYTES;
        match self {
            Self::Set(set) => set.get || is_long(&set.value),
            Self::GetEx { .. } => true,
            Self::MSet(pairs) => pairs.iter().any(is_long),
            Self::Restore(restore) => restore.value_len() > LONG_BYTES,
            _ => false,
        }
    }

    /// Whether it is a transaction that watches keys.
    #[inline]
    pub fn has_watches(&self) -> bool {
        matches!(self, Self::Exec(transaction) if !transaction.watched().is_empty())
    }

    /// Whether the store answers it without [`super::apply()`]: it is about all keys, or about the path of a request.
    pub fn is_for_store(&self) -> bool {
        matches!(
            self.unwrapped().1,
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
