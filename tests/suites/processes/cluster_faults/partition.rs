//! A node that is partitioned from its peers, while clients can reach all nodes.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use trilith_tests::network::Network;
use trilith_tests::{ClusterOptions, ServerOptions};

use crate::cluster_faults::fixture::Fixture;
use crate::cluster_faults::permit::Permit;
use crate::cluster_faults::proxies::Proxies;
use crate::support::{in_namespaces, to_str};

#[test]
fn a_partitioned_leader_serves_no_stale_reads_and_rejoins() {
    let permit = Permit::acquire();
    in_namespaces(|| {
        let directory = tempfile::tempdir().unwrap();
        let secret = directory.path().join("secret");
        fs::write(&secret, "a secret that only these three nodes know\n").unwrap();
        fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();
        let server = ServerOptions::default().arguments(["--secret-file", to_str(&secret)]);
        let network = Network::new(3).unwrap();
        let options = ClusterOptions::default().machines(network.machines());
        let fixture = Fixture::start_in(options.server(server), directory, permit);
        let cut = || network.isolate(1).unwrap();
        partition_and_heal(&fixture, cut, || network.reconnect(1).unwrap());
        fixture.finish();
    });
}

/// A partition that needs no namespaces. Data in flight is delayed instead of dropped.
#[test]
fn a_leader_partitioned_by_proxies_rejoins() {
    let permit = Permit::acquire();
    let proxies = Proxies::new(3).unwrap();
    let options = ClusterOptions::default().machines(proxies.machines());
    let fixture = Fixture::start_in(options, tempfile::tempdir().unwrap(), permit);
    partition_and_heal(&fixture, || proxies.cut(1), || proxies.heal());
    fixture.finish();
}

/// Shows that the checkers detect lost writes: with W = 1 and R = 1, a partitioned leader acknowledges writes that no other
/// replica has.
#[test]
fn with_w_and_r_of_one_the_lost_writes_of_a_partitioned_leader_are_detected() {
    let permit = Permit::acquire();
    let proxies = Proxies::new(3).unwrap();
    let options = ClusterOptions::default().machines(proxies.machines());
    let options = options.quorum(3, 1, 1);
    let fixture = Fixture::start_in(options, tempfile::tempdir().unwrap(), permit);
    partition_and_heal(&fixture, || proxies.cut(1), || proxies.heal());
    let violations = fixture.into_violations();
    let lost = |message: &&String| message.starts_with("an acknowledged write was lost");
    let lost = violations.iter().filter(lost).count();
    println!("{lost} lost");
    assert!(lost > 0, "{violations:?}");
}

fn partition_and_heal(fixture: &Fixture, cut: impl Fn(), heal: impl Fn()) {
    let led_keys = fixture.keys_led_by(1);
    cut();
    fixture.log("cut off");
    fixture.load.await_writes("a new leader", &led_keys, 1);
    fixture.await_progress();
    fixture.await_unreachable(0, 1);
    fixture.await_unreachable(1, 2);
    heal();
    fixture.log("healed");
}
