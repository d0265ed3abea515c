//! Repeatedly kills the real server under load, and checks that no acknowledged write is lost.
//!
//! Half of the kills are external, at random times. The other half are at kill points that an external kill rarely hits:
//! during a flush, a compaction, a WAL write, a rotation and a commit (`TRILITH_KILL_AT`, see
//! `native/src/embedded/files/kill_point.rs`). After each kill the store is reopened and every key is verified.
#![cfg(unix)]

mod workload;

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use trilith_tests::{Reply, Server, ServerOptions};
use workload::{SHORT_TTL, Workload};

use crate::support::Lcg;

const CLIENTS: usize = 4;

/// The kill points, each with the hit counts at which the server kills itself.
const KILL_POINTS: [(&str, [u64; 3]); 6] = [
    ("flush", [1, 2, 4]),
    ("compaction", [1, 4, 9]),
    ("log", [1, 100, 500]),
    ("rotation", [1, 2, 4]),
    ("prepare", [1, 3, 6]),
    ("commit", [1, 3, 6]),
];

const KILL_POINT_TIMEOUT: Duration = Duration::from_secs(60);

struct CrashTest<'a> {
    data: &'a Path,
    workloads: Vec<Workload>,
    rng: Lcg,
    kills: usize,
    last_kill: Instant,
}

/// The trigger for killing the server.
#[derive(Clone, Copy, Debug)]
enum KillTrigger {
    /// An external `kill -9` after this delay.
    After(Duration),
    /// The server kills itself at this kill point and hit count.
    At(&'static str, u64),
}

impl CrashTest<'_> {
    /// Starts the server, verifies its data, and applies load until it is killed. Returns false if it was killed before the
    /// load began.
    fn run_until_killed(&mut self, appendfsync: &'static str, trigger: KillTrigger) -> bool {
        let mut options = options(appendfsync);
        if let KillTrigger::At(point, hits) = trigger {
            options = options.env("TRILITH_KILL_AT", format!("{point}:{hits}"));
        }
        let mut server = match options.start(self.data) {
            Ok(server) => server,
            Err(error) => {
                // The server was killed during recovery.
                let message = error.to_string();
                assert!(hit_kill_point(trigger, &message), "{trigger:?}: {message}");
                self.record_kill();
                return false;
            }
        };
        let verified = self.verify(&server);
        match &verified {
            Ok(()) => self.run_load_until_killed(&mut server, trigger),
            Err(error) => assert!(
                matches!(trigger, KillTrigger::At(..)),
                "{trigger:?}: {error}\n{}",
                server.output()
            ),
        }
        match trigger {
            KillTrigger::After(_) => server.kill().unwrap(),
            KillTrigger::At(..) => {
                let status = server.await_exit(KILL_POINT_TIMEOUT).unwrap();
                let log = server.output();
                assert_eq!(status.signal(), Some(9), "{trigger:?}: {log}");
                assert!(hit_kill_point(trigger, &log), "{trigger:?}: {log}");
            }
        }
        self.record_kill();
        verified.is_ok()
    }

    fn run_load_until_killed(&mut self, server: &mut Server, trigger: KillTrigger) {
        let address = server.address();
        thread::scope(|scope| {
            for workload in &mut self.workloads {
                scope.spawn(move || workload.run(address));
            }
            match trigger {
                // Dropping `server` later sends a second SIGKILL, which is harmless.
                KillTrigger::After(delay) => {
                    thread::sleep(delay);
                    server.kill_now().unwrap();
                }
                KillTrigger::At(..) => {
                    server.await_exit(KILL_POINT_TIMEOUT).unwrap();
                }
            }
        });
    }

    fn record_kill(&mut self) {
        self.last_kill = Instant::now();
        self.kills += 1;
    }

    /// Verifies every key of every client, and that there are no other keys.
    fn verify(&mut self, server: &Server) -> std::io::Result<()> {
        // Wait until the keys with a short TTL have expired.
        let remaining = (SHORT_TTL * 2).saturating_sub(self.last_kill.elapsed());
        thread::sleep(remaining);
        let mut client = server.connect()?;
        for workload in &mut self.workloads {
            workload.verify(&mut client)?;
        }
        let keys: usize = self.workloads.iter().map(Workload::key_count).sum();
        let expected = Reply::Integer(keys as i64);
        let start = Instant::now();
        // DBSIZE includes expired keys until they are removed, so retry.
        loop {
            let size = client.call(&["DBSIZE"])?;
            if size == expected {
                return Ok(());
            }
            assert!(
                start.elapsed() < Duration::from_secs(10),
                "DBSIZE is {size:?} and should be {keys}"
            );
            thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Server options with so little memory that flushes, compactions and rotations run constantly.
fn options(appendfsync: &'static str) -> ServerOptions {
    ServerOptions::default()
        .appendfsync(appendfsync)
        .arguments(["--memory", "4mb"])
}

fn hit_kill_point(trigger: KillTrigger, output: &str) -> bool {
    let output = output.to_lowercase();
    matches!(trigger, KillTrigger::At(point, _) if output.contains(&format!("killed at {point}")))
}

/// Cycles `rounds` times through all kill points, with an external kill after each.
fn kill_repeatedly(rounds: usize) {
    let seed = std::env::var("TRILITH_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("TRILITH_SEED={seed}");
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("store");
    let mut test = CrashTest {
        data: &data,
        workloads: (0..CLIENTS).map(|id| Workload::new(id, seed)).collect(),
        rng: Lcg::new(seed),
        kills: 0,
        last_kill: Instant::now(),
    };
    let mut kill_point_hits = 0;
    let mut policies = ["always", "everysec"].into_iter().cycle();
    for _ in 0..rounds {
        for nth in 0..3 {
            for (point, counts) in KILL_POINTS {
                let appendfsync = policies.next().unwrap();
                let mut count = counts[nth];
                // Recovery may reach the kill point first. That kill is valid, but retry until one happens under load.
                while !test.run_until_killed(appendfsync, KillTrigger::At(point, count)) {
                    count += 2;
                }
                kill_point_hits += 1;
                let delay = Duration::from_millis(20 + test.rng.below(480));
                test.run_until_killed(appendfsync, KillTrigger::After(delay));
            }
            // Shift the cycle, or each kill point would be tested with only one fsync policy.
            policies.next();
        }
    }
    let server = options("everysec").start(&data).unwrap();
    test.verify(&server).unwrap();
    assert!(server.shutdown(Duration::from_secs(30)).unwrap().success());
    let server = options("everysec").start(&data).unwrap();
    test.verify(&server).unwrap();

    let workloads = test.workloads.iter();
    let acknowledged: u64 = workloads.map(|workload| workload.acknowledged).sum();
    let kills = test.kills;
    println!(
        "{kills} kills, {kill_point_hits} at a point under load; {acknowledged} commands acknowledged"
    );
    // Every kill point was hit under load three times per round.
    assert_eq!(kill_point_hits, rounds * KILL_POINTS.len() * 3);
    assert!(kills >= 30, "{kills}");
    assert!(acknowledged > 10_000, "{acknowledged}");
}

#[test]
fn nothing_acknowledged_is_lost_to_kill_9() {
    kill_repeatedly(1);
}

#[test]
#[ignore = "takes minutes"]
fn nothing_acknowledged_is_lost_to_many_kills() {
    kill_repeatedly(20);
}
