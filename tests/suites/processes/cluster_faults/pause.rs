//! A node that is suspended and later resumed.

use std::thread::sleep;
use std::time::{Duration, Instant};

use trilith_tests::ClusterOptions;

use crate::cluster_faults::fixture::Fixture;

/// Longer than an election takes.
const PAUSE: Duration = Duration::from_secs(3);

#[test]
fn a_paused_leader_is_replaced_and_rejoins() {
    let fixture = Fixture::start(ClusterOptions::default());
    let led_keys = fixture.keys_led_by(1);
    fixture.cluster.pause(1).unwrap();
    let start = Instant::now();
    fixture.log("paused");
    fixture.load.await_writes("a new leader", &led_keys, 1);
    fixture.await_progress();
    sleep(PAUSE.saturating_sub(start.elapsed()));
    fixture.cluster.resume(1).unwrap();
    fixture.log("resumed");
    fixture.finish();
}
