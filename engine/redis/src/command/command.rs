//! A command as data: parsed, owned, independent of when and where it runs.
//!
//! Most commands are a [`Call`]. A command has a variant of its own only if it is hot, as GET and SET are, if the
//! store answers it without applying it (SCAN), or if its log entry depends on its parsed arguments (COPY, RESTORE).

use std::sync::Arc;

use bytes::Bytes;

use super::{Call, KeyRange, Published, Restore, SetIf, SharedScript, Transaction};

/// A request to the store. Commands about the connection are [`super::Session`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Any command that has no variant of its own.
    Call(Call),
    /// A command on a database other than 0: see [`Command::in_database`].
    In {
        /// The database.
        database: u8,
        /// The command, which is neither this variant nor a transaction.
        command: Box<Command>,
    },
    /// GET: the value of a key.
    Get(Bytes),
    /// SET and its relatives that answer OK.
    Set(Set),
    /// SET with IFEQ, IFNE, IFDEQ or IFDNE. It is separate so that a plain SET stays small.
    SetIf(Box<SetIf>),
    /// GETEX: answer the value, and change when the key expires.
    GetEx {
        /// The key.
        key: Bytes,
        /// The change of its deadline.
        expiry: Expiry,
    },
    /// INCR, DECR, INCRBY, DECRBY: add to a number; answers the sum.
    IncrBy {
        /// The key.
        key: Bytes,
        /// What to add.
        by: i64,
    },
    /// MGET: the values of several keys.
    MGet(Vec<Bytes>),
    /// MSET: set several keys at once. Keys and values alternate.
    MSet(Vec<Bytes>),
    /// DEL, UNLINK, DELETE: remove keys; answers how many existed.
    Del(Vec<Bytes>),
    /// EXISTS, TOUCH: how many of the keys exist.
    Exists(Vec<Bytes>),
    /// RENAME, RENAMENX: move a value to another key.
    Rename {
        /// The old key and the new one.
        keys: [Bytes; 2],
        /// Whether the new key must not exist yet.
        if_absent: bool,
    },
    /// COPY: copy a value to another key; answers 1 or 0.
    Copy {
        /// The key to copy from, and the one to copy to.
        keys: [Bytes; 2],
        /// Whether it may replace another value.
        replace: bool,
        /// The database to copy to, if one is named.
        database: Option<u8>,
    },
    /// RESTORE: set a key to a value from DUMP.
    Restore(Box<Restore>),
    /// EXPIRE and its relatives: set when a key expires.
    Expire(Expire),
    /// FLUSHALL: remove every key.
    Clear,
    /// FLUSHDB: remove every key of the database.
    ClearDatabase,
    /// SWAPDB in standalone mode: move all keys of two databases to the other one. It scans them, so it runs on an
    /// overlay, and only its effects are logged.
    SwapDatabases([u8; 2]),
    /// PUBLISH, SPUBLISH in a standalone cluster: every replica passes the message to its watchers.
    Publish {
        /// The message.
        published: Published,
        /// The reply. Subscriptions are not in the log, so the client's node counts them.
        receivers: u32,
    },
    /// WATCH: for each key a mark that changes with the key.
    Watch(Vec<Bytes>),
    /// EXEC: commands that take effect atomically. They are shared with the task that runs them on an overlay.
    Exec(Arc<Transaction>),
    /// EVAL, FCALL: a program of the host. Its effects are logged, never the command.
    Script(SharedScript),
    /// SCAN: some keys, and a cursor to continue. Answered by the store, not by apply.
    Scan(ScanArgs),
    /// KEYS: every key that matches a pattern. Answered by the store.
    Keys(Bytes),
    /// RANDOMKEY: any key. Answered by the store.
    RandomKey,
    /// SCANRANGE: keys in their own order. Answered by the store.
    ScanRange(KeyRange),
    /// DBSIZE: how many keys there are. Answered by the store.
    DbSize,
    /// EXPLAIN: the path that a command's keys take. Answered by the store.
    Explain {
        /// The command, which is no other `Explain`.
        command: Box<Command>,
        /// FIELDS: as names and values, for programs.
        as_fields: bool,
    },
}

/// The arguments of SET and its relatives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Set {
    /// The key.
    pub key: Bytes,
    /// Its new value.
    pub value: Bytes,
    /// The change of its deadline.
    pub expiry: Expiry,
    /// The condition for setting it.
    pub condition: Condition,
    /// Whether the old value is the answer.
    pub get: bool,
}

/// When a key expires. Relative times count from the time of the log entry, so that all replicas agree on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    /// This many milliseconds after the entry's time.
    In(i64),
    /// At this many milliseconds since the Unix epoch.
    At(i64),
}

impl Deadline {
    /// The deadline for an entry of time `now_ms`; `None` when it has passed already.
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
    /// The key no longer expires.
    Clear,
    /// The key keeps its deadline.
    Keep,
    /// The key gets this deadline.
    Set(Deadline),
}

/// The condition of a SET.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Always.
    Always,
    /// NX: only if the key does not exist.
    Absent,
    /// XX: only if the key exists.
    Present,
}

/// The arguments of EXPIRE and its relatives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expire {
    /// The key.
    pub key: Bytes,
    /// Its new deadline.
    pub deadline: Deadline,
    /// The condition for the new deadline.
    pub condition: ExpireCondition,
}

/// The condition of an EXPIRE: every part that is set must hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExpireCondition {
    /// NX: only if the key has none.
    pub absent: bool,
    /// XX: only if the key has one.
    pub present: bool,
    /// GT: only if the new one is later (never is the latest).
    pub later: bool,
    /// LT: only if the new one is earlier.
    pub earlier: bool,
}

/// The arguments of SCAN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanArgs {
    /// Where to continue; 0 begins.
    pub cursor: u64,
    /// Which keys to answer (see [`super::pattern`]); `None` for all.
    pub pattern: Option<Bytes>,
    /// About how many keys to look at.
    pub count: u64,
    /// Keep only keys of this type, in lower case.
    pub of_type: Option<Bytes>,
}

impl Command {
    /// SET without a condition.
    pub fn set(key: Bytes, value: Bytes, expiry: Expiry) -> Self {
        Self::Set(Set {
            key,
            value,
            expiry,
            condition: Condition::Always,
            get: false,
        })
    }

    /// The [`Call`] with this name. Its arguments are only parsed when it runs.
    ///
    /// # Panics
    /// If the table has no such call, or it takes another number of arguments.
    pub fn call(name: &str, arguments: impl Into<Vec<Bytes>>) -> Self {
        Self::Call(Call::named(name, arguments.into()).expect("a call of the table"))
    }

    /// The command on a database. The commands of a transaction or a script name their own.
    #[must_use]
    #[inline]
    pub fn in_database(self, database: u8) -> Self {
        if database == 0
            || matches!(
                self,
                Self::Exec(_) | Self::Script(_) | Self::In { .. } | Self::SwapDatabases(_)
            )
        {
            return self;
        }
        Self::In {
            database,
            command: Box::new(self),
        }
    }

    /// Its database, and what it does there.
    #[inline]
    pub fn unwrapped(&self) -> (u8, &Self) {
        match self {
            Self::In { database, command } => (*database, command),
            command => (0, command),
        }
    }

    /// The commands of a transaction, or else the command itself.
    #[inline]
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Exec(transaction) => transaction.commands(),
            command => std::slice::from_ref(command),
        }
    }

    /// The keys that it reads or writes, in the order it names them.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let command = match self.unwrapped().1 {
            Self::Explain { command, .. } => command,
            other => other,
        };
        let (slice, step): (&[Bytes], usize) = match command {
            Self::Get(key) | Self::GetEx { key, .. } | Self::IncrBy { key, .. } => {
                (std::slice::from_ref(key), 1)
            }
            Self::Script(script) => (script.0.keys(), 1),
            Self::Call(call) => call.keys(),
            Self::Set(set) => (std::slice::from_ref(&set.key), 1),
            Self::SetIf(command) => (std::slice::from_ref(&command.set.key), 1),
            Self::Expire(expire) => (std::slice::from_ref(&expire.key), 1),
            Self::Restore(restore) => (std::slice::from_ref(&restore.key), 1),
            Self::Rename { keys, .. } | Self::Copy { keys, .. } => (keys, 1),
            Self::Exec(transaction) => (transaction.keys(), 1),
            Self::MGet(keys) | Self::Del(keys) | Self::Exists(keys) | Self::Watch(keys) => {
                (keys, 1)
            }
            Self::MSet(pairs) => (pairs, 2),
            Self::Clear
            | Self::ClearDatabase
            | Self::SwapDatabases(_)
            | Self::Publish { .. }
            | Self::In { .. }
            | Self::Scan(_)
            | Self::ScanRange(_)
            | Self::RandomKey
            | Self::Keys(_)
            | Self::DbSize
            | Self::Explain { .. } => (&[], 1),
        };
        slice.iter().step_by(step)
    }

    /// The length of the keys and values that the client has sent for it.
    pub fn argument_bytes(&self) -> usize {
        let sum = |words: &[Bytes]| words.iter().map(Bytes::len).sum();
        let values = match self {
            Self::In { command, .. } => return command.argument_bytes(),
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
