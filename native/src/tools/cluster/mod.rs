//! `trilith cluster`: starts a local cluster, and administers local or remote ones. Each subcommand is in the module of
//! its name.
//!
//! The tool is a stateless client that sends `RING` commands. It must never lose data without confirmation: `remove` and
//! `recover` require `--yes`.

mod args;
mod drain;
mod guarantees;
mod health;
mod nodes;
mod notice;
mod password;
mod pause;
mod ranges;
mod rate;
mod rebalance;
mod recover;
mod redundancy;
mod remove;
mod replace_after;
mod report;
mod resume;
mod selector;
mod set;
mod start;
mod status;
#[cfg(test)]
mod testing;
mod transfer;
mod wait;

pub use super::error::CliError;
use super::output::print_line;
use args::ConnectArgs;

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
    Start(start::StartArgs),
    /// Show members, replication, rebalancing progress and warnings.
    Status(status::StatusArgs),
    /// List the members with their full IDs.
    Nodes(ConnectArgs),
    /// List the ranges with their leaders and replicas.
    Ranges(ranges::RangesArgs),
    /// Move all replicas off a node, so that it can be removed safely.
    Drain(drain::DrainArgs),
    /// Permanently remove a drained or failed node from the cluster.
    Remove(remove::RemoveArgs),
    /// Wait for rebalancing to finish, resuming it if it is paused.
    Rebalance(rebalance::RebalanceArgs),
    /// Pause rebalancing; moves in progress still finish.
    Pause(ConnectArgs),
    /// Resume rebalancing.
    Resume(ConnectArgs),
    /// Temporarily transfer the leadership of a range to another replica.
    Transfer(transfer::TransferArgs),
    /// Change the replication factor, the quorums, or when dead members are replaced.
    Set(set::SetArgs),
    /// Change the rate limits for rebalancing.
    Rate(rate::RateArgs),
    /// Force recovery of ranges that have lost their quorum (can lose data).
    Recover(recover::RecoverArgs),
    /// Reset a lost password of the `default` user; run this on a node's machine.
    Password(password::PasswordArgs),
}

/// The result of a subcommand, as text and as JSON.
#[derive(Debug)]
struct Output {
    text: String,
    json: serde_json::Value,
}

impl Output {
    fn print(self, args: &ConnectArgs) -> Result<(), CliError> {
        print_line(match args.json {
            true => self.json.to_string(),
            false => self.text,
        })
    }
}

/// Runs a subcommand of `trilith cluster` and prints its result.
///
/// # Errors
///
/// The subcommand fails or is used incorrectly. The error names the operation, its object and a remedy.
pub fn run(args: &ClusterArgs) -> Result<(), CliError> {
    match &args.action {
        ClusterAction::Start(args) => start::run(args),
        ClusterAction::Status(args) if args.watch => status::watch(args),
        ClusterAction::Status(args) => status::status(&args.connect)?.print(&args.connect),
        ClusterAction::Nodes(args) => nodes::nodes(args)?.print(args),
        ClusterAction::Ranges(args) => ranges::ranges(args)?.print(&args.connect),
        ClusterAction::Drain(args) => drain::drain(args)?.print(&args.connect),
        ClusterAction::Remove(args) => remove::remove(args)?.print(&args.connect),
        ClusterAction::Rebalance(args) => rebalance::rebalance(args)?.print(&args.connect),
        ClusterAction::Pause(args) => pause::pause(args)?.print(args),
        ClusterAction::Resume(args) => resume::resume(args)?.print(args),
        ClusterAction::Set(args) => set::set(args)?.print(&args.connect),
        ClusterAction::Rate(args) => rate::rate(args)?.print(&args.connect),
        ClusterAction::Transfer(args) => transfer::transfer(args)?.print(&args.connect),
        ClusterAction::Recover(args) => recover::recover(args)?.print(&args.connect),
        ClusterAction::Password(args) => password::reset(args),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::recover::RecoverTarget;
    use super::*;
    use crate::cli::{Action, Cli};
    use crate::tools::client::id::RangeName;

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
        let ConnectArgs { at, json } = args.connect;
        assert_eq!((at.as_str(), json), ("127.0.0.1:6379", false));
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
        for (line, name) in [
            ("recover 17", RangeName(17)),
            ("recover meta", RangeName::META),
        ] {
            assert_eq!(target(line), Ok(RecoverTarget::One(name)));
        }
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
