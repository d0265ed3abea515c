//! The cluster and its members, for people and for programs.

use std::fmt::Write;

use serde_json::{Value, json};
use trilith::ring::Mode;
use trilith::sorted::SortedMap;

use super::clocks;
use super::id::digits_needed;
use super::redundancy::in_effect;
use super::remarks::remarks;
use super::replace_after::Delay;
use super::status::{Member, Moving, Trouble};
use super::survey::Survey;
use super::table::{Cell, Paint, Table, Tone, plain};
use crate::server::format_size;

/// How the cluster is: what it is set to, whether all is well, its members, what is wrong.
pub fn status(survey: &Survey, paint: Paint) -> String {
    let status = &survey.status;
    let mut text = String::new();
    // Writing to a String cannot fail.
    let _ = writeln!(
        text,
        "{}, cluster map version {}",
        count(status.members.len() as u64, "member"),
        survey.version()
    );
    if status.mode == Mode::Standalone {
        text.push_str("standalone mode: every member has all keys and serves every command\n");
    }
    let _ = match in_effect(status) {
        quorum if quorum == status.quorum => writeln!(text, "replication: {quorum}"),
        quorum => writeln!(
            text,
            "replication: {} configured; {quorum} in effect",
            status.quorum
        ),
    };
    let _ = writeln!(text, "rebalancing limit: {}", speed(&status.moving));
    if let Some(seconds) = status.replace_after_s.filter(|_| status.members.len() > 1) {
        let _ = writeln!(text, "replace-after: {}", Delay(seconds));
    }
    let (verdict, tone) = verdict(survey);
    let _ = writeln!(text, "{}", paint.text(&verdict, tone));
    text.push('\n');
    text.push_str(&brief_table(survey).text(paint));
    let remarks = remarks(survey);
    if !remarks.is_empty() {
        text.push('\n');
    }
    for remark in remarks {
        let _ = writeln!(text, "{}", paint.text(&remark, Tone::Warn));
    }
    text
}

/// One sentence on where the ranges are.
pub fn verdict(survey: &Survey) -> (String, Tone) {
    let (ranges, progress) = (survey.ranges(), survey.progress());
    let lost = survey.without_leader();
    let troubled = survey.troubled();
    let dead = survey.dead() as u64;
    let clause = |members: u64, state: &str| match members {
        0 => String::new(),
        1 => format!("; 1 member is {state}"),
        _ => format!("; {members} members are {state}"),
    };
    let but = clause(dead, "unreachable")
        + &clause(troubled, "rejecting writes")
        + &clause(survey.unready(), "not ready");
    if survey.is_settled() {
        let (state, tone) = match in_effect(&survey.status).n {
            1 => ("online, with no redundancy", Tone::Warn),
            _ if !but.is_empty() => ("in place", Tone::Warn),
            _ => ("in place", Tone::Good),
        };
        let tone = if troubled > 0 { Tone::Bad } else { tone };
        return (format!("all {ranges} ranges are {state}{but}"), tone);
    }
    let mut text = format!(
        "{} of {ranges} ranges are in place, {} moving",
        progress.in_place, progress.moving
    );
    if survey.status.moving.paused {
        text.push_str(", paused");
    }
    if lost > 0 {
        let _ = write!(text, "; {lost} without a reachable leader");
    }
    text.push_str(&but);
    let is_bad = lost > 0 || troubled > 0;
    (text, if is_bad { Tone::Bad } else { Tone::Warn })
}

/// How fast replicas are moved.
pub fn speed(moving: &Moving) -> String {
    let paused = if moving.paused { " (paused)" } else { "" };
    format!(
        "{}/s and {} at a time per node{paused}",
        format_size(moving.bytes_per_second),
        count(moving.at_once.into(), "range")
    )
}

fn brief_table(survey: &Survey) -> Table {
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
    let digits = digits_needed(survey.status.members.iter().map(|member| member.id));
    for member in &survey.status.members {
        let progress = survey
            .heard
            .get(&member.id)
            .and_then(|heard| heard.as_ref().ok());
        let (in_place, sent) = match progress.map(|status| status.progress) {
            Some(progress) => (
                format!("{} of {}", progress.in_place, progress.led),
                format_size(progress.sent_bytes),
            ),
            None => ("-".to_owned(), "-".to_owned()),
        };
        table.row(vec![
            plain(member.id.prefix(digits)),
            plain(&member.address),
            plain(&member.zone),
            state(survey, member),
            plain(member.leaders),
            plain(member.copies),
            plain(in_place),
            plain(sent),
        ]);
    }
    table
}

/// The members with all that is known of them.
pub fn nodes(survey: &Survey, paint: Paint) -> String {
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
    for member in &survey.status.members {
        let heard = survey.heard.get(&member.id);
        let (version, remark) = match heard {
            Some(Ok(status)) if member.id == survey.status.me => {
                (status.version.to_string(), plain("queried"))
            }
            Some(Ok(status)) => (status.version.to_string(), plain("")),
            Some(Err(why)) => ("-".to_owned(), Cell::new(why, Tone::Bad)),
            None => ("-".to_owned(), plain("")),
        };
        table.row(vec![
            plain(member.id),
            plain(&member.address),
            plain(&member.zone),
            plain(member.weight),
            state(survey, member),
            plain(member.leaders),
            plain(member.copies),
            plain(version),
            remark,
        ]);
    }
    table.text(paint)
}

fn state(survey: &Survey, member: &Member) -> Cell {
    let reach = match (member.silent, survey.reply(member.id).is_some()) {
        (true, false) => Some(("unreachable", Tone::Bad)),
        (true, true) => Some(("partitioned", Tone::Bad)),
        (false, false) => Some(("no reply", Tone::Warn)),
        (false, true) => None,
    };
    let problems = match survey.trouble(member.id) {
        Some(Trouble { stopped: true, .. }) => [Some(("stopped", Tone::Bad)), None],
        Some(Trouble { full: true, .. }) => [Some(("disk full", Tone::Bad)), None],
        Some(_) => [Some(("read-only", Tone::Bad)), None],
        None => [reach, survey.problem(member.id).map(|it| (it, Tone::Bad))],
    };
    let probation = (survey.is_on_probation(member.id) && !survey.is_dead(member))
        .then_some(("on probation", Tone::Warn));
    let mut text = member.state.clone();
    let mut tone = member.is_draining().then_some(Tone::Warn);
    for (what, severity) in problems.into_iter().chain([probation]).flatten() {
        text = format!("{text}, {}", what.replace('_', " "));
        tone = tone.filter(|tone| *tone == Tone::Bad).or(Some(severity));
    }
    Cell::new(text, tone.unwrap_or(Tone::Good))
}

/// `1 member`, `2 members`.
pub fn count(number: u64, what: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {what}{plural}")
}

/// The same for programs.
pub fn status_json(survey: &Survey) -> Value {
    let status = &survey.status;
    let off: SortedMap<_, _> = clocks::off(survey).into_iter().collect();
    let members: Vec<Value> = status
        .members
        .iter()
        .map(|member| {
            let mut value = json!(member);
            let heard = survey.heard.get(&member.id);
            let told = heard.and_then(|heard| heard.as_ref().ok());
            value["answers"] = json!(told.is_some());
            value["error"] = json!(heard.and_then(|heard| heard.as_ref().err()));
            value["condition"] = json!(survey.condition(member.id));
            value["not_ready"] = json!(told.and_then(|status| status.not_ready.as_ref()));
            value["on_probation"] = json!(survey.is_on_probation(member.id));
            value["trouble"] = json!(told.and_then(|status| status.trouble.as_ref()));
            value["corruption"] = json!(told.and_then(|status| status.corruption.as_ref()));
            value["clock_ahead_ms"] = json!(off.get(&member.id).copied().unwrap_or(0));
            value["version"] = json!(told.map(|status| status.version));
            value["progress"] = json!(told.map(|status| status.progress));
            value
        })
        .collect();
    json!({
        "asked": status.me,
        "version": survey.version(),
        "mode": status.mode,
        "quorum": status.quorum,
        "moving": status.moving,
        "replace_after_s": status.replace_after_s,
        "members": members,
        "ranges": survey.ranges(),
        "without_master": survey.without_leader(),
        "progress": survey.progress(),
        "settled": survey.is_settled(),
        "complete": survey.is_complete(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::testing::{self, NODES};

    #[test]
    fn a_cluster_in_order_is_shown_with_its_members() {
        assert_eq!(
            status(&testing::survey(), Paint::OFF),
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
            let mut survey = testing::survey();
            survey.status.members.truncate(members);
            survey.heard.retain(|id, _| NODES[..members].contains(id));
            let text = status(&survey, Paint::OFF);
            for part in [
                "\nreplication: N=3, W=2, R=2 configured; N=1, W=1, R=1 in effect\n",
                " ranges are online, with no redundancy\n",
                "\nno redundancy: N=3 needs 3 active members",
                risk,
            ] {
                assert!(text.contains(part), "{part}: {text}");
            }
            assert!(!text.contains("are in place"), "{text}");
            assert_eq!(verdict(&survey).1, Tone::Warn);
        }
    }

    #[test]
    fn a_dead_member_is_shown_with_what_to_do() {
        let mut survey = testing::survey();
        survey.status.members[2].silent = true;
        survey
            .heard
            .insert(NODES[2], Err("connection refused".into()));
        let text = status(&survey, Paint::OFF);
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
        let json = status_json(&survey);
        assert_eq!(json["settled"], false);
        assert_eq!(json["members"][2]["answers"], false);
        assert_eq!(json["members"][2]["error"], "connection refused");
        assert_eq!(json["members"][0]["progress"]["mastered"], 87);
    }

    #[test]
    fn the_headline_warns_of_a_dead_member_after_failover() {
        let mut survey = testing::survey();
        survey.status.members[2].silent = true;
        survey.heard.insert(NODES[2], Err("timed out".into()));
        let progress = &mut testing::told(&mut survey, 0).progress;
        (progress.led, progress.in_place) = (172, 172);
        let (text, tone) = verdict(&survey);
        assert_eq!(text, "all 257 ranges are in place; 1 member is unreachable");
        assert_eq!(tone, Tone::Warn);
    }

    #[test]
    fn where_half_of_the_members_are_away_none_is_to_be_removed() {
        for members in [2, 3] {
            let mut survey = testing::survey();
            survey.status.members.truncate(members);
            for (member, node) in survey.status.members.iter_mut().zip(NODES).skip(1) {
                member.silent = true;
                let why = Err("another node answers there".into());
                survey.heard.insert(node, why);
            }
            let text = status(&survey, Paint::OFF);
            assert!(!text.contains("cluster remove"), "{text}");
            let advice = "restart one of them with --join";
            assert!(text.contains(advice), "{text}");
        }
    }

    #[test]
    fn what_is_wrong_with_older_nodes_that_answer_is_told() {
        let mut survey = testing::survey();
        testing::told(&mut survey, 0).ahead_ms = Some(60_000);
        testing::told(&mut survey, 1).ahead_ms = Some(0);
        testing::told(&mut survey, 2).ahead_ms = Some(1);
        testing::told(&mut survey, 2).warning = Some("disk full: free some space".into());
        (0..3).for_each(|at| testing::told(&mut survey, at).condition = None);
        survey.status.members.remove(0);
        let text = status(&survey, Paint::OFF);
        for line in [
            "1a0000's clock is 60.0 s ahead of the other nodes",
            "3c0000: disk full: free some space\n",
            ", has been removed from the cluster; ",
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
        assert_eq!(status_json(&survey)["members"][0]["clock_ahead_ms"], 0);
    }

    #[test]
    fn a_full_disk_and_a_node_that_has_stopped_are_shown_with_what_to_do() {
        let mut survey = testing::survey();
        let trouble = |stopped, full, what: &str| {
            Some(Trouble {
                stopped,
                full,
                what: what.into(),
            })
        };
        testing::told(&mut survey, 1).trouble = trouble(false, true, "full: no space");
        testing::told(&mut survey, 1).condition = Some("read_only".into());
        let text = status(&survey, Paint::OFF);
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
        assert_eq!(status_json(&survey)["complete"], false);
        assert_eq!(status_json(&survey)["members"][1]["trouble"]["full"], true);
        survey.status.members[2].silent = true;
        testing::told(&mut survey, 2).trouble = trouble(true, false, "failed: an error");
        testing::told(&mut survey, 2).condition = None;
        let text = status(&survey, Paint::OFF);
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
    fn what_is_moving_is_shown_and_so_is_that_it_is_paused() {
        let mut survey = testing::survey();
        survey.status.moving.paused = true;
        survey.status.members[0].state = "draining".into();
        testing::told(&mut survey, 0).progress.in_place = 80;
        testing::told(&mut survey, 0).progress.moving = 4;
        let text = status(&survey, Paint::OFF);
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
        let mut survey = testing::survey();
        survey.status.members[1].state = "draining".into();
        let text = status(&survey, Paint::OFF);
        assert!(
            text.contains(
                "2b0000 is drained. Stop it, then run: trilith cluster remove 2b0000 --yes\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn a_node_with_an_older_map_is_not_settled() {
        let mut survey = testing::survey();
        testing::told(&mut survey, 2).version = 6;
        assert!(!survey.is_settled());
    }

    #[test]
    fn members_are_listed_with_their_whole_ids() {
        let mut survey = testing::survey();
        survey.heard.insert(NODES[1], Err("timed out".into()));
        assert_eq!(
            nodes(&survey, Paint::OFF),
            "node              address         zone  weight  state             leaders  replicas  map\n\
             1a00000000000001  127.0.0.1:7001  a          1  active                 86       256    7  queried\n\
             2b00000000000002  127.0.0.1:7002  b          1  active, no reply       85       256    -  timed out\n\
             3c00000000000003  127.0.0.1:7003  c          1  active                 85       256    7\n"
        );
    }
}
