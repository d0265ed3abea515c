//! `trilith cluster set`: changes N, W, R, the read mode and replace-after.

use serde_json::json;
use trilith_cluster::ring::meta::ReadMode;

use super::args::{ConnectArgs, WaitArgs};
use super::replace_after::{self, Delay};
use super::wait::await_convergence;
use super::{Output, guarantees, notice, redundancy};
use crate::tools::client::ClusterClient;
use crate::tools::client::status::{QuorumSizes, Status};
use crate::tools::error::CliError;

/// The arguments of `trilith cluster set`. Omitted settings keep their values.
#[derive(Clone, Debug, clap::Args)]
pub struct SetArgs {
    /// Replication factor: number of replicas of each range (1-9).
    #[arg(long, required_unless_present_any = ["w", "r", "reads", "replace_after"])]
    pub n: Option<u8>,

    /// Write quorum: replicas that must store a write before it is acknowledged (1-N).
    #[arg(long)]
    pub w: Option<u8>,

    /// Read quorum (1-N); reads are linearizable if W + R > N.
    #[arg(long)]
    pub r: Option<u8>,

    /// How a leader rules out a newer one before a read: `quorum` asks other replicas, and `lease` saves that round trip by
    /// assuming that the members' clocks keep running, at nearly the same rate.
    #[arg(long, value_name = "MODE")]
    pub reads: Option<ReadMode>,

    /// Remove a member that has been unreachable for this long, such as 10m, and rebuild its replicas on the others; or
    /// `off`. Needs more than N members.
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true)]
    pub replace_after: Option<Delay>,

    /// Skip the 5-second delay, on a terminal, before a change that puts acknowledged writes at risk.
    #[arg(long)]
    pub yes: bool,

    /// Options for connecting to a node.
    #[command(flatten)]
    pub connect: ConnectArgs,

    /// Options for waiting until the change is complete.
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// Changes the settings. Prints the guarantees of new quorums before setting them.
pub fn set(args: &SetArgs) -> Result<Output, CliError> {
    set_with(args, |summary, is_less_durable| {
        // With `--json`, the guarantees are part of the output.
        if !args.connect.json {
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
    let cluster = args.connect.client();
    let status = cluster.status()?;
    if [args.n, args.w, args.r] == [None; 3] {
        return set_policies(args, &cluster, &status);
    }
    let current = status.quorum;
    let requested = QuorumSizes {
        n: args.n.unwrap_or(current.n),
        w: args.w.unwrap_or(current.w),
        r: args.r.unwrap_or(current.r),
    };
    let quorum = requested.validate().map_err(|_| {
        CliError::usage(
            format!(
                "invalid quorums {requested}: N must be between 1 and 9, and W and R between 1 and N"
            ),
            format!(
                "omitted values keep their current setting ({current}); pass --n, --w and --r together"
            ),
        )
    })?;
    let consistency = guarantees::consistency(quorum);
    let tolerance = guarantees::fault_tolerance(quorum);
    let summary = format!("{requested}\nConsistency: {consistency}\nFault tolerance: {tolerance}");
    let before = current.validate().ok();
    notify(&summary, guarantees::weakens_durability(before, quorum));
    // Set the policies first, because older versions reject them.
    let planned = Status {
        quorum: requested,
        ..status.clone()
    };
    let policies = set_policies(args, &cluster, &planned)?;
    let [n, w, r] = [requested.n, requested.w, requested.r].map(|number| number.to_string());
    let operation = format!("setting {requested}");
    cluster.execute(&["RING", "QUORUM", &n, &w, &r], &operation)?;
    let report = await_convergence(&cluster, status.version, &operation, args.wait)?;
    let mut text = match report.map(|report| redundancy::shortage_warning(&report.status)) {
        Some(None) => format!("{requested} is now in effect for every range.\n"),
        Some(Some(shortage)) => {
            format!("{requested} is configured, but not in effect.\n{shortage}\n")
        }
        None => format!("{requested} is configured; the ranges switch to it in the background.\n"),
    };
    text.push_str(&policies.text);
    let mut json = policies.json;
    json["quorum"] = json!(requested);
    json["done"] = json!(!args.wait.no_wait);
    json["promise"] = json!(consistency);
    json["price"] = json!(tolerance);
    Ok(Output { text, json })
}

/// Changes the settings other than the quorums.
fn set_policies(
    args: &SetArgs,
    cluster: &ClusterClient,
    status: &Status,
) -> Result<Output, CliError> {
    let mut output = match args.replace_after {
        Some(delay) => replace_after::set(cluster, status, delay)?,
        None => Output {
            text: String::new(),
            json: json!({}),
        },
    };
    if let Some(mode) = args.reads {
        output.text.push_str(set_reads(cluster, status, mode)?);
        output.json["reads"] = json!(mode);
    }
    Ok(output)
}

/// Sets the read mode, and returns a description of its effect.
fn set_reads(
    cluster: &ClusterClient,
    status: &Status,
    mode: ReadMode,
) -> Result<&'static str, CliError> {
    if status.reads.is_none() {
        let address = &cluster.address;
        return Err(CliError::failed(
            format!("cannot set the read mode: the node at {address} runs an older version"),
            "upgrade every member first; nothing was changed",
        ));
    }
    cluster.execute(&["RING", "READS", mode.name()], "setting the read mode")?;
    Ok(match mode {
        ReadMode::Quorum => "A quorum confirms the leader for every strong read.\n",
        ReadMode::Lease => {
            "Leaders serve strong reads from a lease, without a round trip.\nA read can be stale if a leader's clock \
             stops, as in a virtual machine that is paused or migrated.\n"
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::pause::pause;
    use crate::tools::cluster::rate::{RateArgs, rate};
    use crate::tools::cluster::testing::{FakeCluster, assert_contains, assert_starts_with};

    fn set_args(cluster: &FakeCluster) -> SetArgs {
        SetArgs {
            n: None,
            w: None,
            r: None,
            reads: None,
            replace_after: None,
            yes: false,
            connect: cluster.connect_args(),
            wait: WaitArgs::default(),
        }
    }

    /// Runs `set`. Returns the printed guarantees, whether durability is weakened, and the output.
    fn set_and_capture(
        cluster: &FakeCluster,
        [w, r]: [u8; 2],
    ) -> Result<(String, bool, Output), CliError> {
        let mut args = set_args(cluster);
        (args.w, args.r) = (Some(w), Some(r));
        let mut captured = (String::new(), false);
        let before = cluster.commands();
        let output = set_with(&args, |text, is_less_durable| {
            assert_eq!(cluster.commands(), before, "notified after the change");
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
        assert_contains(&summary, "failover needs every node");
        assert_contains(&summary, "losing 1 disk can lose acknowledged writes");
        assert_eq!(cluster.commands(), ["0: RING QUORUM 3 1 3"]);
    }

    #[test]
    fn omitted_settings_keep_their_values() {
        let cluster = FakeCluster::new(3);
        let output = set_quorums(&cluster, 1, 1).unwrap();
        assert_eq!(cluster.commands(), ["0: RING QUORUM 3 1 1"]);
        let tolerance = output.json["price"].as_str().unwrap();
        assert_contains(tolerance, "a failover can lose acknowledged writes");
        let rate_args = RateArgs {
            bytes_per_second: None,
            concurrency: Some(9),
            connect: cluster.connect_args(),
        };
        rate(&rate_args).unwrap();
        assert_eq!(cluster.commands()[1..], ["0: RING MOVING RATE 67108864 9"]);
    }

    #[test]
    fn invalid_quorums_are_not_sent() {
        let cluster = FakeCluster::new(3);
        let error = set_quorums(&cluster, 4, 1).unwrap_err();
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
        let error = set_quorums(&cluster, 2, 2).unwrap_err();
        assert_starts_with(&error.failure.message, "rebalancing is paused");
        assert_contains(&error.failure.remedy, "cluster rebalance");
    }

    #[test]
    fn quorums_that_need_more_members_are_not_reported_as_in_effect() {
        let cluster = FakeCluster::new(2);
        let text = set_quorums(&cluster, 2, 2).unwrap().text;
        assert_contains(&text, "configured, but not in effect");
    }

    fn set_delay(cluster: &FakeCluster, n: Option<u8>, delay: &str) -> Result<Output, CliError> {
        let mut args = set_args(cluster);
        (args.n, args.replace_after) = (n, Some(delay.parse().unwrap()));
        set_with(&args, |_, _| {
            assert!(n.is_some(), "no quorum change was requested")
        })
    }

    #[test]
    fn replace_after_leaves_the_quorums_alone_and_reports_a_missing_spare() {
        let cluster = FakeCluster::new(3);
        let output = set_delay(&cluster, None, "10m").unwrap();
        let warning = "no effect without a spare member: with N=3 it needs 4 active members";
        assert_contains(&output.text, warning);
        let json = json!({"replace_after_s": 600, "has_spare": false});
        assert_eq!(output.json, json);
        let text = set_delay(&cluster, None, "off").unwrap().text;
        assert!(!text.contains("spare"), "{text}");
        let expected = ["0: RING REPLACE-AFTER 600", "0: RING REPLACE-AFTER 0"];
        assert_eq!(cluster.commands(), expected);
    }

    #[test]
    fn the_spare_check_uses_the_new_replication_factor() {
        let cluster = FakeCluster::new(3);
        let Output { text, json } = set_delay(&cluster, Some(2), "1h").unwrap();
        assert_contains(&text, "unreachable for 1h is removed");
        assert_eq!(json["has_spare"], true);
        assert_eq!(json["quorum"]["n"], 2);
        let expected = ["0: RING REPLACE-AFTER 3600", "0: RING QUORUM 2 2 2"];
        assert_eq!(cluster.commands(), expected);
    }

    #[test]
    fn the_read_mode_is_set_alone_and_only_on_a_version_that_has_it() {
        let cluster = FakeCluster::new(3);
        let mut args = set_args(&cluster);
        args.reads = Some(ReadMode::Lease);
        let set = || set_with(&args, |_, _| panic!("no quorum change was requested"));
        let Output { text, json } = set().unwrap();
        assert_contains(&text, "stale if a leader's clock stops");
        assert_eq!(json, json!({"reads": "lease"}));
        cluster.downgrade();
        assert_contains(&set().unwrap_err().failure.message, "older version");
        assert_eq!(cluster.commands(), ["0: RING READS lease"]);
    }

    #[test]
    fn nothing_is_set_if_a_part_is_invalid_or_the_node_is_too_old() {
        let cluster = FakeCluster::new(3);
        assert!(set_delay(&cluster, Some(1), "1h").is_err());
        cluster.downgrade();
        let error = set_delay(&cluster, Some(2), "1h").unwrap_err();
        assert!(error.failure.message.contains("older version"), "{error}");
        assert_eq!(cluster.commands(), [""; 0]);
    }
}
