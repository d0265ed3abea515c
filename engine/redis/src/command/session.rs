//! Commands about the connection or the server, which the front end serves.

/// A command that is served on the client's connection instead of by the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionCommand {
    /// ACL and its subcommands.
    Acl,
    /// ASKING.
    Asking,
    /// AUTH.
    Auth,
    /// BGREWRITEAOF.
    BgRewriteAof,
    /// BGSAVE.
    BgSave,
    /// CLIENT and its subcommands.
    Client,
    /// CLUSTER and its subcommands.
    Cluster,
    /// COMMAND and its subcommands; see [`super::command_reply`].
    Command,
    /// COMPACT.
    Compact,
    /// CONFIG and its subcommands.
    Config,
    /// CONSISTENCY.
    Consistency,
    /// DEBUG and its subcommands.
    Debug,
    /// DISCARD.
    Discard,
    /// ECHO.
    Echo,
    /// EVAL, EVALSHA, FCALL, and their read-only forms.
    Eval,
    /// EXEC.
    Exec,
    /// FUNCTION and its subcommands.
    Function,
    /// HELLO.
    Hello,
    /// INFO.
    Info,
    /// LASTSAVE.
    LastSave,
    /// MULTI.
    Multi,
    /// LATENCY and its subcommands.
    Latency,
    /// LOLWUT.
    Lolwut,
    /// MEMORY and its subcommands.
    Memory,
    /// MODULE and its subcommands.
    Module,
    /// MONITOR.
    Monitor,
    /// PING.
    Ping,
    /// PSUBSCRIBE.
    PSubscribe,
    /// PUBLISH.
    Publish,
    /// PUBSUB and its subcommands.
    PubSub,
    /// PUNSUBSCRIBE.
    PUnsubscribe,
    /// QUIT.
    Quit,
    /// READONLY.
    ReadOnly,
    /// READWRITE.
    ReadWrite,
    /// REPLCONF.
    ReplConf,
    /// RESET.
    Reset,
    /// RING and its subcommands.
    Ring,
    /// SAVE.
    Save,
    /// SCRIPT and its subcommands.
    Script,
    /// SELECT.
    Select,
    /// SENTINEL and its subcommands.
    Sentinel,
    /// SHUTDOWN.
    Shutdown,
    /// SWAPDB.
    SwapDb,
    /// SYNC and PSYNC.
    Sync,
    /// UNWATCH.
    Unwatch,
    /// SLOWLOG and its subcommands.
    SlowLog,
    /// SPUBLISH.
    SPublish,
    /// SSUBSCRIBE.
    SSubscribe,
    /// SUNSUBSCRIBE.
    SUnsubscribe,
    /// SUBSCRIBE.
    Subscribe,
    /// TIME.
    Time,
    /// ROLE.
    Role,
    /// UNSUBSCRIBE.
    Unsubscribe,
    /// WAIT.
    Wait,
    /// WAITAOF.
    WaitAof,
    /// WATCH.
    Watch,
}
