//! The command-line arguments of `trilith cluster`.

use std::path::PathBuf;
use std::time::Duration;

use super::id::RangeName;
use super::replace_after::Delay;
use crate::server::{AppendFsync, parse_size};

const AFTER_HELP: &str = "\
Environment variables:
  TRILITH_PASSWORD  Password to authenticate with (or REDISCLI_AUTH)
  TRILITH_USER      User name, if not `default`
  TRILITH_TLS_CA    CA certificate (PEM); connect with TLS
  TRILITH_TLS_CERT  Client certificate (PEM), if the nodes require one
  TRILITH_TLS_KEY   Private key (PEM) of the client certificate

Exit status: 0 on success, 1 on failure, 2 for invalid usage or a missing --yes.";

/// Start a local cluster, or inspect and manage a running one.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct ClusterArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub action: ClusterAction,
}

/// The subcommands of `trilith cluster`.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum ClusterAction {
    /// Run a cluster on this machine until Ctrl-C, for development and testing.
    Start(StartArgs),
    /// Show members, replication, rebalancing progress and warnings.
    Status(StatusArgs),
    /// List the members with their full IDs.
    Nodes(ConnectArgs),
    /// List the ranges with their leaders and replicas.
    Ranges(RangesArgs),
    /// Move all replicas off a node, so that it can be removed safely.
    Drain(DrainArgs),
    /// Permanently remove a drained or failed node from the cluster.
    Remove(RemoveArgs),
    /// Wait for rebalancing to finish, resuming it if it is paused.
    Rebalance(RebalanceArgs),
    /// Pause rebalancing; moves in progress still finish.
    Pause(ConnectArgs),
    /// Resume rebalancing.
    Resume(ConnectArgs),
    /// Temporarily transfer the leadership of a range to another replica.
    Transfer(TransferArgs),
    /// Change the replication factor, the quorums, or when dead members are replaced.
    Set(SetArgs),
    /// Change the rate limits for rebalancing.
    Rate(RateArgs),
    /// Force recovery of ranges that have lost their quorum (can lose data).
    Recover(RecoverArgs),
    /// Reset a lost password of the `default` user; run this on a node's machine.
    Password(PasswordArgs),
}

/// Arguments that select the node to query and the output format.
#[derive(Clone, Debug, clap::Args)]
pub struct ConnectArgs {
    /// Address of any node in the cluster.
    #[arg(
        long,
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:6379",
        env = "TRILITH_AT"
    )]
    pub at: String,

    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments that control waiting for rebalancing to finish.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct WaitArgs {
    /// Return once the change is accepted, without waiting for rebalancing.
    #[arg(long)]
    pub no_wait: bool,

    /// Fail if rebalancing takes longer than this; it continues in the background.
    #[arg(long, value_name = "SECONDS", conflicts_with = "no_wait")]
    pub timeout: Option<u32>,
}

impl WaitArgs {
    /// Returns `--timeout` as a duration.
    pub fn limit(&self) -> Option<Duration> {
        self.timeout
            .map(|seconds| Duration::from_secs(seconds.into()))
    }
}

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

/// The arguments of `trilith cluster status`.
#[derive(Clone, Debug, clap::Args)]
pub struct StatusArgs {
    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,

    /// Refresh every second until rebalancing is done, all members are ready and all replicas have caught up.
    #[arg(long)]
    pub watch: bool,
}

/// The arguments of `trilith cluster ranges`.
#[derive(Clone, Debug, clap::Args)]
pub struct RangesArgs {
    /// Show each replica of this range (a number, or `meta`).
    pub range: Option<RangeName>,

    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,

    /// List only ranges with a replica on this node (ID, ID prefix or address).
    #[arg(long, value_name = "ID")]
    pub node: Option<String>,

    /// List only ranges that have no leader or an unavailable voter.
    #[arg(long = "unhealthy", alias = "troubled")]
    pub troubled: bool,

    /// Sort by request count, busiest first.
    #[arg(long)]
    pub hot: bool,
}

/// The arguments of `trilith cluster drain`.
#[derive(Clone, Debug, clap::Args)]
pub struct DrainArgs {
    /// Node to drain (ID, ID prefix or address).
    #[arg(value_name = "ID")]
    pub node: String,

    /// Skip the 5-second delay, on a terminal, before a drain that leaves fewer than N active members.
    #[arg(long)]
    pub yes: bool,

    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,

    /// Whether to wait.
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// The arguments of `trilith cluster remove`.
#[derive(Clone, Debug, clap::Args)]
pub struct RemoveArgs {
    /// Node to remove (ID, ID prefix or address).
    #[arg(value_name = "ID")]
    pub node: String,

    /// Confirm the removal; without this flag, only report what would be lost and what redundancy would be left.
    #[arg(long)]
    pub yes: bool,

    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,

    /// Whether to wait.
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// The arguments of `trilith cluster rebalance`.
#[derive(Clone, Debug, clap::Args)]
pub struct RebalanceArgs {
    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,

    /// Whether to wait.
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// The arguments of `trilith cluster transfer`.
#[derive(Clone, Debug, clap::Args)]
pub struct TransferArgs {
    /// Range number, or `meta`.
    pub range: RangeName,

    /// New leader (ID, ID prefix or address); by default, any eligible voter.
    #[arg(value_name = "ID")]
    pub to: Option<String>,

    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,
}

/// The arguments of `trilith cluster set`. Omitted settings keep their values.
#[derive(Clone, Debug, clap::Args)]
pub struct SetArgs {
    /// Replication factor: number of replicas of each range (1-9).
    #[arg(long, required_unless_present_any = ["w", "r", "replace_after"])]
    pub n: Option<u8>,

    /// Write quorum: replicas that must store a write before it is acknowledged (1-N).
    #[arg(long)]
    pub w: Option<u8>,

    /// Read quorum (1-N); reads are linearizable if W + R > N.
    #[arg(long)]
    pub r: Option<u8>,

    /// Remove a member that has been unreachable for this long, such as 10m, and rebuild its replicas on the others; or
    /// `off`. Needs more than N members.
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true)]
    pub replace_after: Option<Delay>,

    /// Skip the 5-second delay, on a terminal, before a change that puts acknowledged writes at risk.
    #[arg(long)]
    pub yes: bool,

    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,

    /// Whether to wait.
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// The arguments of `trilith cluster rate`. Omitted limits keep their values.
#[derive(Clone, Debug, clap::Args)]
pub struct RateArgs {
    /// Maximum bytes per second that each node sends to new replicas, such as 64mb; also limits backups.
    ///
    /// Nodes slow rebalancing down further when client writes are delayed.
    #[arg(long, value_name = "SIZE", value_parser = parse_size, required_unless_present = "at_once")]
    pub bytes_per_second: Option<u64>,

    /// Maximum number of ranges that each node moves concurrently.
    #[arg(long = "concurrency", alias = "at-once", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub at_once: Option<u16>,

    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,
}

/// The arguments of `trilith cluster recover`.
#[derive(Clone, Debug, clap::Args)]
pub struct RecoverArgs {
    /// Range number, `meta`, or `all` for every range without a leader.
    #[arg(value_name = "RANGE", value_parser = parse_recover_target)]
    pub range: RecoverTarget,

    /// Node whose replica to keep (ID, ID prefix or address); by default, the most up-to-date replica.
    #[arg(long, value_name = "ID")]
    pub keep: Option<String>,

    /// Confirm the recovery; without this flag, only report what would be lost.
    #[arg(long)]
    pub yes: bool,

    /// The node to ask.
    #[command(flatten)]
    pub at: ConnectArgs,
}

/// The arguments of `trilith cluster password`, which needs write access to a node's data directory.
#[derive(Clone, Debug, clap::Args)]
pub struct PasswordArgs {
    /// Data directory of any node in the cluster, running or stopped.
    #[arg(
        long,
        value_name = "DIR",
        default_value = "trilith-data",
        env = "TRILITH_DATA"
    )]
    pub data: PathBuf,

    /// Read the new password from standard input instead of generating one.
    #[arg(long)]
    pub stdin: bool,
}

/// The ranges that `trilith cluster recover` acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoverTarget {
    One(RangeName),
    /// Every range without a leader.
    All,
}

fn parse_recover_target(text: &str) -> Result<RecoverTarget, String> {
    match text {
        "all" => Ok(RecoverTarget::All),
        _ => text
            .parse()
            .map(RecoverTarget::One)
            .map_err(|_| "expected a range number, `meta` or `all`".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Action, Cli};

    fn parse(line: &str) -> Result<ClusterAction, String> {
        let argv = ["trilith", "cluster"].into_iter().chain(line.split(' '));
        let cli = Cli::try_parse_from(argv).map_err(|error| error.to_string())?;
        match cli.action {
            Some(Action::Cluster(args)) => Ok(args.action),
            _ => Err("not `cluster`".into()),
        }
    }

    #[test]
    fn at_defaults_to_the_default_address_of_serve() {
        let Ok(ClusterAction::Status(args)) = parse("status") else {
            panic!("not status");
        };
        assert_eq!(
            (args.at.at.as_str(), args.at.json),
            ("127.0.0.1:6379", false)
        );
        let Ok(ClusterAction::Nodes(nodes)) = parse("nodes --at 10.0.0.5:7001 --json") else {
            panic!("not nodes");
        };
        assert_eq!((nodes.at.as_str(), nodes.json), ("10.0.0.5:7001", true));
    }

    #[test]
    fn start_accepts_zones_and_serve_options() {
        let line = "start --nodes 5 --dir d --base-port 7100 --zones a,b,c --n 3 --w 3 --r 1 -- --memory 64mb";
        let Ok(ClusterAction::Start(args)) = parse(line) else {
            panic!("not start");
        };
        assert_eq!((args.nodes, args.base_port), (5, 7100));
        assert_eq!((args.n, args.w, args.r), (3, 3, 1));
        assert_eq!(args.zones, ["a", "b", "c"]);
        assert_eq!(args.serve, ["--memory", "64mb"]);
    }

    #[test]
    fn recover_accepts_one_range_or_all() {
        let target = |line| match parse(line) {
            Ok(ClusterAction::Recover(args)) => Ok(args.range),
            other => Err(format!("{other:?}")),
        };
        assert_eq!(target("recover 17"), Ok(RecoverTarget::One(RangeName(17))));
        assert_eq!(
            target("recover meta"),
            Ok(RecoverTarget::One(RangeName::META))
        );
        assert_eq!(target("recover all --yes"), Ok(RecoverTarget::All));
        assert!(target("recover everything").is_err());
    }

    #[test]
    fn incomplete_or_invalid_arguments_are_rejected() {
        for line in [
            "drain",
            "remove",
            "transfer",
            "transfer seventeen",
            "recover",
            "set",
            "set --n three",
            "set --replace-after",
            "set --replace-after soon",
            "rate",
            "rate --at-once 0",
            "rate --bytes-per-second fast",
            "drain 4f --no-wait --timeout 5",
            "start --nodes 0",
            "ranges 99999999999",
            "dance",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
        for line in [
            "set --w 3",
            "set --replace-after 10m",
            "set --n 5 --replace-after off",
            "rate --at-once 2",
            "rate --concurrency 2",
            "ranges --troubled",
            "ranges --unhealthy",
            "rate --bytes-per-second 32mb",
            "drain 4f --timeout 5",
        ] {
            parse(line).unwrap();
        }
    }
}
