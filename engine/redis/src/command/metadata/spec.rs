//! The columns of the [`table`](crate::command::table) of commands.

use bytes::Bytes;

use super::key_positions::{KeyPositions, MovableKeys, NO_KEY};
use crate::command::call::{Call, CallFns};
use crate::command::parse::args::Args;
use crate::command::parse::lookup::Parsed;
use crate::command::session::SessionCommand;
use crate::command::table::TABLE;
use crate::command::{Command, KeyAccess, MAX_KEY_BYTES, Reply};

/// A command's static metadata and handler: one row of the command table.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// The command's name, in lower case.
    pub name: &'static str,
    /// The number of arguments, including the name; negative for a minimum.
    pub arity: i32,
    /// The command's group.
    pub group: Group,
    /// The flags that apply to every invocation; empty for a container command, whose subcommands have their own.
    pub flags: &'static [Flag],
    /// The fixed key positions. For a container command, these apply to the subcommands that take a key.
    pub keys: KeyPositions,
    /// Keys whose positions depend on the arguments. [`Spec::key_positions`] finds both kinds.
    pub movable: Option<MovableKeys>,
    /// The Redis version that introduced the command, or the Trilith version if Redis lacks it.
    pub since: &'static str,
    /// The command's time complexity.
    pub complexity: &'static str,
    /// The syntax of the arguments after the name.
    pub arguments: &'static str,
    /// A one-sentence description.
    pub summary: &'static str,
    /// The part of the server that runs the command.
    pub handler: Handler,
    /// The access to the first key, and to the other keys if that differs; empty if the flags imply it.
    pub access: &'static [KeyAccess],
    /// The keyspace event for a written key: the class, as in `notify-keyspace-events`, and a name.
    pub event: Option<(char, &'static str)>,
    /// The keyspace event for a removed key.
    pub removal_event: (char, &'static str),
    /// Redis's command tips: which nodes receive the command, and how their replies are combined.
    pub tips: &'static [&'static str],
    /// The oldest [`SEMANTICS`](crate::command::SEMANTICS) that supports the command. Its log entries record this, so that
    /// an older version can distinguish them from corruption.
    pub semantics: u8,
    /// Returns whether the arguments use an option that semantics 4 added to an older command.
    pub has_newer_option: Option<fn(&mut Args<'_>) -> bool>,
    /// How the command handles values that do not fit in memory.
    pub large_values: LargeValueMode,
}

/// Default values for table rows. Semantics default to 2.
pub(crate) const ROW: Spec = Spec {
    name: "",
    arity: 1,
    group: Group::Generic,
    flags: &[],
    keys: NO_KEY,
    movable: None,
    since: "",
    complexity: "",
    arguments: "",
    summary: "",
    handler: Handler::Session(SessionCommand::Ping),
    access: &[],
    event: None,
    removal_event: ('g', "del"),
    tips: &[],
    semantics: 2,
    has_newer_option: None,
    large_values: LargeValueMode::Bounded,
};

/// How a command handles values that do not fit in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargeValueMode {
    /// Accesses only a small part of a value, or is limited by its quota.
    Bounded,
    /// [Builds](crate::command::BuildPlan) a large result incrementally.
    Builds,
    /// Removes the named elements. If there are very many, rebuilds the value without them.
    RemovesByName,
    /// Like `RemovesByName`, for elements that must be searched for.
    RemovesBySearch,
    /// Removes the number of elements given by the last argument, and sends them in pages.
    Pops,
    /// Sends the reply in pages.
    LongReply,
}

/// The part of the server that runs a command.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// The store, after this function has parsed the arguments into a variant of [`Command`]. Used for the most
    /// performance-critical commands, and for those that other modules inspect.
    Store(fn(&mut Args<'_>) -> Result<Command, Reply>),
    /// The store, using the functions in the command's row: see [`Call`].
    Call(CallFns),
    /// The connection.
    Session(SessionCommand),
}

/// Command flags, named as in Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// Changes keys.
    Write,
    /// Reads keys.
    ReadOnly,
    /// May use more memory, so it is rejected when out of memory.
    DenyOom,
    /// An administrative command.
    Admin,
    /// A Pub/Sub command.
    PubSub,
    /// Not allowed in scripts.
    NoScript,
    /// May block until a key has data.
    Blocking,
    /// Allowed while the store is still being opened.
    Loading,
    /// Allowed on a replica that lags.
    Stale,
    /// Reports itself to MONITOR, ahead of the commands that it runs.
    SkipMonitor,
    /// Not in the slow log itself, although the commands that it runs may be.
    SkipSlowlog,
    /// Takes constant or logarithmic time.
    Fast,
    /// Allowed before authentication.
    NoAuth,
    /// Keys are optional.
    NoMandatoryKeys,
    /// Not allowed while a replica loads new data and still serves the old.
    NoAsyncLoading,
    /// Not allowed in a transaction.
    NoMulti,
    /// Allowed while a script blocks the server.
    AllowBusy,
    /// Can expose or destroy much data. This and the following variants are ACL categories, and are not listed among the
    /// flags.
    Dangerous,
    /// In the category `admin`, without that flag.
    InAdmin,
    /// In the category `connection`, although in another group.
    InConnection,
    /// In the category `keyspace`, although in another group.
    InKeyspace,
    /// In the categories `list`, `set` and `sortedset`, instead of `keyspace`.
    InSortable,
}

impl Flag {
    /// The flag in COMMAND INFO; `None` for those that only add a category.
    pub fn name(self) -> Option<&'static str> {
        Some(match self {
            Self::Write => "write",
            Self::ReadOnly => "readonly",
            Self::DenyOom => "denyoom",
            Self::Admin => "admin",
            Self::PubSub => "pubsub",
            Self::NoScript => "noscript",
            Self::Blocking => "blocking",
            Self::Loading => "loading",
            Self::Stale => "stale",
            Self::SkipMonitor => "skip_monitor",
            Self::SkipSlowlog => "skip_slowlog",
            Self::Fast => "fast",
            Self::NoAuth => "no_auth",
            Self::NoMandatoryKeys => "no_mandatory_keys",
            Self::NoAsyncLoading => "no_async_loading",
            Self::NoMulti => "no_multi",
            Self::AllowBusy => "allow_busy",
            Self::Dangerous
            | Self::InAdmin
            | Self::InConnection
            | Self::InKeyspace
            | Self::InSortable => return None,
        })
    }
}

/// A command group, as in Redis's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// String commands.
    String,
    /// Commands on the bits of strings.
    Bitmap,
    /// Hash commands.
    Hash,
    /// List commands.
    List,
    /// Set commands.
    Set,
    /// Sorted set commands.
    SortedSet,
    /// Geospatial commands.
    Geo,
    /// Cardinality estimation commands.
    HyperLogLog,
    /// Stream commands.
    Stream,
    /// Commands on keys of any type.
    Generic,
    /// MULTI, EXEC and related commands.
    Transactions,
    /// Commands for scripts and functions.
    Scripting,
    /// Connection management commands.
    Connection,
    /// Pub/Sub commands.
    PubSub,
    /// Server management commands.
    Server,
    /// Cluster management commands.
    Cluster,
}

impl Group {
    /// All groups, in the order of the documentation.
    pub const ALL: [Self; 16] = [
        Self::String,
        Self::Bitmap,
        Self::Hash,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Geo,
        Self::HyperLogLog,
        Self::Stream,
        Self::Generic,
        Self::Transactions,
        Self::Scripting,
        Self::Connection,
        Self::PubSub,
        Self::Server,
        Self::Cluster,
    ];

    /// The group's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Geo => "geo",
            Self::HyperLogLog => "hyperloglog",
            Self::Stream => "stream",
            Self::Generic => "generic",
            Self::Transactions => "transactions",
            Self::Scripting => "scripting",
            Self::Connection => "connection",
            Self::PubSub => "pubsub",
            Self::Server => "server",
            Self::Cluster => "cluster",
        }
    }
}

impl Spec {
    /// Whether the command accepts `argc` arguments, including its name.
    pub fn accepts(&self, argc: usize) -> bool {
        accepts(self.arity, argc)
    }

    /// Parses the arguments, like [`parse`](crate::command::parse) but for a command that has already been looked up.
    ///
    /// # Errors
    ///
    /// The error reply, if the arguments are invalid or their number is wrong.
    pub fn parse(&'static self, args: &mut [Bytes]) -> Result<Parsed, Reply> {
        let has_long_arg = args.iter().any(|arg| arg.len() > MAX_KEY_BYTES);
        if has_long_arg && self.is_store_command() && self.accepts(args.len()) {
            for position in self.key_positions(args) {
                if args[position].len() > MAX_KEY_BYTES {
                    return Err(key_too_long(args[position].len()));
                }
            }
        }
        self.parse_without_key_limit(args)
    }

    /// Whether the store runs the command.
    pub fn is_store_command(&self) -> bool {
        !matches!(self.handler, Handler::Session(_))
    }

    /// Parses the arguments without checking key lengths.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(crate) fn parse_without_key_limit(
        &'static self,
        args: &mut [Bytes],
    ) -> Result<Parsed, Reply> {
        if !self.accepts(args.len()) {
            return Err(Reply::wrong_arity(self.name));
        }
        let parser = match self.handler {
            Handler::Session(session) => return Ok(Parsed::Session(session)),
            Handler::Store(parser) => parser,
            Handler::Call(functions) => {
                let arguments = args[1..].iter_mut().map(std::mem::take).collect();
                let call = Call::new(self, functions, arguments)?;
                return Ok(Parsed::Store(Command::Call(call)));
            }
        };
        parser(&mut Args::new(self.name, &mut args[1..])).map(Parsed::Store)
    }

    /// The command's index in the [`TABLE`].
    pub fn index(&'static self) -> usize {
        // The row's address gives the index without a search.
        let bytes = std::ptr::from_ref(self).addr() - TABLE.as_ptr().addr();
        bytes / size_of::<Self>()
    }

    /// Whether the command has `flag`.
    pub fn has_flag(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }
}

/// Whether `argc` arguments satisfy an arity.
pub(crate) fn accepts(arity: i32, argc: usize) -> bool {
    let required = arity.unsigned_abs() as usize;
    if arity < 0 {
        argc >= required
    } else {
        argc == required
    }
}

#[cold]
fn key_too_long(len: usize) -> Reply {
    let text = format!("ERR key of {len} bytes is too long; the limit is {MAX_KEY_BYTES} bytes");
    Reply::Error(text.into())
}
