//! Waits for the cluster to converge after a change.

use std::thread::sleep;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::args::WaitArgs;
use super::report::ClusterReport;
use super::status::render::headline;
use crate::server::format_size;
use crate::tools::client::ClusterClient;
use crate::tools::error::CliError;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for a new version of the cluster map. None appears if the command changed nothing.
const MAP_UPDATE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the queried node may be unreachable before waiting fails.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The number of consecutive polls that must show convergence, because a change of leader is reported with a delay.
const REQUIRED_STABLE_POLLS: u32 = 2;

/// Waits until every range is placed as specified by a cluster map newer than `base_version`. Returns `None` with
/// `--no-wait`.
pub fn await_convergence(
    cluster: &ClusterClient,
    base_version: u64,
    operation: &str,
    wait: WaitArgs,
) -> Result<Option<ClusterReport>, CliError> {
    if wait.no_wait {
        return Ok(None);
    }
    let bar = RebalanceBar::new(operation);
    let start = Instant::now();
    let mut last_reply = start;
    let mut stable_polls = 0;
    loop {
        match ClusterReport::query(cluster) {
            Err(error) if last_reply.elapsed() > UNREACHABLE_TIMEOUT => return Err(error),
            Err(_) => stable_polls = 0,
            Ok(report) => {
                last_reply = Instant::now();
                bar.update(&report);
                let is_new =
                    |version| version > base_version || start.elapsed() > MAP_UPDATE_TIMEOUT;
                let done = is_new(report.version()) && report.has_converged();
                stable_polls = if done { stable_polls + 1 } else { 0 };
                if stable_polls == REQUIRED_STABLE_POLLS {
                    return Ok(Some(report));
                }
                // The queried node may be the last to receive the map that resumes rebalancing.
                if is_new(report.status.version) && !done && report.status.rebalancing.paused {
                    return Err(paused_error(cluster, &report));
                }
            }
        }
        if let Some(timeout) = wait.limit()
            && start.elapsed() >= timeout
        {
            let (seconds, at) = (timeout.as_secs(), &cluster.address);
            return Err(CliError::failed(
                format!(
                    "{operation} did not finish within {seconds} s; it continues in the background"
                ),
                format!("follow its progress: trilith cluster status --watch --at {at}"),
            ));
        }
        sleep(POLL_INTERVAL);
    }
}

fn paused_error(cluster: &ClusterClient, report: &ClusterReport) -> CliError {
    let at = &cluster.address;
    CliError::failed(
        format!("rebalancing is paused: {}", headline(report).0),
        format!("resume it and wait: trilith cluster rebalance --at {at}"),
    )
}

/// A progress bar for rebalancing, shown on a terminal.
struct RebalanceBar {
    bar: ProgressBar,
    start: Instant,
}

impl RebalanceBar {
    fn new(operation: &str) -> Self {
        let bar = ProgressBar::new(0);
        bar.set_draw_target(ProgressDrawTarget::stderr());
        let template = "{msg} {wide_bar} {pos} of {len} ranges in place{prefix}";
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.set_message(operation.to_owned());
        let start = Instant::now();
        Self { bar, start }
    }

    fn update(&self, report: &ClusterReport) {
        let progress = report.progress();
        self.bar.set_length(report.range_count());
        self.bar.set_position(progress.in_place);
        let seconds = self.start.elapsed().as_secs();
        let sent = format_size(progress.sent_bytes);
        let details = format!(", {} moving, {sent} sent, {seconds} s", progress.moving);
        self.bar.set_prefix(details);
    }
}

impl Drop for RebalanceBar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
