//! The columns of the [`table`](super::table) of commands.

use bytes::Bytes;

use super::args::Args;
use super::call::{Call, Functions};
use super::lookup::Parsed;
use super::positions::{KeyWords, Movable, NO_KEY};
use super::session::Session;
use super::table::TABLE;
use super::{Command, KEY_BYTES_MAX, KeyUse, Reply};

/// Everything that is known of a command before it runs.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// Its name, in lower case.
    pub name: &'static str,
    /// The number of its words, its name included; negative for a minimum.
    pub arity: i32,
    /// Its family.
    pub group: Group,
    /// The flags that apply to every use of it; none if it exists only for its subcommands, which have their own.
    pub flags: &'static [Flag],
    /// The fixed positions of keys: with subcommands, those of the ones that take a key.
    pub keys: KeyWords,
    /// Its other keys. [`Spec::key_positions`] finds both kinds.
    pub movable: Option<Movable>,
    /// The version of Redis that introduced it; for those that Redis does not have, of Trilith.
    pub since: &'static str,
    /// Its time complexity.
    pub complexity: &'static str,
    /// The words after its name.
    pub arguments: &'static str,
    /// What it does, in one sentence.
    pub summary: &'static str,
    /// The part of the server that runs it.
    pub handler: Handler,
    /// What it does to its first key, and to the others if that differs; empty if the flags say it.
    pub uses: &'static [KeyUse],
    /// The keyspace event for a key that it has written: the class, as in `notify-keyspace-events`, and a name.
    pub event: Option<(char, &'static str)>,
    /// The same for a key that it has removed.
    pub removal: (char, &'static str),
    /// Which nodes answer it and how their replies are combined, in Redis's words.
    pub tips: &'static [&'static str],
    /// The oldest [`SEMANTICS`](super::SEMANTICS) of programs that know it. Its log entries say so, so that an older
    /// program can tell them from damage.
    pub semantics: u8,
    /// Whether the arguments use an option that came with semantics 4, for a command that is older.
    pub has_newer_option: Option<fn(&mut Args<'_>) -> bool>,
    /// How it deals with values that do not fit in memory.
    pub growth: Growth,
}

/// The defaults of a row. The default semantics are those of the commands that came with 2.
pub(super) const ROW: Spec = Spec {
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
    handler: Handler::Session(Session::Ping),
    uses: &[],
    event: None,
    removal: ('g', "del"),
    tips: &[],
    semantics: 2,
    has_newer_option: None,
    growth: Growth::Bounded,
};

/// How a command deals with values that do not fit in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// It touches little of them, or is limited by its quota.
    Bounded,
    /// It [builds](super::Plan) a large result in steps.
    Builds,
    /// It removes the elements that it names. If they are very many, it builds the value without them.
    RemovesByName,
    /// The same for elements that it has to search for.
    Searches,
    /// It removes as many elements as its last argument says, and sends them in pages.
    Pops,
    /// Its reply is sent in pages.
    LongReply,
}

/// The part of the server that runs a command.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// The store. The function parses the words into a variant of [`Command`]: for commands whose speed matters by the
    /// nanosecond, and for those that other modules inspect.
    Store(fn(&mut Args<'_>) -> Result<Command, Reply>),
    /// The store, by the functions in its row: see [`Call`].
    Call(Functions),
    /// The connection.
    Session(Session),
}

/// A property of a command, by Redis's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// Changes keys.
    Write,
    /// Reads keys.
    ReadOnly,
    /// May use more memory, so it is refused when there is none.
    DenyOom,
    /// For administrators.
    Admin,
    /// About messages.
    Messages,
    /// Not for scripts.
    NoScript,
    /// May wait until a key has something to answer.
    Blocking,
    /// Allowed while the store is still being opened.
    Loading,
    /// Allowed on a replica that lags.
    Stale,
    /// Shown to MONITOR by its own code, before the commands that it runs.
    SkipMonitor,
    /// Not in the slow log itself, although the commands that it runs may be.
    SkipSlowlog,
    /// Takes constant or logarithmic time.
    Fast,
    /// Allowed before authentication.
    NoAuth,
    /// May name keys, but need not.
    NoMandatoryKeys,
    /// Not while a replica loads new data and still serves the old.
    NoAsyncLoading,
    /// Not in a transaction.
    NoMulti,
    /// Allowed while a script blocks the server.
    AllowBusy,
    /// Reveals or destroys much. This and the following are access categories, and are not listed among the flags.
    Dangerous,
    /// In the category `admin`, without that flag.
    InAdmin,
    /// In the category `connection`, although its group is another one.
    InConnection,
    /// In the category `keyspace`, although its group is another one.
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
            Self::Messages => "pubsub",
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

/// A family of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// On strings.
    String,
    /// On the bits of strings.
    Bitmap,
    /// On hashes.
    Hash,
    /// On lists.
    List,
    /// On sets.
    Set,
    /// On sorted sets.
    SortedSet,
    /// On geospatial indexes.
    Geo,
    /// On estimates of cardinality.
    HyperLogLog,
    /// On streams.
    Stream,
    /// On keys of any type.
    Generic,
    /// About atomic transactions.
    Transactions,
    /// About scripts and functions.
    Scripting,
    /// About the connection.
    Connection,
    /// On messages.
    PubSub,
    /// About the server.
    Server,
    /// About the cluster.
    Cluster,
}

impl Group {
    /// All of them, in the order of the documentation.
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

    /// The family's name.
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
    /// Whether a command may have this many words, its name included.
    pub fn accepts(&self, words: usize) -> bool {
        accepts(self.arity, words)
    }

    /// Parses its words, as [`parse`](super::parse) does for a command that is not known yet.
    ///
    /// # Errors
    ///
    /// The number of words is wrong, or they are invalid: the reply to send.
    pub fn parse(&'static self, words: &mut [Bytes]) -> Result<Parsed, Reply> {
        let has_long_word = words.iter().any(|word| word.len() > KEY_BYTES_MAX);
        if has_long_word && self.is_about_keys() && self.accepts(words.len()) {
            for position in self.key_positions(words) {
                if words[position].len() > KEY_BYTES_MAX {
                    return Err(key_too_long(words[position].len()));
                }
            }
        }
        self.read(words)
    }

    /// Whether the store runs it.
    pub fn is_about_keys(&self) -> bool {
        !matches!(self.handler, Handler::Session(_))
    }

    /// Parses its words, without a limit on the length of keys.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn read(&'static self, words: &mut [Bytes]) -> Result<Parsed, Reply> {
        if !self.accepts(words.len()) {
            return Err(Reply::wrong_arity(self.name));
        }
        let read = match self.handler {
            Handler::Session(session) => return Ok(Parsed::Session(session)),
            Handler::Store(read) => read,
            Handler::Call(functions) => {
                let arguments = words[1..].iter_mut().map(std::mem::take).collect();
                let call = Call::new(self, functions, arguments)?;
                return Ok(Parsed::Store(Command::Call(call)));
            }
        };
        read(&mut Args::new(self.name, &mut words[1..])).map(Parsed::Store)
    }

    /// Its index in the [`TABLE`].
    pub fn place(&'static self) -> usize {
        // Its address gives the index without a search.
        let bytes = std::ptr::from_ref(self).addr() - TABLE.as_ptr().addr();
        bytes / size_of::<Self>()
    }

    /// Whether it has a flag.
    pub fn is(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }
}

/// Whether a number of words fits an arity.
pub(super) fn accepts(arity: i32, words: usize) -> bool {
    let wanted = arity.unsigned_abs() as usize;
    if arity < 0 {
        words >= wanted
    } else {
        words == wanted
    }
}

#[cold]
fn key_too_long(len: usize) -> Reply {
    Reply::Error(
        format!("ERR key of {len} bytes is too long; the limit is {KEY_BYTES_MAX} bytes").into(),
    )
}
