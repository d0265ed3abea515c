//! A parsed command as owned data, independent of when and where it runs.
//!
//! Most commands are a [`Call`]. A command has its own variant only if it is on the hot path (GET, SET), if the store
//! serves it without applying it (SCAN), or if its log entry depends on its parsed arguments (COPY, RESTORE).

use std::slice::from_ref;
use std::sync::Arc;

use bytes::Bytes;

use super::{Call, KeyRange, PubSubMessage, Restore, SetIf, SharedScript, Transaction};

/// A data command. Connection-level commands are [`super::SessionCommand`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Any command that has no variant of its own.
    Call(Call),
    /// A command on a database other than 0: see [`Command::in_database`].
    InDatabase {
        /// The database number.
        database: u8,
        /// The wrapped command, which is neither this variant nor a transaction.
        command: Box<Command>,
    },
    /// GET: returns the value of a key.
    Get(Bytes),
    /// SET and its variants that reply OK.
    Set(Set),
    /// SET with IFEQ, IFNE, IFDEQ or IFDNE. It is separate so that a plain SET stays small.
    SetIf(Box<SetIf>),
    /// GETEX: returns the value and changes the key's expiry.
    GetEx {
        /// The key.
        key: Bytes,
        /// The change to the key's deadline.
        expiry: Expiry,
    },
    /// INCR, DECR, INCRBY, DECRBY: adds to an integer and returns the new value.
    IncrBy {
        /// The key.
        key: Bytes,
        /// The increment.
        by: i64,
    },
    /// MGET: returns the values of several keys.
    MGet(Vec<Bytes>),
    /// MSET: sets several keys atomically. Keys and values alternate.
    MSet(Vec<Bytes>),
    /// DEL, UNLINK, DELETE: removes keys and returns how many existed.
    Del(Vec<Bytes>),
    /// EXISTS, TOUCH: returns the number of the given keys that exist.
    Exists(Vec<Bytes>),
    /// RENAME, RENAMENX: moves a value to another key.
    Rename {
        /// The source and destination keys.
        keys: [Bytes; 2],
        /// Whether the destination must not exist (RENAMENX).
        if_absent: bool,
    },
    /// COPY: copies a value to another key, and returns 1 or 0.
    Copy {
        /// The source and destination keys.
        keys: [Bytes; 2],
        /// Whether an existing destination may be overwritten.
        replace: bool,
        /// The destination database, if specified.
        database: Option<u8>,
    },
    /// RESTORE: sets a key from a DUMP payload.
    Restore(Box<Restore>),
    /// EXPIRE and its variants: sets a key's deadline.
    Expire(Expire),
    /// FLUSHALL: removes all keys.
    FlushAll,
    /// FLUSHDB: removes all keys of the selected database.
    FlushDb,
    /// SWAPDB in standalone mode: exchanges the keys of two databases. It scans them, so it runs on an overlay, and only
    /// its effects are logged.
    SwapDatabases([u8; 2]),
    /// PUBLISH, SPUBLISH in a standalone cluster: every replica passes the message to its keyspace listeners.
    Publish {
        /// The message.
        published: PubSubMessage,
        /// The subscriber count to reply with. Subscriptions are not in the log, so the client's node counts them.
        receivers: u32,
    },
    /// WATCH: returns a fingerprint for each key, which changes when the key does.
    Watch(Vec<Bytes>),
    /// EXEC: commands that take effect atomically. They are shared with the task that runs them on an overlay.
    Exec(Arc<Transaction>),
    /// EVAL, FCALL: a script that the host runs. Its effects are logged, never the command.
    Script(SharedScript),
    /// SCAN: returns a page of keys and the next cursor. Bypasses apply.
    Scan(ScanArgs),
    /// KEYS: returns all keys that match a pattern. Bypasses apply.
    Keys(Bytes),
    /// RANDOMKEY: returns a random key. Bypasses apply.
    RandomKey,
    /// SCANRANGE: returns keys in lexicographic order. Bypasses apply.
    ScanRange(KeyRange),
    /// DBSIZE: returns the number of keys. Bypasses apply.
    DbSize,
    /// EXPLAIN: reports the access path for a command's keys. Bypasses apply.
    Explain {
        /// The command to explain, never a nested `Explain`.
        command: Box<Command>,
        /// FIELDS: reply with machine-readable name-value pairs.
        as_fields: bool,
    },
}

/// The arguments of SET and its variants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Set {
    /// The key.
    pub key: Bytes,
    /// The new value.
    pub value: Bytes,
    /// The change to the key's deadline.
    pub expiry: Expiry,
    /// The NX or XX condition.
    pub condition: Condition,
    /// Whether to reply with the old value.
    pub get: bool,
}

/// A key's expiry time. Relative times count from the log entry's timestamp, so that all replicas agree on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    /// Milliseconds after the entry's timestamp.
    In(i64),
    /// Milliseconds since the Unix epoch.
    At(i64),
}

impl Deadline {
    /// Returns the absolute deadline for an entry with timestamp `now_ms`, or `None` if it has already passed.
    pub fn resolve(self, now_ms: u64) -> Option<u64> {
        let at_ms = match self {
            Self::In(ms) => now_ms.saturating_add_signed(ms),
            Self::At(ms) => u64::try_from(ms).unwrap_or(0),
        };
        (at_ms > now_ms).then_some(at_ms)
    }
}

/// The effect of a write on its key's deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// Removes the deadline.
    Clear,
    /// Keeps the existing deadline.
    Keep,
    /// Sets a new deadline.
    Set(Deadline),
}

/// The condition of a SET.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Unconditional.
    Always,
    /// NX: only if the key does not exist.
    Absent,
    /// XX: only if the key exists.
    Present,
}

/// The arguments of EXPIRE and its variants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expire {
    /// The key.
    pub key: Bytes,
    /// The new deadline.
    pub deadline: Deadline,
    /// The NX, XX, GT and LT options.
    pub condition: ExpireCondition,
}

/// The condition of an EXPIRE. Every flag that is set must hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExpireCondition {
    /// NX: only if the key has no deadline.
    pub if_no_ttl: bool,
    /// XX: only if the key has a deadline.
    pub if_has_ttl: bool,
    /// GT: only if the new deadline is later. No deadline counts as infinite.
    pub if_later: bool,
    /// LT: only if the new deadline is earlier.
    pub if_earlier: bool,
}

/// The arguments of SCAN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanArgs {
    /// The cursor to resume from; 0 starts a scan.
    pub cursor: u64,
    /// MATCH: a glob (see [`super::pattern`]); `None` matches all keys.
    pub pattern: Option<Bytes>,
    /// COUNT: the approximate number of keys to examine.
    pub count: u64,
    /// TYPE: returns only keys of this type, given in lower case.
    pub type_name: Option<Bytes>,
}

impl Command {
    /// Creates an unconditional SET.
    pub fn set(key: Bytes, value: Bytes, expiry: Expiry) -> Self {
        Self::Set(Set {
            key,
            value,
            expiry,
            condition: Condition::Always,
            get: false,
        })
    }

    /// Creates the [`Call`] with this name. Its arguments are not parsed until it runs.
    ///
    /// # Panics
    /// If the command table has no such call, or the number of arguments does not match its arity.
    pub fn call(name: &str, arguments: impl Into<Vec<Bytes>>) -> Self {
        let call = Call::from_name(name, arguments.into());
        Self::Call(call.expect("a known command with valid arity"))
    }

    /// Wraps the command to run in `database`. Transactions and scripts stay unwrapped, as their commands select their own.
    #[must_use]
    #[inline]
    pub fn in_database(self, database: u8) -> Self {
        if database == 0
            || matches!(
                self,
                Self::Exec(_) | Self::Script(_) | Self::InDatabase { .. } | Self::SwapDatabases(_)
            )
        {
            return self;
        }
        Self::InDatabase {
            database,
            command: Box::new(self),
        }
    }

    /// Returns the database number and the command without its database wrapper.
    #[inline]
    pub fn split_database(&self) -> (u8, &Self) {
        match self {
            Self::InDatabase { database, command } => (*database, command),
            command => (0, command),
        }
    }

    /// Returns the commands of a transaction, or else the command itself.
    #[inline]
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Exec(transaction) => transaction.commands(),
            command => from_ref(command),
        }
    }

    /// Returns the keys that the command reads or writes, in argument order.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let command = match self.split_database().1 {
            Self::Explain { command, .. } => command,
            other => other,
        };
        let (slice, step): (&[Bytes], usize) = match command {
            Self::Get(key) | Self::GetEx { key, .. } | Self::IncrBy { key, .. } => {
                (from_ref(key), 1)
            }
            Self::Script(script) => (script.0.keys(), 1),
            Self::Call(call) => call.keys(),
            Self::Set(set) => (from_ref(&set.key), 1),
            Self::SetIf(command) => (from_ref(&command.set.key), 1),
            Self::Expire(expire) => (from_ref(&expire.key), 1),
            Self::Restore(restore) => (from_ref(&restore.key), 1),
            Self::Rename { keys, .. } | Self::Copy { keys, .. } => (keys, 1),
            Self::Exec(transaction) => (transaction.keys(), 1),
            Self::MGet(keys) | Self::Del(keys) | Self::Exists(keys) | Self::Watch(keys) => {
                (keys, 1)
            }
            Self::MSet(pairs) => (pairs, 2),
            Self::FlushAll
            | Self::FlushDb
            | Self::SwapDatabases(_)
            | Self::Publish { .. }
            | Self::InDatabase { .. }
            | Self::Scan(_)
            | Self::ScanRange(_)
            | Self::RandomKey
            | Self::Keys(_)
            | Self::DbSize
            | Self::Explain { .. } => (&[], 1),
        };
        slice.iter().step_by(step)
    }

    /// Returns the total length of the keys and values in the command's arguments.
    pub fn argument_bytes(&self) -> usize {
        let sum = |args: &[Bytes]| args.iter().map(Bytes::len).sum();
        let values = match self {
            Self::InDatabase { command, .. } => return command.argument_bytes(),
            Self::Exec(transaction) => {
                let commands = transaction.commands().iter();
                return commands.map(Self::argument_bytes).sum();
            }
            Self::Call(call) => return sum(call.arguments()),
            Self::MSet(pairs) => return sum(pairs),
            Self::Script(script) => return script.0.argument_bytes(),
            Self::Set(set) => set.value.len(),
            Self::SetIf(command) => command.set.value.len() + command.operand.len(),
            Self::Restore(restore) => restore.payload.len(),
            Self::Publish { published, .. } => published.channel.len() + published.message.len(),
            _ => 0,
        };
        values + self.keys().map(Bytes::len).sum::<usize>()
    }
}
