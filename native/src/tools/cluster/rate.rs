//! `trilith cluster rate`: changes the rate limits of rebalancing.

use serde_json::json;

use super::Output;
use super::args::ConnectArgs;
use crate::server::parse_size;
use crate::tools::client::status::RebalanceSettings;
use crate::tools::error::CliError;

/// The arguments of `trilith cluster rate`. Omitted limits keep their values.
#[derive(Clone, Debug, clap::Args)]
pub struct RateArgs {
    /// Maximum bytes per second that each node sends to new replicas, such as 64mb; also limits backups.
    ///
    /// Nodes slow rebalancing down further when client writes are delayed.
    #[arg(long, value_name = "SIZE", value_parser = parse_size, required_unless_present = "concurrency")]
    pub bytes_per_second: Option<u64>,

    /// Maximum number of ranges that each node moves concurrently.
    #[arg(long, alias = "at-once", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub concurrency: Option<u16>,

    /// Options for connecting to a node.
    #[command(flatten)]
    pub connect: ConnectArgs,
}

pub fn rate(args: &RateArgs) -> Result<Output, CliError> {
    let cluster = args.connect.client();
    if args.bytes_per_second == Some(0) {
        let at = &cluster.address;
        return Err(CliError::usage(
            "--bytes-per-second must be greater than 0",
            format!("to stop rebalancing: trilith cluster pause --at {at}"),
        ));
    }
    let current = cluster.status()?.rebalancing;
    let settings = RebalanceSettings {
        paused: current.paused,
        bytes_per_second: args.bytes_per_second.unwrap_or(current.bytes_per_second),
        concurrency: args.concurrency.unwrap_or(current.concurrency),
    };
    let bytes = settings.bytes_per_second.to_string();
    let concurrency = settings.concurrency.to_string();
    let command = ["RING", "MOVING", "RATE", &bytes, &concurrency];
    cluster.execute(&command, "changing the rebalancing limits")?;
    Ok(Output {
        text: format!("Rebalancing is limited to {settings}."),
        json: json!({"moving": settings}),
    })
}
