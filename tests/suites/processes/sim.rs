//! Simulates the four settings of N, W and R under all faults, with the real binary. Three must be linearizable and lose no
//! writes; for the fourth, the simulator must detect the losses.
//!
//! Every run uses new seeds, and a failure prints the command that replays it. `TRILITH_SIM_SEED` sets the first seed, and
//! `TRILITH_LONG=1` runs fifteen times as many.

use serde_json::Value;

use crate::support::{CommandExt, is_long, now_ms, split_args, tool};

/// Simulated seconds of each run.
const SECONDS: &str = "60";

/// `TRILITH_SIM_SEED` if it is set, and otherwise a new seed derived from the time.
fn first_seed() -> u64 {
    let seed = std::env::var("TRILITH_SIM_SEED").ok();
    let seed = seed.and_then(|seed| seed.parse().ok());
    seed.unwrap_or_else(|| now_ms() / 1000 * 1000)
}

/// The number of seeds for each setting of N, W and R.
fn seed_count() -> u64 {
    if is_long() { 300 } else { 20 }
}

/// Runs `trilith sim --json`, and returns one report per seed.
fn simulate(args: &[&str]) -> Vec<Value> {
    let output = tool(&["sim", "--json"]).args(args).run();
    let text = String::from_utf8_lossy(&output.stdout);
    let parse = |line| serde_json::from_str(line).ok();
    let reports: Vec<Value> = text.lines().filter_map(parse).collect();
    assert!(!reports.is_empty(), "trilith sim {args:?}: {output:?}");
    reports
}

/// Simulates a setting on five nodes with all faults, half of the seeds with each fsync policy. Returns each report with
/// its replay command.
fn run_setting([n, w, r]: [&str; 3]) -> Vec<(String, Value)> {
    let half = seed_count() / 2;
    let first = first_seed();
    let mut reports = Vec::new();
    for (from, sync) in [(first, "always"), (first + half, "everysec")] {
        let setting = format!("--n {n} --w {w} --r {r} --sync {sync} --seconds {SECONDS}");
        let args = format!("{setting} --seed {from} --seeds {half}");
        let found = simulate(&split_args(&args));
        assert_eq!(found.len() as u64, half, "{args}");
        for report in found {
            let replay = format!("trilith sim {setting} --seed {}", report["seed"]);
            reports.push((replay, report));
        }
    }
    reports
}

fn count(report: &Value, field: &str) -> u64 {
    let count = report[field].as_u64();
    count.unwrap_or_else(|| panic!("no {field}: {report}"))
}

fn assert_guarantees(setting: [&str; 3]) {
    let (mut acknowledged, mut popped, mut locked) = (0, 0, 0);
    let mut transactions = [("multi", 0), ("watched", 0), ("scripts", 0), ("audits", 0)];
    for (replay, report) in run_setting(setting) {
        let is_clean = report["violations"].as_array().is_some_and(Vec::is_empty);
        assert!(is_clean, "{replay}\n{:#}", report["violations"]);
        assert_eq!(report["linearizable"], Value::Bool(true), "{replay}");
        assert_eq!(count(&report, "lost"), 0, "{replay}");
        assert_eq!(count(&report, "stale"), 0, "{replay}");
        acknowledged += count(&report, "acknowledged");
        popped += count(&report, "popped");
        locked += count(&report, "locked");
        for (kind, total) in &mut transactions {
            *total += count(&report["transactions"], kind);
        }
    }
    // A cluster that serves no requests would pass the checks above vacuously.
    assert!(acknowledged > 1_000 * seed_count(), "{acknowledged}");
    assert!(popped > 100 * seed_count(), "{popped}");
    assert!(locked > 10 * seed_count(), "{locked}");
    for (kind, total) in transactions {
        assert!(total > 10 * seed_count(), "{kind}: {total}");
    }
}

#[test]
fn n3_w2_r2_is_linearizable() {
    assert_guarantees(["3", "2", "2"]);
}

#[test]
fn n3_w3_r1_is_linearizable() {
    assert_guarantees(["3", "3", "1"]);
}

#[test]
fn n3_w1_r3_is_linearizable() {
    assert_guarantees(["3", "1", "3"]);
}

#[test]
fn lost_writes_of_n3_w1_r1_are_detected_and_recorded() {
    let reports = run_setting(["3", "1", "1"]);
    for (replay, report) in &reports {
        // This also checks that each lost write is listed in a lost-writes file, unless a crash destroyed the record of it.
        let is_clean = report["violations"].as_array().is_some_and(Vec::is_empty);
        assert!(is_clean, "{replay}\n{:#}", report["violations"]);
    }
    let total = |field| -> u64 { reports.iter().map(|(_, report)| count(report, field)).sum() };
    assert!(total("lost") > 0 && total("stale") > 0);
    assert!(total("unnamed") < total("lost"));
}

/// A single node bypasses the replication protocol, and runs transactions across ranges.
#[test]
fn a_single_node_is_linearizable_in_either_mode() {
    for (seed, mode) in (first_seed()..).zip(["--mode standalone", "--ranges 256"]) {
        let args = format!("--nodes 1 --n 1 --w 1 --r 1 {mode} --seconds 20 --seed {seed}");
        let report = simulate(&split_args(&args)).remove(0);
        let replay = format!("trilith sim {args}");
        assert_eq!(report["violations"], Value::Array(Vec::new()), "{replay}");
        assert_eq!(report["linearizable"], Value::Bool(true), "{replay}");
        assert!(count(&report["transactions"], "scripts") > 0, "{replay}");
    }
}

/// The cost of W = 1: writes that a partitioned leader acknowledged by itself are lost with its disk.
#[test]
fn w1_writes_lost_with_a_leaders_disk_are_detected() {
    let run = |seed: u64| {
        let args = format!(
            "--n 3 --w 1 --r 3 --faults disk-swap,partition --beyond --seconds 30 --seed {seed}"
        );
        simulate(&split_args(&args))
    };
    let shows_loss =
        |report: Value| count(&report, "lost") > 0 && report["linearizable"] == Value::Bool(false);
    assert!((first_seed()..).take(60).flat_map(run).any(shows_loss));
}

/// The cost of W = N: no write is accepted while a replica is down. All guarantees still hold.
#[test]
fn w3_writes_are_unavailable_while_a_replica_is_down() {
    let with_outage = |w: &str, r: &str| {
        let setting = ["--nodes", "3", "--n", "3", "--w", w, "--r", r];
        let fault = ["--schedule", "crash@2000+16000:7", "--seconds", "20"];
        simulate(&[&setting[..], &fault[..]].concat()).remove(0)
    };
    let (balanced, safest) = (with_outage("2", "2"), with_outage("3", "1"));
    // Reads continue during the outage, so only writes are compared.
    let popped = |report: &Value| count(report, "popped");
    let rejected = |report: &Value| count(&report["transactions"], "rejected");
    assert!(
        2 * popped(&safest) < popped(&balanced) && 10 * rejected(&balanced) < rejected(&safest),
        "{safest:#} {balanced:#}"
    );
    for report in [balanced, safest] {
        assert_eq!(report["linearizable"], Value::Bool(true), "{report:#}");
        assert_eq!(report["violations"], Value::Array(Vec::new()));
    }
}

/// `tests/all` passes the workspace's test build, which has the deliberate bugs that `--mutation` enables. Otherwise cargo
/// builds the server alone, as for a release, and that binary must reject the option.
#[test]
fn a_mutation_is_detected_by_a_test_build_and_rejected_by_any_other() {
    let args = split_args("sim --mutation apply-uncommitted --faults none --seconds 2");
    let output = tool(&args).run();
    assert!(!output.status.success(), "{output:?}");
    let is_rejected = String::from_utf8_lossy(&output.stderr).contains("--features mutations");
    if std::env::var_os("TRILITH_BIN").is_none() {
        assert!(is_rejected && output.stdout.is_empty(), "{output:?}");
    } else if is_rejected {
        trilith_tests::skip("TRILITH_BIN was built without the feature `mutations`");
    } else {
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("VIOLATION"), "{output:?}");
    }
}

#[test]
fn a_seed_gives_the_same_run_in_another_process() {
    let args = ["--seed", "11", "--seeds", "2", "--seconds", "20"];
    let hash = |report: &Value| report["trace_hash"].clone();
    let hashes = || Vec::from_iter(simulate(&args).iter().map(hash));
    let first = hashes();
    assert_eq!(first, hashes());
    assert_ne!(first[0], first[1]);
}

/// The binary replays the script from a link of the browser demo, given on the command line or in a file.
#[test]
fn a_demo_script_is_replayed_and_checked() {
    let script = "trilith-ring 1; nodes=3 quorum=3,1,1 seed=5; 900000 load 50 20 uniform 30 16; \
        1500000 kill 2; 1600000 ask 1 0/0 SET user:001 Alex; 2500000 end";
    let path = std::env::temp_dir().join(format!("trilith-script-{}", std::process::id()));
    std::fs::write(&path, script.replace("; ", "\n")).unwrap();
    let from_argument = simulate(&["--script", script]);
    let from_file = simulate(&["--script", &path.to_string_lossy()]);
    std::fs::remove_file(&path).unwrap();
    assert_eq!(from_argument, from_file);
    let report = &from_argument[0];
    assert!(count(report, "acknowledged") > 10, "{report}");
    assert_eq!(report["promises"], Value::Bool(false));
    let rejected = tool(&["sim", "--script", "trilith-ring 1; 5 fly 2"]).run();
    assert!(!rejected.status.success());
    assert!(String::from_utf8_lossy(&rejected.stderr).contains("fly 2"));
}
