//! N, W and R, replace-after, and how replicas are moved.

use serde_json::json;
use trilith::ring::Quorum;

use super::Answer;
use super::args::{At, RateArgs, RebalanceArgs, SetArgs};
use super::problem::Problem;
use super::status::{Moving, Status, Triple};
use super::survey::Cluster;
use super::wait::until_settled;
use super::{price, redundancy, replace_after, show, warning};

/// Changes N, W, R and replace-after; what is not named stays. Says what new quorums cost before they are set.
pub fn set(args: &SetArgs) -> Result<Answer, Problem> {
    set_for(args, |told, loses_more| {
        // Programs find it in the answer.
        if !args.at.json {
            warning::say(told);
        }
        if loses_more && !args.yes {
            warning::allow_cancelling(
                "with these quorums, the failure of one node can lose acknowledged writes",
            );
        }
    })
}

/// As [`set`]. `tell` hears what the choice costs, and whether more may be lost than before, and then it is made.
fn set_for(args: &SetArgs, tell: impl FnOnce(&str, bool)) -> Result<Answer, Problem> {
    let cluster = Cluster::at(&args.at);
    let status = cluster.status()?;
    if let (Some(delay), [None, None, None]) = (args.replace_after, [args.n, args.w, args.r]) {
        return replace_after::set(&cluster, &status, delay);
    }
    let now = status.quorum;
    let wanted = Triple {
        n: args.n.unwrap_or(now.n),
        w: args.w.unwrap_or(now.w),
        r: args.r.unwrap_or(now.r),
    };
    let quorum = Quorum::new(wanted.n, wanted.w, wanted.r).map_err(|_| {
        Problem::usage(
            format!(
                "invalid quorums {wanted}: N must be between 1 and 9, and W and R between 1 and N"
            ),
            format!(
                "omitted values keep their current setting ({now}); pass --n, --w and --r together"
            ),
        )
    })?;
    let (promise, price) = (price::promise(quorum), price::price(quorum));
    let told = format!("{wanted}\nConsistency: {promise}\nFault tolerance: {price}");
    let before = Quorum::new(now.n, now.w, now.r).ok();
    tell(&told, price::loses_more(before, quorum));
    // First, because older versions reject it.
    let planned = Status {
        quorum: wanted,
        ..status.clone()
    };
    let set_delay = |delay| replace_after::set(&cluster, &planned, delay);
    let delay = args.replace_after.map(set_delay).transpose()?;
    let [n, w, r] = [wanted.n, wanted.w, wanted.r].map(|number| number.to_string());
    let doing = format!("setting {wanted}");
    cluster.order(&cluster.at, &["RING", "QUORUM", &n, &w, &r], &doing)?;
    let survey = until_settled(&cluster, status.version, &doing, args.wait)?;
    let mut text = match survey.map(|survey| redundancy::shortage(&survey.status)) {
        Some(None) => format!("{wanted} is now in effect for every range.\n"),
        Some(Some(shortage)) => format!("{wanted} is configured, but not in effect.\n{shortage}\n"),
        None => format!("{wanted} is configured; the ranges switch to it in the background.\n"),
    };
    text.extend(delay.as_ref().map(|answer| answer.text.as_str()));
    let mut json = delay.map_or_else(|| json!({}), |answer| answer.json);
    json["quorum"] = json!(wanted);
    json["done"] = json!(!args.wait.no_wait);
    json["promise"] = json!(promise);
    json["price"] = json!(price);
    Ok(Answer { text, json })
}

/// Changes how fast replicas are moved; what is not named stays.
pub fn rate(args: &RateArgs) -> Result<Answer, Problem> {
    let cluster = Cluster::at(&args.at);
    if args.bytes_per_second == Some(0) {
        return Err(Problem::usage(
            "--bytes-per-second must be greater than 0",
            format!(
                "to stop rebalancing: trilith cluster pause --at {}",
                cluster.at
            ),
        ));
    }
    let now = cluster.status()?.moving;
    let moving = Moving {
        paused: now.paused,
        bytes_per_second: args.bytes_per_second.unwrap_or(now.bytes_per_second),
        at_once: args.at_once.unwrap_or(now.at_once),
    };
    let bytes = moving.bytes_per_second.to_string();
    let at_once = moving.at_once.to_string();
    let words = ["RING", "MOVING", "RATE", &bytes, &at_once];
    cluster.order(&cluster.at, &words, "changing the rebalancing limits")?;
    Ok(Answer {
        text: format!("Rebalancing is limited to {}.", show::speed(&moving)),
        json: json!({"moving": moving}),
    })
}

/// Begins no more moves.
pub fn pause(at: &At) -> Result<Answer, Problem> {
    let cluster = Cluster::at(at);
    cluster.order(
        &cluster.at,
        &["RING", "MOVING", "PAUSE"],
        "pausing rebalancing",
    )?;
    Ok(Answer {
        text: format!(
            "Rebalancing is paused; moves in progress will finish. To resume: trilith cluster resume --at {}",
            cluster.at
        ),
        json: json!({"paused": true}),
    })
}

/// Goes on.
pub fn resume(at: &At) -> Result<Answer, Problem> {
    let cluster = Cluster::at(at);
    cluster.order(
        &cluster.at,
        &["RING", "MOVING", "RESUME"],
        "resuming rebalancing",
    )?;
    Ok(Answer {
        text: format!(
            "Rebalancing resumed. To follow progress: trilith cluster status --watch --at {}",
            cluster.at
        ),
        json: json!({"paused": false}),
    })
}

/// Waits for what the cluster does by itself, after a pause too.
pub fn rebalance(args: &RebalanceArgs) -> Result<Answer, Problem> {
    let cluster = Cluster::at(&args.at);
    let survey = cluster.survey()?;
    let newest = survey.version();
    // A map without changes need not become newer.
    let mut before = newest.saturating_sub(1);
    // A node that has not heard the latest news may not know of a pause.
    if survey.status.moving.paused || survey.status.version < newest {
        cluster.order(
            &cluster.at,
            &["RING", "MOVING", "RESUME"],
            "resuming rebalancing",
        )?;
        before = newest;
    }
    let survey = until_settled(&cluster, before, "rebalancing", args.wait)?;
    let text = match &survey {
        Some(survey) => format!("{}\n", show::verdict(survey).0),
        None => format!(
            "Rebalancing runs in the background. To follow progress: trilith cluster status --watch --at {}\n",
            cluster.at
        ),
    };
    let json = json!({"done": survey.is_some()});
    Ok(Answer { text, json })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operate::args::Wait;
    use crate::operate::testing::FakeCluster;

    /// What was said before it was done, whether more may be lost than before, and the answer.
    fn set_by(cluster: &FakeCluster, [w, r]: [u8; 2]) -> Result<(String, bool, Answer), Problem> {
        let args = SetArgs {
            n: None,
            w: Some(w),
            r: Some(r),
            replace_after: None,
            yes: false,
            at: cluster.at(),
            wait: Wait::default(),
        };
        let mut told = (String::new(), false);
        let before = cluster.orders();
        let answer = set_for(&args, |text, loses_more| {
            assert_eq!(cluster.orders(), before, "it is told before it is done");
            told = (text.to_owned(), loses_more);
        })?;
        Ok((told.0, told.1, answer))
    }

    fn setting(cluster: &FakeCluster, w: u8, r: u8) -> Result<Answer, Problem> {
        set_by(cluster, [w, r]).map(|(.., answer)| answer)
    }

    #[test]
    fn what_a_choice_costs_is_said_before_it_is_made() {
        let cluster = FakeCluster::new(3);
        let (told, loses_more, _) = set_by(&cluster, [1, 3]).unwrap();
        assert!(loses_more);
        for part in [
            "failover needs every node",
            "losing 1 disk can lose acknowledged writes",
        ] {
            assert!(told.contains(part), "{told}");
        }
        assert_eq!(cluster.orders(), ["0: RING QUORUM 3 1 3"]);
    }

    #[test]
    fn what_is_not_named_stays() {
        let cluster = FakeCluster::new(3);
        let answer = setting(&cluster, 1, 1).unwrap();
        assert_eq!(cluster.orders(), ["0: RING QUORUM 3 1 1"]);
        let price = answer.json["price"].as_str().unwrap();
        assert!(
            price.contains("a failover can lose acknowledged writes"),
            "{price}"
        );
        let speed = RateArgs {
            bytes_per_second: None,
            at_once: Some(9),
            at: cluster.at(),
        };
        rate(&speed).unwrap();
        assert_eq!(cluster.orders()[1..], ["0: RING MOVING RATE 67108864 9"]);
    }

    #[test]
    fn quorums_that_cannot_be_are_not_sent() {
        let cluster = FakeCluster::new(3);
        let problem = setting(&cluster, 4, 1).map(drop).unwrap_err();
        assert_eq!(problem.exit_code(), 2);
        assert_eq!(
            problem.failure.what,
            "invalid quorums N=3, W=4, R=1: N must be between 1 and 9, and W and R between 1 and N"
        );
        assert_eq!(cluster.orders(), [""; 0]);
    }

    #[test]
    fn to_wait_for_a_paused_cluster_fails_at_once() {
        let cluster = FakeCluster::new(3);
        pause(&cluster.at()).unwrap();
        cluster.unsettle(1000);
        let problem = setting(&cluster, 2, 2).map(drop).unwrap_err();
        assert!(
            problem.failure.what.starts_with("rebalancing is paused"),
            "{problem}"
        );
        assert!(
            problem.failure.remedy.contains("cluster rebalance"),
            "{problem}"
        );
    }

    #[test]
    fn rebalancing_resumes_and_waits() {
        let cluster = FakeCluster::new(3);
        pause(&cluster.at()).unwrap();
        cluster.unsettle(2);
        let args = RebalanceArgs {
            at: cluster.at(),
            wait: Wait::default(),
        };
        let answer = rebalance(&args).unwrap();
        assert_eq!(answer.text, "all 3 ranges are in place\n");
        assert_eq!(
            cluster.orders(),
            ["0: RING MOVING PAUSE", "0: RING MOVING RESUME"]
        );
    }

    #[test]
    fn a_refusal_is_told_with_what_was_tried() {
        let cluster = FakeCluster::new(3);
        cluster.refuse("ERR not now");
        let problem = pause(&cluster.at()).map(drop).unwrap_err();
        assert_eq!(
            problem.failure.what,
            format!(
                "pausing rebalancing failed: {} replied: ERR not now",
                cluster.address(0)
            )
        );
        cluster.refuse("ERR unknown command 'RING'");
        let problem = pause(&cluster.at()).map(drop).unwrap_err();
        assert!(
            problem
                .failure
                .what
                .contains("is not a Trilith cluster node"),
            "{problem}"
        );
    }

    #[test]
    fn an_unknown_outcome_is_not_reported_as_a_failure() {
        let cluster = FakeCluster::new(3);
        cluster.refuse("UNKNOWN timed out");
        let problem = pause(&cluster.at()).map(drop).unwrap_err();
        let what = problem.failure.what;
        assert!(what.ends_with("is unknown: UNKNOWN timed out"), "{what}");
    }

    #[test]
    fn quorums_that_need_more_members_are_not_reported_as_in_effect() {
        let cluster = FakeCluster::new(2);
        let text = setting(&cluster, 2, 2).unwrap().text;
        assert!(text.contains("configured, but not in effect"), "{text}");
    }

    fn set_delay(cluster: &FakeCluster, n: Option<u8>, delay: &str) -> Result<Answer, Problem> {
        let args = SetArgs {
            n,
            w: None,
            r: None,
            replace_after: Some(delay.parse().unwrap()),
            yes: false,
            at: cluster.at(),
            wait: Wait::default(),
        };
        set_for(&args, |_, _| assert!(n.is_some(), "no quorum was named"))
    }

    #[test]
    fn replace_after_leaves_the_quorums_alone_and_reports_a_missing_spare() {
        let cluster = FakeCluster::new(3);
        let answer = set_delay(&cluster, None, "10m").unwrap();
        let lack = "no effect without a spare member: with N=3 it needs 4 active members";
        assert!(answer.text.contains(lack), "{}", answer.text);
        assert_eq!(
            answer.json,
            json!({"replace_after_s": 600, "has_spare": false})
        );
        let text = set_delay(&cluster, None, "off").unwrap().text;
        assert!(!text.contains("spare"), "{text}");
        let orders = ["0: RING REPLACE-AFTER 600", "0: RING REPLACE-AFTER 0"];
        assert_eq!(cluster.orders(), orders);
    }

    #[test]
    fn the_spare_is_counted_with_the_replication_factor_that_is_set_too() {
        let cluster = FakeCluster::new(3);
        let Answer { text, json } = set_delay(&cluster, Some(2), "1h").unwrap();
        assert!(text.contains("unreachable for 1h is removed"), "{text}");
        assert!(
            json["has_spare"] == true && json["quorum"]["n"] == 2,
            "{json}"
        );
        let orders = ["0: RING REPLACE-AFTER 3600", "0: RING QUORUM 2 2 2"];
        assert_eq!(cluster.orders(), orders);
    }

    #[test]
    fn nothing_is_set_if_a_part_is_invalid_or_the_node_is_too_old() {
        let cluster = FakeCluster::new(3);
        assert!(set_delay(&cluster, Some(1), "1h").is_err());
        cluster.downgrade();
        let problem = set_delay(&cluster, Some(2), "1h").map(drop).unwrap_err();
        assert!(problem.failure.what.contains("older version"), "{problem}");
        assert_eq!(cluster.orders(), [""; 0]);
    }
}
