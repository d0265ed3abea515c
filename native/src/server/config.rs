//! Options and subcommands.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};

use super::access::AccessSettings;
use super::archive::ArchiveSettings;
use super::live::{EncodingSettings, LimitSettings, WatchSettings};
use super::manual::CompletionsArgs;
use super::membership::Membership;
use super::tls::TlsSettings;
use super::units::{parse_seconds, parse_some_size};

/// A key-value store that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(name = "trilith", version, args_conflicts_with_subcommands = true)]
pub struct Cli {
    /// What to do; without one, `serve`.
    #[command(subcommand)]
    pub action: Option<Action>,
    /// Options of `serve`.
    #[command(flatten)]
    pub serve: Config,
}

/// What the program can do.
#[expect(clippy::large_enum_variant, reason = "there is one, for a moment")]
#[derive(Debug, Subcommand)]
pub enum Action {
    /// Starts a node (the default).
    Serve(Config),
    /// Measures the engine with the workloads of db_bench and YCSB.
    #[cfg(feature = "bench")]
    Bench(crate::bench::BenchArgs),
    /// Simulates a cluster with everything that can go wrong, and judges what its clients see.
    #[cfg(feature = "sim")]
    Sim(crate::sim::SimArgs),
    /// Starts a cluster on this machine, and looks after one anywhere.
    #[cfg(feature = "operate")]
    Cluster(crate::operate::ClusterArgs),
    /// Backs up all keys of a cluster that runs: a file for each range, in a format that Redis reads.
    #[cfg(feature = "operate")]
    Backup(crate::archive::BackupArgs),
    /// Says what files of the archive hold, and whether they are sound.
    #[cfg(feature = "operate")]
    CheckArchive(crate::archive::CheckArchiveArgs),
    /// Makes a node's directory from its archive, as it was at any second that the archive covers.
    #[cfg(feature = "operate")]
    Restore(crate::archive::RestoreArgs),
    /// Loads a file or a folder of Redis or Trilith into a new directory, or into a server.
    #[cfg(feature = "operate")]
    Import(crate::archive::ImportArgs),
    /// Copies everything from a Redis or Valkey that runs, keeps up with it, and takes over on request.
    #[cfg(feature = "operate")]
    Follow(crate::follow::FollowArgs),
    /// Writes the keys of a directory that no node runs on to files that Redis reads.
    #[cfg(feature = "operate")]
    Export(crate::archive::ExportArgs),
    /// Reads all that a node has stored, and says whether it is sound.
    #[cfg(feature = "operate")]
    Verify(crate::maintain::VerifyArgs),
    /// Copies a node's store to a new directory, by links where it can.
    #[cfg(feature = "operate")]
    Checkpoint(crate::maintain::CheckpointArgs),
    /// Prints a file with every setting of `serve`, for `serve --config FILE`.
    Config,
    /// Prints what a shell needs to complete words of this command line.
    Completions(CompletionsArgs),
    /// Prints the manual, for `man -l -`.
    Man,
}

/// How a node runs.
#[derive(Args, Clone, Debug)]
pub struct Config {
    /// Directory that holds the store; made if there is none.
    #[arg(
        long,
        value_name = "DIR",
        default_value = "trilith-data",
        env = "TRILITH_DATA"
    )]
    pub data: PathBuf,
    /// Port for Redis clients; 0 takes any that is free.
    #[arg(long, default_value_t = 6379, env = "TRILITH_PORT")]
    pub port: u16,
    /// Port for the console, /healthz, /readyz and /metrics; 0 turns them off.
    #[arg(long, default_value_t = 6380, env = "TRILITH_HTTP_PORT")]
    pub http_port: u16,
    /// Address to listen on.
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "127.0.0.1",
        env = "TRILITH_BIND"
    )]
    pub bind: IpAddr,
    /// Address to listen on for the console, /healthz, /readyz and /metrics.
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "127.0.0.1",
        env = "TRILITH_HTTP_BIND"
    )]
    pub http_bind: IpAddr,
    /// What an acknowledged write survives.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = AppendFsync::Everysec, env = "TRILITH_APPENDFSYNC")]
    pub appendfsync: AppendFsync,
    /// The archive: AOF and snapshots.
    #[command(flatten)]
    pub archive: ArchiveSettings,
    /// Recover the store from its archive, if it does not open because its files are gone or damaged; with `=verify`
    /// everything is read at the start, and it is recovered if anything is damaged. What was there is laid aside. A
    /// node that is one of several is not recovered: the others have its copies.
    #[arg(
        long,
        value_name = "WHEN",
        value_enum,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "open",
        env = "TRILITH_RECOVER_FROM_ARCHIVE"
    )]
    pub recover_from_archive: Option<RecoverWhen>,
    /// Memory for the hash table, memtables and caches together, such as 512mb or 4gb.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_some_size, env = "TRILITH_MEMORY")]
    pub memory: u64,
    /// Threads that serve clients and other nodes; 0 for the processors' count minus one. Where several nodes share a
    /// machine, each does best with its share of them.
    #[arg(long, value_name = "COUNT", default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=1024), env = "TRILITH_THREADS")]
    pub threads: u16,
    /// Every so many seconds, and when the node is stopped, the keys in use are noted, if they have changed, and when
    /// it is started again they are read back into memory beside everything else; 0 for neither.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 300,
        value_parser = parse_seconds::<u64>,
        env = "TRILITH_WARM_RESTART"
    )]
    pub warm_restart: u64,
    /// Socket for clients of this machine.
    #[cfg(unix)]
    #[arg(long, value_name = "PATH", env = "TRILITH_UNIXSOCKET")]
    pub unixsocket: Option<PathBuf>,
    /// Its permissions, in octal digits.
    #[cfg(unix)]
    #[arg(long, value_name = "MODE", default_value = "700", value_parser = parse_mode, env = "TRILITH_UNIXSOCKETPERM")]
    pub unixsocketperm: u32,
    /// File of settings, as `trilith config` prints it. Options and variables count before it.
    #[arg(long, value_name = "FILE", env = "TRILITH_CONFIG")]
    pub config: Option<PathBuf>,
    /// How much is logged.
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t = LogLevel::Info, env = "TRILITH_LOG_LEVEL")]
    pub log_level: LogLevel,
    /// How it is written: for people, or an object of JSON a line.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = LogFormat::Text, env = "TRILITH_LOG_FORMAT")]
    pub log_format: LogFormat,
    /// TLS for clients.
    #[command(flatten)]
    pub tls: TlsSettings,
    /// What a client may ask of the node.
    #[command(flatten)]
    pub limits: LimitSettings,
    /// What is noted of the commands that are run.
    #[command(flatten)]
    pub watch: WatchSettings,
    /// Redis's thresholds between its encodings.
    #[command(flatten)]
    pub encodings: EncodingSettings,
    /// Access control.
    #[command(flatten)]
    pub access: AccessSettings,
    /// Whether and how the node is one of a cluster.
    #[command(flatten)]
    pub membership: Membership,
    /// What is to be logged of the settings once there is a log.
    #[arg(skip)]
    pub notes: Vec<String>,
}

/// What a store has to fail so that it is recovered from its archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RecoverWhen {
    /// To open.
    Open,
    /// To open, or to be read whole.
    Verify,
}

/// When the log is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum AppendFsync {
    /// Before each acknowledgement: survives a power loss.
    Always,
    /// Each second: a power loss may take the last second's.
    Everysec,
    /// When the operating system sees fit.
    No,
}

impl AppendFsync {
    /// The setting's text.
    pub fn name(self) -> &'static str {
        match self {
            Self::Always => "always",
            Self::Everysec => "everysec",
            Self::No => "no",
        }
    }
}

/// The least that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[expect(missing_docs, reason = "the names say it")]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

/// How the log is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// For people.
    Text,
    /// An object a line, for programs.
    Json,
}

impl From<LogLevel> for tracing::Level {
    fn from(level: LogLevel) -> Self {
        match level {
            LogLevel::Error => Self::ERROR,
            LogLevel::Warn => Self::WARN,
            LogLevel::Info => Self::INFO,
            LogLevel::Debug => Self::DEBUG,
            LogLevel::Trace => Self::TRACE,
        }
    }
}

/// Permissions of a file, such as 770.
#[cfg(unix)]
fn parse_mode(text: &str) -> Result<u32, String> {
    let mode = u32::from_str_radix(text, 8).ok();
    mode.filter(|mode| *mode <= 0o777)
        .ok_or_else(|| "it is three octal digits, such as 770".to_owned())
}

/// How many processors this process may use.
pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, |count| count.get())
}

impl Config {
    /// How many threads serve clients and other nodes.
    pub fn thread_count(&self) -> usize {
        match self.threads {
            // One is left to syncs, flushes and compactions.
            0 => (processors() - 1).max(1),
            threads => threads.into(),
        }
    }

    /// The settings that CONFIG GET answers.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        let mut settings = vec![
            ("appendfsync", self.appendfsync.name().to_owned()),
            ("bind", self.bind.to_string()),
            ("daemonize", "no".to_owned()),
            ("databases", "16".to_owned()),
            ("dir", self.data.display().to_string()),
            // What does not fit into memory stays on disk.
            ("maxmemory-policy", "noeviction".to_owned()),
            ("port", self.port.to_string()),
            ("threads", self.thread_count().to_string()),
            ("warm-restart", self.warm_restart.to_string()),
        ];
        settings.extend(self.archive.settings());
        settings.sort();
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_stand_with_and_without_the_subcommand() {
        let cli = Cli::try_parse_from(["trilith", "--port", "7000"]).unwrap();
        assert!(cli.action.is_none());
        assert_eq!(cli.serve.port, 7000);
        let cli = Cli::try_parse_from([
            "trilith",
            "serve",
            "--port",
            "7000",
            "--appendfsync",
            "always",
        ])
        .unwrap();
        let Some(Action::Serve(config)) = cli.action else {
            panic!("not serve");
        };
        assert_eq!(
            (config.port, config.appendfsync),
            (7000, AppendFsync::Always)
        );
    }

    #[test]
    fn the_defaults_are_loopback_and_the_ports_of_redis() {
        let config = Cli::try_parse_from(["trilith"]).unwrap().serve;
        assert!(config.bind.is_loopback() && config.http_bind.is_loopback());
        assert_eq!((config.port, config.http_port), (6379, 6380));
        assert_eq!(config.memory, 512 << 20);
    }

    #[test]
    fn a_node_has_as_many_threads_as_it_is_told_or_a_thread_for_each_processor() {
        let served = |threads| Cli::try_parse_from(["trilith", "--threads", threads]);
        assert_eq!(served("3").unwrap().serve.thread_count(), 3);
        assert_eq!(
            served("0").unwrap().serve.thread_count(),
            processors().max(2) - 1
        );
        assert!(served("1025").is_err());
    }

    #[test]
    fn a_recovery_has_to_be_asked_for() {
        let asked = |words: &[&str]| {
            let words = ["trilith", "serve"].iter().chain(words);
            match Cli::try_parse_from(words).unwrap().action {
                Some(Action::Serve(config)) => config.recover_from_archive,
                _ => panic!("not serve"),
            }
        };
        assert_eq!(asked(&[]), None);
        assert_eq!(asked(&["--recover-from-archive"]), Some(RecoverWhen::Open));
        assert_eq!(
            asked(&["--recover-from-archive=verify", "--port", "1"]),
            Some(RecoverWhen::Verify)
        );
    }
}
