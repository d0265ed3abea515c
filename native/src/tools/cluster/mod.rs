//! `trilith cluster`: starts a local cluster, and administers local or remote ones.
//!
//! The tool is a stateless client that sends `RING` commands. It must never lose data without confirmation: `remove` and
//! `recover` require `--yes`.

mod args;
mod clock_skew;
mod guarantees;
mod health;
mod id;
mod members;
mod node_status;
mod notice;
mod password;
mod process;
mod query;
mod ranges;
mod recover;
mod redundancy;
mod render;
mod replace_after;
mod settings;
mod start;
mod start_plan;
#[cfg(test)]
mod testing;
mod transfer;
mod wait;
mod warnings;

use std::io::{IsTerminal, Write};
use std::time::Duration;

pub use super::error::CliError;
use super::output::print_line;
pub use args::ClusterArgs;
pub(crate) use args::ConnectArgs;
pub(crate) use node_status::{QuorumSizes, RebalanceSettings, Status};
pub(crate) use query::ClusterClient;
pub(crate) use ranges::format_range_ids;
pub(crate) use render::rate_limits;

use super::output::table::Palette;
use args::{ClusterAction, RangesArgs, StatusArgs};
use ranges::Ranges;

/// The refresh interval of `status --watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The result of a subcommand, as text and as JSON.
struct Output {
    text: String,
    json: serde_json::Value,
}

/// Runs a subcommand of `trilith cluster` and prints its result.
///
/// # Errors
///
/// The subcommand fails or is used incorrectly. The error names the operation, its object and a remedy.
pub fn run(args: &ClusterArgs) -> Result<(), CliError> {
    match &args.action {
        ClusterAction::Start(args) => start::run(args),
        ClusterAction::Status(args) if args.watch => watch(args),
        ClusterAction::Status(args) => print(&args.at, status(&args.at)?),
        ClusterAction::Nodes(args) => print(args, nodes(args)?),
        ClusterAction::Ranges(args) => print(&args.at, ranges(args)?),
        ClusterAction::Drain(args) => print(&args.at, members::drain(args)?),
        ClusterAction::Remove(args) => print(&args.at, members::remove(args)?),
        ClusterAction::Rebalance(args) => print(&args.at, settings::rebalance(args)?),
        ClusterAction::Pause(args) => print(args, settings::pause(args)?),
        ClusterAction::Resume(args) => print(args, settings::resume(args)?),
        ClusterAction::Set(args) => print(&args.at, settings::set(args)?),
        ClusterAction::Rate(args) => print(&args.at, settings::rate(args)?),
        ClusterAction::Transfer(args) => print(&args.at, transfer::transfer(args)?),
        ClusterAction::Recover(args) => print(&args.at, recover::recover(args)?),
        ClusterAction::Password(args) => password::reset(args),
    }
}

fn print(args: &ConnectArgs, output: Output) -> Result<(), CliError> {
    let text = if args.json {
        output.json.to_string()
    } else {
        output.text
    };
    print_line(text)
}

fn status(args: &ConnectArgs) -> Result<Output, CliError> {
    let report = ClusterClient::at(args).report()?;
    Ok(Output {
        text: render::status(&report, Palette::for_stdout()),
        json: render::status_json(&report),
    })
}

/// Redraws the status until every range is in place, every member is ready and no replica lags, that is, until it is safe
/// to stop the next node.
fn watch(args: &StatusArgs) -> Result<(), CliError> {
    let cluster = ClusterClient::at(&args.at);
    let redraws = std::io::stdout().is_terminal() && !args.at.json;
    let mut previous_text = String::new();
    loop {
        let report = cluster.report()?;
        let text = render::status(&report, Palette::for_stdout());
        if redraws {
            // Move the cursor to the top left, and clear the screen.
            let _ = write!(std::io::stdout(), "\x1b[H\x1b[J");
        }
        if redraws || args.at.json || text != previous_text {
            let json = render::status_json(&report);
            let text = text.clone();
            print(&args.at, Output { text, json })?;
        }
        previous_text = text;
        if report.is_healthy() && Ranges::query(&cluster, &report.status).are_caught_up() {
            return Ok(());
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
}

fn nodes(args: &ConnectArgs) -> Result<Output, CliError> {
    let report = ClusterClient::at(args).report()?;
    let json = render::status_json(&report);
    Ok(Output {
        text: render::nodes(&report, Palette::for_stdout()),
        json: json["members"].clone(),
    })
}

fn ranges(args: &RangesArgs) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(&args.at);
    let status = cluster.status()?;
    let mut ranges = Ranges::query(&cluster, &status);
    if let Some(selector) = &args.node {
        let node = id::resolve(selector, &status.members, &args.at.at)?;
        ranges.retain(|range| range.is_on_node(node));
    }
    if args.troubled {
        ranges.retain(|range| range.fault().is_some());
    }
    if args.hot {
        ranges.sort_by_requests();
    }
    let paint = Palette::for_stdout();
    let Some(name) = args.range else {
        return Ok(Output {
            text: ranges.table(paint),
            json: ranges.json(),
        });
    };
    if status.mode == trilith_cluster::ring::Mode::Standalone
        && name.0 != 0
        && name != id::RangeName::META
    {
        return Err(CliError::failed(
            format!("there is no range {name} in standalone mode"),
            "use 0 for the keys, or meta for the cluster map",
        ));
    }
    ranges.retain(|range| range.name == name);
    let range = ranges.get(name).ok_or_else(|| {
        CliError::failed(
            format!("no reachable node has a replica of range {name}"),
            format!(
                "check which nodes are reachable: trilith cluster nodes --at {}",
                args.at.at
            ),
        )
    })?;
    Ok(Output {
        text: range.detail(paint, &ranges),
        json: ranges.json(),
    })
}
