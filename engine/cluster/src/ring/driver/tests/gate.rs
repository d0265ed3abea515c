//! On a single node, scripts and cross-slot writes exclude plain writes while they run. Neither side may starve the other.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use super::*;

/// Clients that send one request after the other without a pause.
const FLOODERS: u64 = 8;
const REQUESTS: usize = 20;
/// How many requests of each of them may complete while the observed client waits for one.
const MAX_OVERTAKES: u64 = 8;

impl Cluster {
    /// Gives each write to a machine's disk a duration, so that requests overlap.
    pub(super) fn pace_disk(&self, place: usize) {
        let (machine, count) = (&self.machines[place], AtomicU64::new(0));
        let process = machine.process.clone();
        machine.storage.set_pace(move |_| {
            let time = Duration::from_micros(200 + count.fetch_add(1, Relaxed) % 7 * 50);
            let process = process.clone();
            async move { process.sleep(time).await }
        });
    }

    /// A command, a transaction, or after `EVAL` a script.
    pub(super) fn parse(&self, place: usize, text: &str) -> Command {
        let script = text.strip_prefix("EVAL ");
        script.map_or_else(|| request(text), |script| self.script(place, script))
    }
}

/// Asserts that a client which sends `observed` keeps pace with many that send `flood`, and that these continue.
fn assert_fair(mode: Mode, flood: &str, observed: &str) {
    let cluster = Cluster::founded_in(mode, BALANCED, 2);
    cluster.pass(500);
    cluster.pace_disk(0);
    let (completed, stops) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
    for number in 0..FLOODERS {
        let (node, runtime) = (cluster.node(0).clone(), cluster.runtime.clone());
        let (request, completed, stops) =
            (cluster.parse(0, flood), completed.clone(), stops.clone());
        cluster.runtime.spawn(Work::Ring, async move {
            // Staggered, so that some request is always in progress.
            runtime.sleep(Duration::from_micros(70 * number)).await;
            // The limit ends the test if the observed client starves.
            while !stops.load(Relaxed) && completed.load(Relaxed) < 5_000 {
                let replies = node.execute(vec![request.clone()], Consistency::default());
                assert!(!replies.await[0].is_error());
                completed.fetch_add(1, Relaxed);
            }
        });
    }
    cluster.pass(3);
    let first = completed.load(Relaxed);
    for _ in 0..REQUESTS {
        let before = completed.load(Relaxed);
        assert!(!cluster.execute(0, cluster.parse(0, observed)).is_error());
        let overtakes = completed.load(Relaxed) - before;
        assert!(
            overtakes <= MAX_OVERTAKES * FLOODERS,
            "{mode}: {overtakes} times {flood} during one {observed}"
        );
    }
    let meanwhile = completed.load(Relaxed) - first;
    assert!(
        meanwhile >= REQUESTS as u64,
        "{mode}: only {meanwhile} times {flood} during {REQUESTS} times {observed}"
    );
    stops.store(true, Relaxed);
    cluster.pass(100);
    let total = completed.load(Relaxed) + REQUESTS as u64;
    assert_eq!(cluster.ask(0, "GET n"), bulk(&total.to_string()));
}

/// All of them increment `n` once.
const EXCLUSIVE: [&str; 4] = [
    "EVAL INCR n",
    "EVAL INCR n; SLOW",
    "INCR n; INCR other",
    "INCR n; KEYS n*",
];

#[test]
fn plain_writes_do_not_starve_scripts_and_cross_slot_transactions() {
    for (mode, text) in Mode::ALL
        .into_iter()
        .flat_map(|mode| EXCLUSIVE.map(|text| (mode, text)))
    {
        assert_fair(mode, "INCR n", text);
    }
}

#[test]
fn scripts_and_cross_slot_transactions_do_not_starve_plain_writes() {
    for (mode, text) in Mode::ALL
        .into_iter()
        .flat_map(|mode| EXCLUSIVE.map(|text| (mode, text)))
    {
        assert_fair(mode, text, "INCR n");
    }
}
