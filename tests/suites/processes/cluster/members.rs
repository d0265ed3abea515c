//! The `trilith cluster` commands while members leave, move or are replaced.

use serde_json::json;
use trilith_tests::ServerOptions;

use super::*;
use crate::support::{CommandExt, to_str, tool};

const MODES: [&str; 2] = ["cluster", "standalone"];

fn options(mode: &str) -> ServerOptions {
    let args = ["--memory", "64mb", "--mode", mode];
    ServerOptions::default().appendfsync("no").arguments(args)
}

fn start(mode: &str, nodes: usize) -> TempCluster {
    let options = ClusterOptions::default().server(options(mode));
    let cluster = TempCluster::start(options.nodes(nodes).concurrent_moves(256));
    run(&cluster, 0, &["status", "--watch"]);
    cluster
}

fn report(cluster: &Cluster, args: &[&str]) -> Value {
    serde_json::from_str(&run(cluster, 0, &[args, &["--json"]].concat())).unwrap()
}

/// Waits until the output of `trilith cluster status` contains all of `parts`, and returns it.
fn await_status(cluster: &Cluster, parts: &[&str]) -> String {
    let mut status = String::new();
    let found = poll_for("the status", TIMEOUT, || {
        status = run(cluster, 0, &["status"]);
        parts.iter().all(|part| status.contains(part)).then_some(())
    });
    assert!(found.is_ok(), "{parts:?}: {status}");
    status
}

#[test]
fn removing_a_dead_node_of_three_has_the_previewed_effect() {
    for mode in MODES {
        let mut cluster = start(mode, 3);
        cluster.kill(2).unwrap();
        let (dead, address) = (cluster.id(2), cluster.address(2));
        let advice = format!("start an empty node at {address} with --replace yes");
        await_status(&cluster, &[&advice]);
        let preview = output_text(&cluster.run_cli(0, &["remove", dead]).unwrap());
        preview.assert_contains(&["nothing was changed", "one voter and no failover", &advice]);
        let removal = report(&cluster, &["remove", dead, "--yes"]);
        for range in report(&cluster, &["ranges"]).as_array().unwrap() {
            assert_eq!(range["quorum"], removal["redundancy"]["quorum"], "{range}");
            assert_eq!(range["voters"].as_array().unwrap().len(), 1, "{range}");
        }
    }
}

/// The procedure of docs/deployment.md: drain, stop, and only then remove. Half of the members are down in between.
#[test]
fn scaling_down_by_half_leaves_the_remaining_nodes_ready() {
    for mode in MODES {
        let mut cluster = start(mode, 6);
        fill(&cluster, 0);
        for node in 3..6 {
            let output = cluster.run_cli(0, &["drain", cluster.id(node)]).unwrap();
            let expected = format!("will have {} active members, enough for N=3", 8 - node);
            assert!(output.status.success(), "{output:?}");
            output_text(&output).assert_contains(&[&expected]);
            assert!(cluster.readiness(node).unwrap().starts_with("drained"));
        }
        run(&cluster, 0, &["status", "--watch"]);
        (3..6).for_each(|node| cluster.stop(node).unwrap());
        let parts = [
            "are in place; 3 members are unreachable\n",
            "is drained and stopped",
        ];
        let summary = await_status(&cluster, &parts);
        summary.assert_lacks(&["recover"]);
        for node in 0..3 {
            wait_until("readiness without the drained members", TIMEOUT, || {
                let status = cluster.status(node).unwrap();
                let is_silent = |other| member_row(&status, cluster.id(other))["silent"] == true;
                (3..6).all(is_silent) && cluster.readiness(node).unwrap() == "ready"
            });
        }
        fill(&cluster, 1);
        for node in 3..6 {
            run(&cluster, 0, &["remove", cluster.id(node), "--yes"]);
        }
        await_status(&cluster, &["3 members, "]);
        run(&cluster, 0, &["status", "--watch"]);
        assert_all_keys(&cluster, 2);
    }
}

#[test]
fn replace_after_is_set_for_the_cluster_and_needs_a_spare() {
    let mut cluster = start("standalone", 3);
    let set = ["set", "--replace-after", "500ms"];
    let rejected = cluster.run_cli(0, &set).unwrap();
    assert_eq!(rejected.status.code(), Some(2));
    output_text(&rejected).assert_contains(&["whole number of seconds"]);

    let warning = "no effect without a spare member";
    let output = run(&cluster, 1, &["set", "--replace-after", "10 minutes"]);
    output.assert_contains(&[warning]);
    await_status(&cluster, &["\nreplace-after: 10m\n", warning]);
    cluster.add().unwrap();
    assert!(!await_status(&cluster, &["4 members, "]).contains(warning));
    run(&cluster, 0, &["status", "--watch"]);

    cluster.kill(1).unwrap();
    await_status(&cluster, &["It is removed after 10m of silence"]);
    let set = report(&cluster, &["set", "--replace-after", "2s"]);
    assert_eq!(set, json!({"replace_after_s": 2, "has_spare": true}));
    await_status(&cluster, &["3 members, ", warning]);
    run(&cluster, 0, &["set", "--replace-after", "off"]);
    assert_eq!(report(&cluster, &["status"])["replace_after_s"], 0);
}

#[test]
fn the_status_shows_node_health_and_the_readyz_reason() {
    let mut cluster = start("standalone", 3);
    let own_row = |cluster: &Cluster| member_row(&report(cluster, &["status"]), cluster.id(0));
    assert_eq!(own_row(&cluster)["condition"], "ready");
    (1..3).for_each(|node| cluster.kill(node).unwrap());
    let reason = "no majority: 1 of 3 voters are reachable";
    await_status(&cluster, &["active, no majority", reason]);
    assert_eq!(cluster.readiness(0).unwrap(), reason);
    assert_eq!(own_row(&cluster)["not_ready"], reason);
}

#[test]
fn a_member_moves_to_another_directory_and_address_as_a_checkpoint() {
    let mut cluster = start("standalone", 3);
    fill(&cluster, 0);
    cluster.stop(2).unwrap();
    let (data, copy) = (cluster.data_dir(2), cluster.path().join("copy"));
    tool(&["checkpoint", "--data", to_str(&data), "--to", to_str(&copy)]).succeeds();

    let moved = options("standalone").start(&copy).unwrap();
    assert_ne!(moved.address(), cluster.address(2));
    let is_ready = || (moved.readiness().ok()? == "ready").then_some(());
    let ready = poll_for("readiness", TIMEOUT, is_ready);
    let log = moved.output();
    assert!(ready.is_ok() && !log.contains("older copy"), "{log}");
    await_status(&cluster, &["3 members, ", &moved.address().to_string()]);
}
