//! The program's subcommands.

use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;

use crate::server::Config;

/// A distributed, persistent key-value store compatible with Redis.
#[derive(Debug, Parser)]
#[command(name = "trilith", version, args_conflicts_with_subcommands = true)]
pub struct Cli {
    /// The subcommand; `serve` if none is given.
    #[command(subcommand)]
    pub action: Option<Action>,
    /// Options of `serve`, accepted without the subcommand.
    #[command(flatten)]
    pub serve: Config,
}

/// The subcommands of `trilith`.
#[expect(
    clippy::large_enum_variant,
    reason = "only one short-lived value exists"
)]
#[derive(Debug, Subcommand)]
pub enum Action {
    /// Start a node (default command).
    Serve(Config),
    /// Benchmark the storage engine with db_bench and YCSB workloads.
    #[cfg(feature = "bench")]
    Bench(crate::tools::bench::BenchArgs),
    /// Simulate a cluster under faults and check consistency.
    #[cfg(feature = "sim")]
    Sim(crate::tools::sim::SimArgs),
    /// Start a local cluster, or inspect and manage a running one.
    #[cfg(feature = "operate")]
    Cluster(crate::tools::cluster::ClusterArgs),
    /// Back up a running cluster to RDB files.
    #[cfg(feature = "operate")]
    Backup(crate::tools::BackupArgs),
    /// Check AOF and RDB files and summarize their contents.
    #[cfg(feature = "operate")]
    CheckArchive(crate::tools::CheckArchiveArgs),
    /// Restore a backup, or an archive to a point in time.
    #[cfg(feature = "operate")]
    Restore(crate::tools::RestoreArgs),
    /// Load RDB or AOF files into a new data directory or a server.
    #[cfg(feature = "operate")]
    Import(crate::tools::ImportArgs),
    /// Replicate a running Redis, Valkey or Trilith server, and take over.
    #[cfg(feature = "operate")]
    Follow(crate::tools::follow::FollowArgs),
    /// Export a stopped node's data to files that Redis can load.
    #[cfg(feature = "operate")]
    Export(crate::tools::ExportArgs),
    /// Check a stopped node's data for corruption.
    #[cfg(feature = "operate")]
    Verify(crate::tools::VerifyArgs),
    /// Copy a stopped node's data directory, using hard links.
    #[cfg(feature = "operate")]
    Checkpoint(crate::tools::CheckpointArgs),
    /// Print a configuration file template with all settings.
    Config,
    /// Print a shell completion script.
    Completions(CompletionsArgs),
    /// Print the man page (view it with `trilith man | man -l -`).
    Man,
}

/// Print a shell completion script.
#[derive(Args, Clone, Debug)]
pub struct CompletionsArgs {
    /// Shell to generate completions for.
    pub shell: Shell,
}
