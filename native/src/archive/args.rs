//! What can be said on the command line.

use std::path::PathBuf;

use super::time::parse_moment;
use crate::server::parse_size;

/// Back up all keys of a cluster that runs: a file for each range, in a format that Redis reads, and a manifest.
///
/// Each range is backed up as it is at one index of its log, with everything that was acknowledged before the backup
/// began; all ranges of a lone node are of one moment. Ranges that have not changed since the last backup are linked from there. A backup that was broken off goes
/// on when the same command is given again.
#[derive(Clone, Debug, clap::Args)]
pub struct BackupArgs {
    /// A node of the cluster; any will do. Without it the variable TRILITH_AT counts, and then 127.0.0.1:6379.
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["host", "port"])]
    pub at: Option<String>,

    /// The node's host, in place of --at.
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    pub host: String,

    /// The node's port for clients, in place of --at.
    #[arg(long, value_name = "PORT", default_value_t = 6379)]
    pub port: u16,

    /// The folder to make.
    #[arg(long, value_name = "DIR")]
    pub to: PathBuf,

    /// The backup to take from it what has not changed; without it, the newest one beside DIR.
    #[arg(long, value_name = "DIR", conflicts_with = "full")]
    pub from_last: Option<PathBuf>,

    /// Take nothing from another backup.
    #[arg(long)]
    pub full: bool,

    /// How many ranges are read at a time. Those of a lone node are read one after another.
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=16))]
    pub parallel: u8,

    /// Say what was done in JSON.
    #[arg(long)]
    pub json: bool,
}

/// Say what files of the archive hold, and whether they are sound.
#[derive(Clone, Debug, clap::Args)]
pub struct CheckArchiveArgs {
    /// A node's directory, a backup, a folder of append-only files, or one file.
    #[arg(value_name = "DIR|FILE")]
    pub path: PathBuf,

    /// Answer in JSON.
    #[arg(long)]
    pub json: bool,

    /// Cut the newest file off where its tail is torn or damaged, and keep that beside the file. Nothing may be writing
    /// to it.
    #[arg(long)]
    pub mend: bool,
}

/// Go back to any second that nodes' archives cover: into a new directory, or into a cluster that is empty.
///
/// A cluster is restored from the directories of its nodes, all that there are: each range comes from the archive that
/// has most of it. It goes into a cluster of any size.
#[derive(Clone, Debug, clap::Args)]
pub struct RestoreArgs {
    /// A node's directory; for a cluster those of all its nodes, each with a --from of its own, or the directory that
    /// they lie in. Or a backup, or a folder with append-only files or a snapshot.
    #[arg(long, value_name = "DIR", required = true)]
    pub from: Vec<PathBuf>,

    /// The second whose end is wanted, such as 2026-11-22T10:00:00Z or 1795341600; the newest state without it.
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    pub to: Option<u64>,

    /// The directory to make: `trilith serve --data DIR` opens it, and others can join it.
    #[arg(long, value_name = "DIR", required_unless_present = "port", conflicts_with_all = ["host", "port"])]
    pub into: Option<PathBuf>,

    /// The host of a node of the cluster to restore into, which has to be empty.
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    pub host: String,

    /// That node's port for clients.
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,

    /// Restore what there is where some ranges cannot be had, and say which.
    #[arg(long)]
    pub partial: bool,

    /// What a backup has besides keys.
    #[command(flatten)]
    pub carried: CarriedArgs,

    /// How it is loaded.
    #[command(flatten)]
    pub loading: LoadingArgs,
}

/// What a backup has besides keys.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct CarriedArgs {
    /// The users of a backup, with the passwords that they had. `auto` adds them to a new cluster; `yes` to any, where
    /// they take the place of those with the same names; `no` leaves them out. In no case are you locked out, and a
    /// password that is needed stays needed.
    #[arg(long, value_name = "AUTO|YES|NO", value_enum, default_value_t = Take::Auto)]
    pub users: Take,

    /// N, W and R, the rate of moving and other settings of a backup. `auto` sets them in a new cluster where it has
    /// the defaults, `yes` in any case; `no` leaves them out.
    #[arg(long, value_name = "AUTO|YES|NO", value_enum, default_value_t = Take::Auto)]
    pub settings: Take,
}

/// Whether something is taken over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Take {
    /// Where it does no harm.
    Auto,
    /// In any case.
    Yes,
    /// Not at all.
    No,
}

/// How files are loaded, wherever they go.
#[derive(Clone, Debug, clap::Args)]
pub struct LoadingArgs {
    /// Pass over what Trilith does not hold, such as modules' values, and count it.
    #[arg(long)]
    pub skip_unsupported: bool,

    /// Memory to use, such as 512mb.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_size)]
    pub memory: u64,

    /// Say what was done in JSON.
    #[arg(long)]
    pub json: bool,
}

/// Load a file or a folder of Redis or Trilith into a new directory, or into a server.
#[derive(Clone, Debug, clap::Args)]
pub struct ImportArgs {
    /// A backup, an .rdb file, an .aof file, or a folder with append-only files or a snapshot.
    pub source: PathBuf,

    /// The directory to make: `trilith serve --data DIR` opens it.
    #[arg(long, value_name = "DIR", required_unless_present_any = ["at", "port"], conflicts_with_all = ["at", "host", "port"])]
    pub into: Option<PathBuf>,

    /// The server to load it into: any node of a cluster.
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["host", "port"])]
    pub at: Option<String>,

    /// The server's host, in place of --at.
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    pub host: String,

    /// The server's port for clients, in place of --at.
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,

    /// Let a FLUSHALL or FLUSHDB in the source remove what the server holds.
    #[arg(long, conflicts_with = "into")]
    pub allow_flush: bool,

    /// What a backup has besides keys.
    #[command(flatten)]
    pub carried: CarriedArgs,

    /// How it is loaded.
    #[command(flatten)]
    pub loading: LoadingArgs,
}

/// Write the keys of a directory that no node runs on to files that Redis reads.
#[derive(Clone, Debug, clap::Args)]
pub struct ExportArgs {
    /// The node's directory.
    #[arg(long, value_name = "DIR")]
    pub from: PathBuf,

    /// A file that ends in .rdb, or a folder that becomes one of append-only files.
    #[arg(long, value_name = "FILE.rdb|DIR")]
    pub to: PathBuf,

    /// The version of the RDB format: Redis 5 and 6 read 9 (without streams), Redis 7.0 also 10, Redis 7.2 also 11.
    #[arg(long, value_name = "VERSION", default_value_t = 9, value_parser = clap::value_parser!(u16).range(9..=11))]
    pub rdb_version: u16,

    /// Memory to use, such as 512mb.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_size)]
    pub memory: u64,

    /// Say what was done in JSON.
    #[arg(long)]
    pub json: bool,
}

impl BackupArgs {
    /// The node to ask.
    pub fn address(&self) -> String {
        let is_named = (self.host.as_str(), self.port) != ("127.0.0.1", 6379);
        let variable = || std::env::var("TRILITH_AT").ok().filter(|_| !is_named);
        let at = self.at.clone().or_else(variable);
        at.unwrap_or_else(|| format!("{}:{}", self.host, self.port))
    }
}

impl ImportArgs {
    /// The server to load into, if it is one.
    pub fn address(&self) -> String {
        let by_port = || format!("{}:{}", self.host, self.port.unwrap_or(6379));
        self.at.clone().unwrap_or_else(by_port)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::server::{Action, Cli};

    fn address(words: &str) -> Result<String, String> {
        let words = ["trilith"].into_iter().chain(words.split(' '));
        let cli = Cli::try_parse_from(words).map_err(|error| error.to_string())?;
        match cli.action {
            Some(Action::Backup(args)) => Ok(args.address()),
            Some(Action::Import(args)) => Ok(args.address()),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn a_node_is_named_as_for_all_tools_or_by_host_and_port() {
        for (words, wanted) in [
            ("backup --to d --at 10.0.0.1:7001", "10.0.0.1:7001"),
            ("backup --to d --host 10.0.0.1 --port 7001", "10.0.0.1:7001"),
            ("backup --to d --port 7001", "127.0.0.1:7001"),
            (
                "import x.rdb --at 10.0.0.1:7001 --allow-flush",
                "10.0.0.1:7001",
            ),
            ("import x.rdb --port 7001 --allow-flush", "127.0.0.1:7001"),
        ] {
            assert_eq!(address(words).as_deref(), Ok(wanted), "{words}");
        }
    }

    #[test]
    fn two_names_for_a_node_or_none_are_refused() {
        for words in [
            "backup --to d --at a:1 --port 2",
            "import x.rdb",
            "import x.rdb --at a:1 --port 2",
            "import x.rdb --at a:1 --into d",
            "import x.rdb --into d --allow-flush",
        ] {
            assert!(address(words).is_err(), "{words}");
        }
    }
}
