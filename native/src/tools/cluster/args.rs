//! The command-line arguments that several subcommands of `trilith cluster` share.

use std::time::Duration;

use crate::tools::client::ClusterClient;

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

impl ConnectArgs {
    /// Returns a client of the node given with `--at`.
    pub(super) fn client(&self) -> ClusterClient {
        ClusterClient::new(&self.at)
    }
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
        Some(Duration::from_secs(self.timeout?.into()))
    }
}
