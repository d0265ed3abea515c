//! `trilith cluster ranges`: lists the ranges, or the replicas of one range.

pub(super) mod view;

use trilith_cluster::ring::Mode;

use super::Output;
use super::args::ConnectArgs;
use super::selector::resolve;
use crate::tools::client::id::RangeName;
use crate::tools::error::CliError;
use crate::tools::output::table::Palette;
use view::Ranges;

/// The arguments of `trilith cluster ranges`.
#[derive(Clone, Debug, clap::Args)]
pub struct RangesArgs {
    /// Show each replica of this range (a number, or `meta`).
    pub range: Option<RangeName>,

    /// Options for connecting to a node.
    #[command(flatten)]
    pub connect: ConnectArgs,

    /// List only ranges with a replica on this node (ID, ID prefix or address).
    #[arg(long, value_name = "ID")]
    pub node: Option<String>,

    /// List only ranges that have no leader or an unavailable voter.
    #[arg(long, alias = "troubled")]
    pub unhealthy: bool,

    /// Sort by request count, busiest first.
    #[arg(long)]
    pub hot: bool,
}

pub fn ranges(args: &RangesArgs) -> Result<Output, CliError> {
    let cluster = args.connect.client();
    let status = cluster.status()?;
    let mut ranges = Ranges::query(&cluster, &status);
    if let Some(selector) = &args.node {
        let node = resolve(selector, &status.members, &args.connect.at)?;
        ranges.retain(|range| range.is_on_node(node));
    }
    if args.unhealthy {
        ranges.retain(|range| range.fault().is_some());
    }
    if args.hot {
        ranges.sort_by_requests();
    }
    let palette = Palette::for_stdout();
    let Some(name) = args.range else {
        return Ok(Output {
            text: ranges.table(palette),
            json: ranges.json(),
        });
    };
    if status.mode == Mode::Standalone && name.0 != 0 && name != RangeName::META {
        return Err(CliError::failed(
            format!("there is no range {name} in standalone mode"),
            "use 0 for the keys, or meta for the cluster map",
        ));
    }
    ranges.retain(|range| range.name == name);
    let range = ranges.get(name).ok_or_else(|| {
        let at = &cluster.address;
        CliError::failed(
            format!("no reachable node has a replica of range {name}"),
            format!("check which nodes are reachable: trilith cluster nodes --at {at}"),
        )
    })?;
    Ok(Output {
        text: range.detail(palette, &ranges),
        json: ranges.json(),
    })
}
