//! Renders the status of the cluster and its members, as text and as JSON.

use std::fmt::Write;

use serde_json::{Value, json};
use trilith_cluster::ring::Mode;
use trilith_store::sorted::SortedMap;

use super::clock_skew;
use super::id::digits_needed;
use super::node_status::{Member, RebalanceSettings, StorageFault};
use super::query::ClusterReport;
use super::redundancy::effective_quorum;
use super::replace_after::Delay;
use super::warnings::warnings;
use crate::server::format_size;
use crate::tools::output::count;
use crate::tools::output::table::{Cell, Palette, Severity, Table, plain};

/// Renders `trilith cluster status`: the settings, a headline, the members and any warnings.
pub fn status(report: &ClusterReport, palette: Palette) -> String {
    let status = &report.status;
    let mut text = String::new();
    // Writing to a String cannot fail.
    let _ = writeln!(
        text,
        "{}, cluster map version {}",
        count(status.members.len() as u64, "member"),
        report.version()
    );
    if status.mode == Mode::Standalone {
        text.push_str("standalone mode: every member has all keys and serves every command\n");
    }
    let _ = match effective_quorum(status) {
        quorum if quorum == status.quorum => writeln!(text, "replication: {quorum}"),
        quorum => writeln!(
            text,
            "replication: {} configured; {quorum} in effect",
            status.quorum
        ),
    };
    let _ = writeln!(text, "rebalancing limit: {}", rate_limits(&status.moving));
    if let Some(seconds) = status.replace_after_s.filter(|_| status.members.len() > 1) {
        let _ = writeln!(text, "replace-after: {}", Delay(seconds));
    }
    let (headline, severity) = headline(report);
    let _ = writeln!(text, "{}", palette.text(&headline, severity));
    text.push('\n');
    text.push_str(&member_table(report).render(palette));
    let warnings = warnings(report);
    if !warnings.is_empty() {
        text.push('\n');
    }
    for warning in warnings {
        let _ = writeln!(text, "{}", palette.text(&warning, Severity::Warn));
    }
    text
}

/// Returns a one-line summary of range placement and member health, and its severity.
pub fn headline(report: &ClusterReport) -> (String, Severity) {
    let (ranges, progress) = (report.range_count(), report.progress());
    let leaderless = report.leaderless_count();
    let faulty = report.faulty_count();
    let dead = report.dead_count() as u64;
    let clause = |members: u64, state: &str| match members {
        0 => String::new(),
        1 => format!("; 1 member is {state}"),
        _ => format!("; {members} members are {state}"),
    };
    let caveats = clause(dead, "unreachable")
        + &clause(faulty, "rejecting writes")
        + &clause(report.unready_count(), "not ready");
    if report.has_converged() {
        let (state, severity) = match effective_quorum(&report.status).n {
            1 => ("online, with no redundancy", Severity::Warn),
            _ if !caveats.is_empty() => ("in place", Severity::Warn),
            _ => ("in place", Severity::Good),
        };
        let severity = if faulty > 0 { Severity::Bad } else { severity };
        return (
            format!("all {ranges} ranges are {state}{caveats}"),
            severity,
        );
    }
    let mut text = format!(
        "{} of {ranges} ranges are in place, {} moving",
        progress.in_place, progress.moving
    );
    if report.status.moving.paused {
        text.push_str(", paused");
    }
    if leaderless > 0 {
        let _ = write!(text, "; {leaderless} without a reachable leader");
    }
    text.push_str(&caveats);
    let is_bad = leaderless > 0 || faulty > 0;
    (
        text,
        if is_bad {
            Severity::Bad
        } else {
            Severity::Warn
        },
    )
}

/// Describes the rate limits of rebalancing.
pub fn rate_limits(settings: &RebalanceSettings) -> String {
    let paused = if settings.paused { " (paused)" } else { "" };
    format!(
        "{}/s and {} at a time per node{paused}",
        format_size(settings.bytes_per_second),
        count(settings.concurrency.into(), "range")
    )
}

fn member_table(report: &ClusterReport) -> Table {
    let mut table = Table::new(&[
        "node",
        "address",
        "zone",
        "state",
        "#leaders",
        "#replicas",
        "in place",
        "#sent",
    ]);
    let digits = digits_needed(report.status.members.iter().map(|member| member.id));
    for member in &report.status.members {
        let reply = report
            .replies
            .get(&member.id)
            .and_then(|result| result.as_ref().ok());
        let (in_place, sent) = match reply.map(|status| status.progress) {
            Some(progress) => (
                format!("{} of {}", progress.in_place, progress.with_leader),
                format_size(progress.sent_bytes),
            ),
            None => ("-".to_owned(), "-".to_owned()),
        };
        table.add_row(vec![
            plain(member.id.prefix(digits)),
            plain(&member.address),
            plain(&member.zone),
            state_cell(report, member),
            plain(member.leaders),
            plain(member.replicas),
            plain(in_place),
            plain(sent),
        ]);
    }
    table
}

/// Renders `trilith cluster nodes`: a table of the members with their full IDs.
pub fn nodes(report: &ClusterReport, palette: Palette) -> String {
    let mut table = Table::new(&[
        "node",
        "address",
        "zone",
        "#weight",
        "state",
        "#leaders",
        "#replicas",
        "#map",
        "",
    ]);
    for member in &report.status.members {
        let reply = report.replies.get(&member.id);
        let (version, comment) = match reply {
            Some(Ok(status)) if member.id == report.status.me => {
                (status.version.to_string(), plain("queried"))
            }
            Some(Ok(status)) => (status.version.to_string(), plain("")),
            Some(Err(reason)) => ("-".to_owned(), Cell::new(reason, Severity::Bad)),
            None => ("-".to_owned(), plain("")),
        };
        table.add_row(vec![
            plain(member.id),
            plain(&member.address),
            plain(&member.zone),
            plain(member.weight),
            state_cell(report, member),
            plain(member.leaders),
            plain(member.replicas),
            plain(version),
            comment,
        ]);
    }
    table.render(palette)
}

fn state_cell(report: &ClusterReport, member: &Member) -> Cell {
    let reachability = match (member.silent, report.reply(member.id).is_some()) {
        (true, false) => Some(("unreachable", Severity::Bad)),
        (true, true) => Some(("partitioned", Severity::Bad)),
        (false, false) => Some(("no reply", Severity::Warn)),
        (false, true) => None,
    };
    let problems = match report.storage_fault(member.id) {
        Some(StorageFault { stopped: true, .. }) => [Some(("stopped", Severity::Bad)), None],
        Some(StorageFault { full: true, .. }) => [Some(("disk full", Severity::Bad)), None],
        Some(_) => [Some(("read-only", Severity::Bad)), None],
        None => [
            reachability,
            report
                .abnormal_condition(member.id)
                .map(|condition| (condition, Severity::Bad)),
        ],
    };
    let probation = (report.is_on_probation(member.id) && !report.is_dead(member))
        .then_some(("on probation", Severity::Warn));
    let mut text = member.state.clone();
    let mut severity = member.is_draining().then_some(Severity::Warn);
    for (label, label_severity) in problems.into_iter().chain([probation]).flatten() {
        text = format!("{text}, {}", label.replace('_', " "));
        severity = severity
            .filter(|current| *current == Severity::Bad)
            .or(Some(label_severity));
    }
    Cell::new(text, severity.unwrap_or(Severity::Good))
}

/// Renders `trilith cluster status --json`.
pub fn status_json(report: &ClusterReport) -> Value {
    let status = &report.status;
    let skewed: SortedMap<_, _> = clock_skew::skewed_members(report).into_iter().collect();
    let members: Vec<Value> = status
        .members
        .iter()
        .map(|member| {
            let mut value = json!(member);
            let result = report.replies.get(&member.id);
            let reply = result.and_then(|result| result.as_ref().ok());
            value["answers"] = json!(reply.is_some());
            value["error"] = json!(result.and_then(|result| result.as_ref().err()));
            value["condition"] = json!(report.condition(member.id));
            value["not_ready"] = json!(reply.and_then(|status| status.not_ready.as_ref()));
            value["on_probation"] = json!(report.is_on_probation(member.id));
            value["trouble"] = json!(reply.and_then(|status| status.storage_fault.as_ref()));
            value["corruption"] = json!(reply.and_then(|status| status.corruption.as_ref()));
            value["clock_ahead_ms"] = json!(skewed.get(&member.id).copied().unwrap_or(0));
            value["version"] = json!(reply.map(|status| status.version));
            value["progress"] = json!(reply.map(|status| status.progress));
            value
        })
        .collect();
    json!({
        "asked": status.me,
        "version": report.version(),
        "mode": status.mode,
        "quorum": status.quorum,
        "moving": status.moving,
        "replace_after_s": status.replace_after_s,
        "members": members,
        "ranges": report.range_count(),
        "without_master": report.leaderless_count(),
        "progress": report.progress(),
        "settled": report.has_converged(),
        "complete": report.is_healthy(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{self, NODES};

    #[test]
    fn a_healthy_cluster_is_shown_with_its_members() {
        assert_eq!(
            status(&testing::healthy_report(), Palette::OFF),
            "3 members, cluster map version 7\n\
             replication: N=3, W=2, R=2\n\
             rebalancing limit: 64.00M/s and 4 ranges at a time per node\n\
             replace-after: off\n\
             all 257 ranges are in place\n\
             \n\
             node    address         zone  state   leaders  replicas  in place   sent\n\
             1a0000  127.0.0.1:7001  a     active       86       256  87 of 87  1.00K\n\
             2b0000  127.0.0.1:7002  b     active       85       256  85 of 85  1.00K\n\
             3c0000  127.0.0.1:7003  c     active       85       256  85 of 85  1.00K\n"
        );
    }

    #[test]
    fn fewer_members_than_replicas_are_shown_as_having_no_redundancy() {
        for (members, risk) in [(1, "a single replica"), (2, "a single voter")] {
            let mut report = testing::healthy_report();
            report.status.members.truncate(members);
            report.replies.retain(|id, _| NODES[..members].contains(id));
            let text = status(&report, Palette::OFF);
            for expected in [
                "\nreplication: N=3, W=2, R=2 configured; N=1, W=1, R=1 in effect\n",
                " ranges are online, with no redundancy\n",
                "\nno redundancy: N=3 needs 3 active members",
                risk,
            ] {
                assert!(text.contains(expected), "{expected}: {text}");
            }
            assert!(!text.contains("are in place"), "{text}");
            assert_eq!(headline(&report).1, Severity::Warn);
        }
    }

    #[test]
    fn a_dead_member_is_shown_with_a_remedy() {
        let mut report = testing::healthy_report();
        report.status.members[2].silent = true;
        report
            .replies
            .insert(NODES[2], Err("connection refused".into()));
        let text = status(&report, Palette::OFF);
        assert!(
            text.contains(
                "172 of 257 ranges are in place, 0 moving; 85 without a reachable leader; 1 member is unreachable\n"
            ),
            "{text}"
        );
        assert!(
            text.contains("active, unreachable       85       256  -             -\n"),
            "{text}"
        );
        assert!(
            text.ends_with(
                "\nnode 3c0000 is unreachable. If its data is lost, start an empty node at 127.0.0.1:7003 with \
                 --replace yes. To continue without it, run: trilith cluster remove 3c0000\n"
            ),
            "{text}"
        );
        let json = status_json(&report);
        assert_eq!(json["settled"], false);
        assert_eq!(json["members"][2]["answers"], false);
        assert_eq!(json["members"][2]["error"], "connection refused");
        assert_eq!(json["members"][0]["progress"]["mastered"], 87);
    }

    #[test]
    fn the_headline_warns_of_a_dead_member_after_failover() {
        let mut report = testing::healthy_report();
        report.status.members[2].silent = true;
        report.replies.insert(NODES[2], Err("timed out".into()));
        let progress = &mut testing::reply_mut(&mut report, 0).progress;
        (progress.with_leader, progress.in_place) = (172, 172);
        let (text, severity) = headline(&report);
        assert_eq!(text, "all 257 ranges are in place; 1 member is unreachable");
        assert_eq!(severity, Severity::Warn);
    }

    #[test]
    fn removal_is_not_advised_without_a_reachable_majority() {
        for members in [2, 3] {
            let mut report = testing::healthy_report();
            report.status.members.truncate(members);
            for (member, node) in report.status.members.iter_mut().zip(NODES).skip(1) {
                member.silent = true;
                let reply = Err("another node answers there".into());
                report.replies.insert(node, reply);
            }
            let text = status(&report, Palette::OFF);
            assert!(!text.contains("cluster remove"), "{text}");
            let advice = "restart one of them with --join";
            assert!(text.contains(advice), "{text}");
        }
    }

    #[test]
    fn warnings_are_shown_for_nodes_of_older_versions() {
        let mut report = testing::healthy_report();
        testing::reply_mut(&mut report, 0).clock_offset_ms = Some(60_000);
        testing::reply_mut(&mut report, 1).clock_offset_ms = Some(0);
        testing::reply_mut(&mut report, 2).clock_offset_ms = Some(1);
        testing::reply_mut(&mut report, 2).warning = Some("disk full: free some space".into());
        (0..3).for_each(|index| testing::reply_mut(&mut report, index).condition = None);
        report.status.members.remove(0);
        let text = status(&report, Palette::OFF);
        for line in [
            "1a0000's clock is 60.0 s ahead of the other nodes",
            "3c0000: disk full: free some space\n",
            ", has been removed from the cluster; ",
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
        assert_eq!(status_json(&report)["members"][0]["clock_ahead_ms"], 0);
    }

    #[test]
    fn storage_faults_are_shown_with_a_remedy() {
        let mut report = testing::healthy_report();
        let fault = |stopped, full, message: &str| {
            Some(StorageFault {
                stopped,
                full,
                message: message.into(),
            })
        };
        testing::reply_mut(&mut report, 1).storage_fault = fault(false, true, "full: no space");
        testing::reply_mut(&mut report, 1).condition = Some("read_only".into());
        let text = status(&report, Palette::OFF);
        assert!(
            text.contains("\nall 257 ranges are in place; 1 member is rejecting writes\n"),
            "{text}"
        );
        assert!(text.contains("  active, disk full  "), "{text}");
        assert!(
            text.ends_with(
                "\nnode 2b0000 is rejecting writes because its disk is full (full: no space): free some space, and \
                 writes resume automatically\n"
            ),
            "{text}"
        );
        assert_eq!(status_json(&report)["complete"], false);
        assert_eq!(status_json(&report)["members"][1]["trouble"]["full"], true);
        report.status.members[2].silent = true;
        testing::reply_mut(&mut report, 2).storage_fault = fault(true, false, "failed: an error");
        testing::reply_mut(&mut report, 2).condition = None;
        let text = status(&report, Palette::OFF);
        assert!(
            text.contains("; 2 members are rejecting writes\n"),
            "{text}"
        );
        assert!(
            text.contains(
                "3c0000 has stopped after a storage failure (failed: an error): check its disk, then restart it\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn paused_rebalancing_is_shown_with_its_progress() {
        let mut report = testing::healthy_report();
        report.status.moving.paused = true;
        report.status.members[0].state = "draining".into();
        testing::reply_mut(&mut report, 0).progress.in_place = 80;
        testing::reply_mut(&mut report, 0).progress.moving = 4;
        let text = status(&report, Palette::OFF);
        assert!(
            text.contains("250 of 257 ranges are in place, 4 moving, paused\n"),
            "{text}"
        );
        assert!(
            text.contains("4 ranges at a time per node (paused)\n"),
            "{text}"
        );
        assert!(
            text.contains("N=3 needs 3 active members and the cluster has 2"),
            "{text}"
        );
        assert!(
            text.ends_with("\nrebalancing is paused. To resume: trilith cluster resume\n"),
            "{text}"
        );
    }

    #[test]
    fn a_drained_node_may_be_removed() {
        let mut report = testing::healthy_report();
        report.status.members[1].state = "draining".into();
        let text = status(&report, Palette::OFF);
        assert!(
            text.contains(
                "2b0000 is drained. Stop it, then run: trilith cluster remove 2b0000 --yes\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn a_stale_cluster_map_prevents_convergence() {
        let mut report = testing::healthy_report();
        testing::reply_mut(&mut report, 2).version = 6;
        assert!(!report.has_converged());
    }

    #[test]
    fn members_are_listed_with_their_full_ids() {
        let mut report = testing::healthy_report();
        report.replies.insert(NODES[1], Err("timed out".into()));
        assert_eq!(
            nodes(&report, Palette::OFF),
            "node              address         zone  weight  state             leaders  replicas  map\n\
             1a00000000000001  127.0.0.1:7001  a          1  active                 86       256    7  queried\n\
             2b00000000000002  127.0.0.1:7002  b          1  active, no reply       85       256    -  timed out\n\
             3c00000000000003  127.0.0.1:7003  c          1  active                 85       256    7\n"
        );
    }
}
