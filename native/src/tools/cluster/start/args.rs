//! The command line of `trilith cluster start`.

use std::path::PathBuf;

use crate::server::AppendFsync;

/// The arguments of `trilith cluster start`.
#[derive(Clone, Debug, clap::Args)]
pub struct StartArgs {
    /// Number of nodes (1-64).
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub nodes: u16,

    /// Directory for the nodes' data (`node-1`, ...) and logs (`node-1.log`, ...); an existing cluster is restarted.
    #[arg(long, value_name = "DIR", default_value = "trilith-cluster")]
    pub dir: PathBuf,

    /// Client port of the first node; the others count up from it. The cluster bus uses each port plus 10000.
    #[arg(long, value_name = "PORT", default_value_t = 7001)]
    pub base_port: u16,

    /// Mode of a new cluster; `cluster` if not set. An existing cluster keeps its mode.
    #[arg(long, value_name = "MODE", value_parser = crate::server::mode_parser())]
    pub mode: Option<trilith_cluster::ring::Mode>,

    /// Replication factor for a new cluster.
    #[arg(long, default_value_t = 3)]
    pub n: u8,

    /// Write quorum for a new cluster.
    #[arg(long, default_value_t = 2)]
    pub w: u8,

    /// Read quorum for a new cluster.
    #[arg(long, default_value_t = 2)]
    pub r: u8,

    /// When to fsync the WAL.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = AppendFsync::Everysec)]
    pub appendfsync: AppendFsync,

    /// Comma-separated zone names, assigned to the nodes round-robin.
    #[arg(long, value_name = "ZONES", value_delimiter = ',')]
    pub zones: Vec<String>,

    /// Serve the web console and /metrics on each node's client port plus 100.
    #[arg(long)]
    pub http: bool,

    /// Serve Redis Sentinel's protocol on each node's client port plus 200. Requires standalone mode.
    #[arg(long)]
    pub sentinel: bool,

    /// Extra flags to pass to `trilith serve` on every node.
    #[arg(last = true, value_name = "OPTIONS")]
    pub serve: Vec<String>,
}
