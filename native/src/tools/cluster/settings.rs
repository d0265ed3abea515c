//! `trilith cluster set`, `rate`, `pause`, `resume` and `rebalance`.

use serde_json::json;
use trilith_cluster::ring::Quorum;

use super::args::{ConnectArgs, RateArgs, RebalanceArgs, SetArgs};
use super::node_status::{QuorumSizes, RebalanceSettings, Status};
use super::query::ClusterClient;
use super::wait::await_convergence;
use super::{Output, guarantees, notice, redundancy, render, replace_after};
use crate::tools::error::CliError;

/// Changes N, W, R and replace-after; omitted settings keep their values. Prints the guarantees of new quorums before
/// setting them.
pub fn set(args: &SetArgs) -> Result<Output, CliError> {
    set_with(args, |summary, is_less_durable| {
        // With `--json`, the guarantees are part of the output.
        if !args.at.json {
            notice::print(summary);
        }
        if is_less_durable && !args.yes {
            notice::allow_cancelling(
                "with these quorums, the failure of one node can lose acknowledged writes",
            );
        }
    })
}

/// Like [`set`], but first calls `notify` with the guarantees of the new quorums, and whether they weaken durability.
fn set_with(args: &SetArgs, notify: impl FnOnce(&str, bool)) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(&args.at);
    let status = cluster.status()?;
    if let (Some(delay), [None, None, None]) = (args.replace_after, [args.n, args.w, args.r]) {
        return replace_after::set(&cluster, &status, delay);
    }
    let current = status.quorum;
    let requested = QuorumSizes {
        n: args.n.unwrap_or(current.n),
        w: args.w.unwrap_or(current.w),
        r: args.r.unwrap_or(current.r),
    };
    let quorum = Quorum::new(requested.n, requested.w, requested.r).map_err(|_| {
        CliError::usage(
            format!(
                "invalid quorums {requested}: N must be between 1 and 9, and W and R between 1 and N"
            ),
            format!(
                "omitted values keep their current setting ({current}); pass --n, --w and --r together"
            ),
        )
    })?;
    let (consistency, tolerance) = (
        guarantees::consistency(quorum),
        guarantees::fault_tolerance(quorum),
    );
    let summary = format!("{requested}\nConsistency: {consistency}\nFault tolerance: {tolerance}");
    let before = Quorum::new(current.n, current.w, current.r).ok();
    notify(&summary, guarantees::weakens_durability(before, quorum));
    // Set replace-after first, because older versions reject it.
    let planned = Status {
        quorum: requested,
        ..status.clone()
    };
    let set_delay = |delay| replace_after::set(&cluster, &planned, delay);
    let delay_output = args.replace_after.map(set_delay).transpose()?;
    let [n, w, r] = [requested.n, requested.w, requested.r].map(|number| number.to_string());
    let operation = format!("setting {requested}");
    cluster.execute(
        &cluster.address,
        &["RING", "QUORUM", &n, &w, &r],
        &operation,
    )?;
    let report = await_convergence(&cluster, status.version, &operation, args.wait)?;
    let mut text = match report.map(|report| redundancy::shortage_warning(&report.status)) {
        Some(None) => format!("{requested} is now in effect for every range.\n"),
        Some(Some(shortage)) => {
            format!("{requested} is configured, but not in effect.\n{shortage}\n")
        }
        None => format!("{requested} is configured; the ranges switch to it in the background.\n"),
    };
    text.extend(delay_output.as_ref().map(|output| output.text.as_str()));
    let mut json = delay_output.map_or_else(|| json!({}), |output| output.json);
    json["quorum"] = json!(requested);
    json["done"] = json!(!args.wait.no_wait);
    json["promise"] = json!(consistency);
    json["price"] = json!(tolerance);
    Ok(Output { text, json })
}

/// Changes the rate limits of rebalancing; omitted limits keep their values.
pub fn rate(args: &RateArgs) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(&args.at);
    if args.bytes_per_second == Some(0) {
        return Err(CliError::usage(
            "--bytes-per-second must be greater than 0",
            format!(
                "to stop rebalancing: trilith cluster pause --at {}",
                cluster.address
            ),
        ));
    }
    let current = cluster.status()?.moving;
    let settings = RebalanceSettings {
        paused: current.paused,
        bytes_per_second: args.bytes_per_second.unwrap_or(current.bytes_per_second),
        concurrency: args.at_once.unwrap_or(current.concurrency),
    };
    let bytes = settings.bytes_per_second.to_string();
    let concurrency = settings.concurrency.to_string();
    let command = ["RING", "MOVING", "RATE", &bytes, &concurrency];
    cluster.execute(
        &cluster.address,
        &command,
        "changing the rebalancing limits",
    )?;
    Ok(Output {
        text: format!(
            "Rebalancing is limited to {}.",
            render::rate_limits(&settings)
        ),
        json: json!({"moving": settings}),
    })
}

/// Pauses rebalancing; moves in progress still finish.
pub fn pause(at: &ConnectArgs) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(at);
    cluster.execute(
        &cluster.address,
        &["RING", "MOVING", "PAUSE"],
        "pausing rebalancing",
    )?;
    Ok(Output {
        text: format!(
            "Rebalancing is paused; moves in progress will finish. To resume: trilith cluster resume --at {}",
            cluster.address
        ),
        json: json!({"paused": true}),
    })
}

/// Resumes rebalancing.
pub fn resume(at: &ConnectArgs) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(at);
    cluster.execute(
        &cluster.address,
        &["RING", "MOVING", "RESUME"],
        "resuming rebalancing",
    )?;
    Ok(Output {
        text: format!(
            "Rebalancing resumed. To follow progress: trilith cluster status --watch --at {}",
            cluster.address
        ),
        json: json!({"paused": false}),
    })
}

/// Waits for rebalancing to finish, resuming it if it is paused.
pub fn rebalance(args: &RebalanceArgs) -> Result<Output, CliError> {
    let cluster = ClusterClient::at(&args.at);
    let report = cluster.report()?;
    let newest = report.version();
    // Unless rebalancing has to be resumed, no new version of the cluster map is expected.
    let mut base_version = newest.saturating_sub(1);
    // A node with a stale cluster map may have missed a pause.
    if report.status.moving.paused || report.status.version < newest {
        cluster.execute(
            &cluster.address,
            &["RING", "MOVING", "RESUME"],
            "resuming rebalancing",
        )?;
        base_version = newest;
    }
    let report = await_convergence(&cluster, base_version, "rebalancing", args.wait)?;
    let text = match &report {
        Some(report) => format!("{}\n", render::headline(report).0),
        None => format!(
            "Rebalancing runs in the background. To follow progress: trilith cluster status --watch --at {}\n",
            cluster.address
        ),
    };
    let json = json!({"done": report.is_some()});
    Ok(Output { text, json })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::args::WaitArgs;
    use crate::tools::cluster::testing::FakeCluster;

    /// Runs `set`. Returns the printed guarantees, whether durability is weakened, and the output.
    fn set_and_capture(
        cluster: &FakeCluster,
        [w, r]: [u8; 2],
    ) -> Result<(String, bool, Output), CliError> {
        let args = SetArgs {
            n: None,
            w: Some(w),
            r: Some(r),
            replace_after: None,
            yes: false,
            at: cluster.connect_args(),
            wait: WaitArgs::default(),
        };
        let mut captured = (String::new(), false);
        let before = cluster.commands();
        let output = set_with(&args, |text, is_less_durable| {
            assert_eq!(
                cluster.commands(),
                before,
                "the notification must precede the change"
            );
            captured = (text.to_owned(), is_less_durable);
        })?;
        Ok((captured.0, captured.1, output))
    }

    fn set_quorums(cluster: &FakeCluster, w: u8, r: u8) -> Result<Output, CliError> {
        set_and_capture(cluster, [w, r]).map(|(.., output)| output)
    }

    #[test]
    fn guarantees_are_printed_before_the_quorums_change() {
        let cluster = FakeCluster::new(3);
        let (summary, is_less_durable, _) = set_and_capture(&cluster, [1, 3]).unwrap();
        assert!(is_less_durable);
        for expected in [
            "failover needs every node",
            "losing 1 disk can lose acknowledged writes",
        ] {
            assert!(summary.contains(expected), "{summary}");
        }
        assert_eq!(cluster.commands(), ["0: RING QUORUM 3 1 3"]);
    }

    #[test]
    fn omitted_settings_keep_their_values() {
        let cluster = FakeCluster::new(3);
        let output = set_quorums(&cluster, 1, 1).unwrap();
        assert_eq!(cluster.commands(), ["0: RING QUORUM 3 1 1"]);
        let tolerance = output.json["price"].as_str().unwrap();
        assert!(
            tolerance.contains("a failover can lose acknowledged writes"),
            "{tolerance}"
        );
        let rate_args = RateArgs {
            bytes_per_second: None,
            at_once: Some(9),
            at: cluster.connect_args(),
        };
        rate(&rate_args).unwrap();
        assert_eq!(cluster.commands()[1..], ["0: RING MOVING RATE 67108864 9"]);
    }

    #[test]
    fn invalid_quorums_are_not_sent() {
        let cluster = FakeCluster::new(3);
        let error = set_quorums(&cluster, 4, 1).map(drop).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert_eq!(
            error.failure.message,
            "invalid quorums N=3, W=4, R=1: N must be between 1 and 9, and W and R between 1 and N"
        );
        assert_eq!(cluster.commands(), [""; 0]);
    }

    #[test]
    fn waiting_fails_immediately_if_rebalancing_is_paused() {
        let cluster = FakeCluster::new(3);
        pause(&cluster.connect_args()).unwrap();
        cluster.delay_convergence(1000);
        let error = set_quorums(&cluster, 2, 2).map(drop).unwrap_err();
        assert!(
            error.failure.message.starts_with("rebalancing is paused"),
            "{error}"
        );
        assert!(
            error.failure.remedy.contains("cluster rebalance"),
            "{error}"
        );
    }

    #[test]
    fn rebalancing_resumes_and_waits() {
        let cluster = FakeCluster::new(3);
        pause(&cluster.connect_args()).unwrap();
        cluster.delay_convergence(2);
        let args = RebalanceArgs {
            at: cluster.connect_args(),
            wait: WaitArgs::default(),
        };
        let output = rebalance(&args).unwrap();
        assert_eq!(output.text, "all 3 ranges are in place\n");
        assert_eq!(
            cluster.commands(),
            ["0: RING MOVING PAUSE", "0: RING MOVING RESUME"]
        );
    }

    #[test]
    fn a_rejection_is_reported_with_the_operation() {
        let cluster = FakeCluster::new(3);
        cluster.reject_with("ERR not now");
        let error = pause(&cluster.connect_args()).map(drop).unwrap_err();
        assert_eq!(
            error.failure.message,
            format!(
                "pausing rebalancing failed: {} replied: ERR not now",
                cluster.address(0)
            )
        );
        cluster.reject_with("ERR unknown command 'RING'");
        let error = pause(&cluster.connect_args()).map(drop).unwrap_err();
        assert!(
            error
                .failure
                .message
                .contains("is not a Trilith cluster node"),
            "{error}"
        );
    }

    #[test]
    fn an_unknown_outcome_is_not_reported_as_a_failure() {
        let cluster = FakeCluster::new(3);
        cluster.reject_with("UNKNOWN timed out");
        let error = pause(&cluster.connect_args()).map(drop).unwrap_err();
        let message = error.failure.message;
        assert!(
            message.ends_with("is unknown: UNKNOWN timed out"),
            "{message}"
        );
    }

    #[test]
    fn quorums_that_need_more_members_are_not_reported_as_in_effect() {
        let cluster = FakeCluster::new(2);
        let text = set_quorums(&cluster, 2, 2).unwrap().text;
        assert!(text.contains("configured, but not in effect"), "{text}");
    }

    fn set_delay(cluster: &FakeCluster, n: Option<u8>, delay: &str) -> Result<Output, CliError> {
        let args = SetArgs {
            n,
            w: None,
            r: None,
            replace_after: Some(delay.parse().unwrap()),
            yes: false,
            at: cluster.connect_args(),
            wait: WaitArgs::default(),
        };
        set_with(&args, |_, _| {
            assert!(n.is_some(), "no quorum change was requested")
        })
    }

    #[test]
    fn replace_after_leaves_the_quorums_alone_and_reports_a_missing_spare() {
        let cluster = FakeCluster::new(3);
        let output = set_delay(&cluster, None, "10m").unwrap();
        let warning = "no effect without a spare member: with N=3 it needs 4 active members";
        assert!(output.text.contains(warning), "{}", output.text);
        assert_eq!(
            output.json,
            json!({"replace_after_s": 600, "has_spare": false})
        );
        let text = set_delay(&cluster, None, "off").unwrap().text;
        assert!(!text.contains("spare"), "{text}");
        let expected = ["0: RING REPLACE-AFTER 600", "0: RING REPLACE-AFTER 0"];
        assert_eq!(cluster.commands(), expected);
    }

    #[test]
    fn the_spare_check_uses_the_new_replication_factor() {
        let cluster = FakeCluster::new(3);
        let Output { text, json } = set_delay(&cluster, Some(2), "1h").unwrap();
        assert!(text.contains("unreachable for 1h is removed"), "{text}");
        assert!(
            json["has_spare"] == true && json["quorum"]["n"] == 2,
            "{json}"
        );
        let expected = ["0: RING REPLACE-AFTER 3600", "0: RING QUORUM 2 2 2"];
        assert_eq!(cluster.commands(), expected);
    }

    #[test]
    fn nothing_is_set_if_a_part_is_invalid_or_the_node_is_too_old() {
        let cluster = FakeCluster::new(3);
        assert!(set_delay(&cluster, Some(1), "1h").is_err());
        cluster.downgrade();
        let error = set_delay(&cluster, Some(2), "1h").map(drop).unwrap_err();
        assert!(error.failure.message.contains("older version"), "{error}");
        assert_eq!(cluster.commands(), [""; 0]);
    }
}
