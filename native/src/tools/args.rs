//! Command-line arguments.

use std::path::PathBuf;

use trilith_cluster::ring::Mode;

use crate::server::parse_size;
use crate::server::process::timestamp::parse_time;

const BACKUP_NOTES: &str = "\
    The backup contains every write acknowledged before it started. Each range is a consistent\n\
    snapshot; on a single node or in standalone mode, so is the whole backup. Ranges unchanged\n\
    since the previous backup are hard-linked from it, or copied if that is not possible.\n\
    To resume an interrupted backup, run the same command again.";

/// Back up a running cluster to a directory of RDB files.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = BACKUP_NOTES)]
pub struct BackupArgs {
    /// Address of any node in the cluster. Defaults to TRILITH_AT if set, otherwise 127.0.0.1:6379.
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["host", "port"])]
    pub at: Option<String>,

    /// Host of the node (alternative to --at).
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    pub host: String,

    /// Client port of the node (alternative to --at).
    #[arg(long, value_name = "PORT", default_value_t = 6379)]
    pub port: u16,

    /// Backup directory to create.
    #[arg(long, value_name = "DIR")]
    pub to: PathBuf,

    /// Previous backup to reuse unchanged ranges from. Defaults to the newest backup in the parent directory of --to.
    #[arg(long, value_name = "DIR", conflicts_with = "full")]
    pub from_last: Option<PathBuf>,

    /// Make a full backup without reusing files from a previous one.
    #[arg(long)]
    pub full: bool,

    /// Number of ranges to transfer concurrently. A single node is always read sequentially.
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=16))]
    pub parallel: u8,

    /// Target size of each file of a cluster in standalone mode. An interrupted backup resumes after the last complete
    /// file.
    #[arg(long, value_name = "SIZE", default_value = "256mb", value_parser = parse_size)]
    pub file_size: u64,

    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Check AOF files, RDB snapshots or a backup for corruption, and list their contents.
#[derive(Clone, Debug, clap::Args)]
pub struct CheckArchiveArgs {
    /// Data directory, backup, AOF directory or single file to check.
    #[arg(value_name = "DIR|FILE")]
    pub path: PathBuf,

    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,

    /// Truncate the newest AOF at a torn tail or at the first corruption.
    ///
    /// The removed bytes are saved in FILE.cut-OFFSET. Stop any server that writes to the file first.
    #[arg(long, alias = "mend")]
    pub fix: bool,
}

/// The flags that select a target server instead of a directory.
const SERVER_FLAGS: [&str; 3] = ["at", "host", "port"];

const RESTORE_NOTES: &str = "\
    When several data directories are given, each range is restored from its most complete\n\
    archive. The target cluster can have any number of nodes.";

/// Restore a backup, or archives at a point in time, into a new data directory or an empty cluster.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = RESTORE_NOTES)]
pub struct RestoreArgs {
    /// Data directory, backup, or directory with AOF files or an RDB snapshot to restore from.
    ///
    /// To restore a cluster from its archives, repeat --from for every node, or pass the parent of their data
    /// directories.
    #[arg(long, value_name = "DIR", required = true)]
    pub from: Vec<PathBuf>,

    /// Point in time to restore to, such as 2026-11-22T10:00:00Z or 1795341600. Defaults to the latest state.
    ///
    /// Writes made during that second are included. Requires an AOF with timestamps; a backup has no history.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub to: Option<u64>,

    /// Data directory to create. Start it with `trilith serve --data DIR`; other nodes can then join.
    #[arg(long, value_name = "DIR", required_unless_present_any = SERVER_FLAGS, conflicts_with_all = SERVER_FLAGS)]
    pub into: Option<PathBuf>,

    /// Address of any node in the target cluster, which must be empty (alternative to --into).
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["host", "port"])]
    pub at: Option<String>,

    /// Host of that node (alternative to --at). Requires --port.
    #[arg(
        long,
        value_name = "HOST",
        default_value = "127.0.0.1",
        requires = "port"
    )]
    pub host: String,

    /// Client port of that node (alternative to --at).
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,

    /// Restore the available ranges and list the missing ones, instead of failing.
    #[arg(long)]
    pub partial: bool,

    /// Options for the ACL users and settings in a backup.
    #[command(flatten)]
    pub carried: MetadataArgs,

    /// Options shared by `restore` and `import`.
    #[command(flatten)]
    pub loading: LoadingArgs,
}

/// Options for the ACL users and settings in a backup.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct MetadataArgs {
    /// When to restore a backup's ACL users and their passwords.
    ///
    /// `auto` keeps existing users; `yes` replaces users of the same name. A user is always skipped if restoring it
    /// would lock you out, or allow access without a password to a cluster that requires one.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = RestorePolicy::Auto)]
    pub users: RestorePolicy,

    /// When to restore a backup's replication factor, quorums, rebalancing rate and runtime settings.
    ///
    /// `auto` changes only settings that still have their default values; `yes` overwrites all of them.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = RestorePolicy::Auto)]
    pub settings: RestorePolicy,
}

/// When to restore the users or settings in a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum RestorePolicy {
    /// Only if the target has no keys.
    Auto,
    /// Always.
    Yes,
    /// Never.
    No,
}

/// Options shared by `restore` and `import`.
#[derive(Clone, Debug, clap::Args)]
pub struct LoadingArgs {
    /// Mode of the data directory to create. Defaults to the mode of the source, and to `cluster` for Redis's files.
    #[arg(long, value_name = "MODE", value_parser = crate::server::mode_parser(), conflicts_with_all = SERVER_FLAGS)]
    pub mode: Option<Mode>,

    /// Skip unsupported data, such as module types, and list it in the report instead of failing.
    #[arg(long)]
    pub skip_unsupported: bool,

    /// Memory budget for the data directory, such as 512mb or 2gb.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_size)]
    pub memory: u64,

    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Load Redis or Trilith files into a new data directory or a running server.
#[derive(Clone, Debug, clap::Args)]
pub struct ImportArgs {
    /// Backup, .rdb file, .aof file, or directory with AOF files or an RDB snapshot to import.
    pub source: PathBuf,

    /// Data directory to create. Start it with `trilith serve --data DIR`.
    #[arg(long, value_name = "DIR", required_unless_present_any = SERVER_FLAGS, conflicts_with_all = SERVER_FLAGS)]
    pub into: Option<PathBuf>,

    /// Address of the target server, or of any node in the target cluster.
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["host", "port"])]
    pub at: Option<String>,

    /// Host of the target server (alternative to --at). Requires --port.
    #[arg(
        long,
        value_name = "HOST",
        default_value = "127.0.0.1",
        requires = "port"
    )]
    pub host: String,

    /// Client port of the target server (alternative to --at).
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,

    /// Allow FLUSHALL and FLUSHDB commands in the source to delete existing keys on the target.
    #[arg(long, conflicts_with = "into")]
    pub allow_flush: bool,

    /// Options for the ACL users and settings in a backup.
    #[command(flatten)]
    pub carried: MetadataArgs,

    /// Options shared by `restore` and `import`.
    #[command(flatten)]
    pub loading: LoadingArgs,
}

/// Export the keys of a stopped node to an RDB snapshot or an AOF directory that Redis can load.
#[derive(Clone, Debug, clap::Args)]
pub struct ExportArgs {
    /// Data directory of a stopped node.
    #[arg(long, value_name = "DIR")]
    pub from: PathBuf,

    /// RDB file to create. A path that does not end in .rdb creates a directory containing appendonlydir instead.
    #[arg(long, value_name = "FILE.rdb|DIR")]
    pub to: PathBuf,

    /// RDB version to write: 9 (Redis 5 and later), 10 (7.0 and later), 11 (7.2 and later), 12 (Redis 8.8)
    /// or 80 (Valkey 9).
    ///
    /// Streams and function libraries require Redis 7.0 or later in every version, and TTLs on hash fields
    /// require Redis 7.4 or version 80.
    #[arg(long, value_name = "VERSION", default_value_t = 9, value_parser = crate::server::parse_rdb_version)]
    pub rdb_version: u16,

    /// Memory budget for the data directory, such as 512mb or 2gb.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_size)]
    pub memory: u64,

    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,
}

impl BackupArgs {
    /// The address of the node to connect to.
    pub fn address(&self) -> String {
        let is_explicit = (self.host.as_str(), self.port) != ("127.0.0.1", 6379);
        let from_env = || std::env::var("TRILITH_AT").ok().filter(|_| !is_explicit);
        let at = self.at.clone().or_else(from_env);
        at.unwrap_or_else(|| format!("{}:{}", self.host, self.port))
    }
}

impl RestoreArgs {
    /// The address of a node in the target cluster; unused with `--into`.
    pub fn address(&self) -> String {
        let by_port = || format!("{}:{}", self.host, self.port.unwrap_or(6379));
        self.at.clone().unwrap_or_else(by_port)
    }
}

impl ImportArgs {
    /// The address of the target server; unused with `--into`.
    pub fn address(&self) -> String {
        let by_port = || format!("{}:{}", self.host, self.port.unwrap_or(6379));
        self.at.clone().unwrap_or_else(by_port)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::{Action, Cli};

    fn address(args: &str) -> Result<String, String> {
        let args = ["trilith"].into_iter().chain(args.split(' '));
        let cli = Cli::try_parse_from(args).map_err(|error| error.to_string())?;
        match cli.action {
            Some(Action::Backup(args)) => Ok(args.address()),
            Some(Action::Import(args)) => Ok(args.address()),
            Some(Action::Restore(args)) => Ok(args.address()),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn the_address_is_taken_from_at_or_from_host_and_port() {
        for (args, expected) in [
            ("backup --to d --at 10.0.0.1:7001", "10.0.0.1:7001"),
            ("backup --to d --host 10.0.0.1 --port 7001", "10.0.0.1:7001"),
            ("backup --to d --port 7001", "127.0.0.1:7001"),
            (
                "import x.rdb --at 10.0.0.1:7001 --allow-flush",
                "10.0.0.1:7001",
            ),
            ("import x.rdb --port 7001 --allow-flush", "127.0.0.1:7001"),
            ("restore --from d --at 10.0.0.1:7001", "10.0.0.1:7001"),
            ("restore --from d --host h --port 7001", "h:7001"),
        ] {
            assert_eq!(address(args).as_deref(), Ok(expected), "{args}");
        }
    }

    #[test]
    fn host_requires_port() {
        for command in ["restore --from d", "import x.rdb"] {
            let error = address(&format!("{command} --host h")).unwrap_err();
            let (missing, _usage) = error.split_once("Usage:").unwrap();
            assert!(
                missing.contains("--port") && !missing.contains("--into"),
                "{error}"
            );
            assert!(address(&format!("{command} --into e")).is_ok());
        }
    }

    #[test]
    fn fix_keeps_its_old_name_as_a_hidden_alias() {
        let parse = |flag| Cli::try_parse_from(["trilith", "check-archive", "dir", flag]);
        for flag in ["--fix", "--mend"] {
            let action = parse(flag).unwrap().action;
            assert!(
                matches!(action, Some(Action::CheckArchive(args)) if args.fix),
                "{flag}"
            );
        }
        let help = parse("--help").err().unwrap().to_string();
        assert!(help.contains("--fix") && !help.contains("--mend"), "{help}");
    }

    #[test]
    fn conflicting_or_missing_targets_are_rejected() {
        for args in [
            "backup --to d --at a:1 --port 2",
            "restore --from d",
            "restore --from d --at a:1 --into e",
            "import x.rdb",
            "import x.rdb --at a:1 --port 2",
            "import x.rdb --at a:1 --into d",
            "import x.rdb --into d --allow-flush",
            "import x.rdb --at a:1 --mode standalone",
        ] {
            assert!(address(args).is_err(), "{args}");
        }
    }
}
