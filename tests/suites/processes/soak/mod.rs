//! Soak test of one node at full load, with repeated kills, pauses and full disks: no acknowledged write is lost, and
//! neither memory nor file descriptors leak.
//!
//! It runs for half a minute, or for ten minutes with `TRILITH_LONG=1`, which also lengthens the time between kills to
//! expose slow leaks.
#![cfg(target_os = "linux")]

mod cluster;
mod footprint;
mod workload;

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use footprint::Footprint;
use trilith_tests::namespaces::{NamespaceStatus, enter, run};
use trilith_tests::ports::cluster_port;
use trilith_tests::{Server, ServerOptions, skip};
use workload::{Progress, Workload};

use crate::support::{is_long, wait_until};

const CLIENTS: usize = 3;

/// The time after a start until memory use reaches its steady state.
const WARM_UP: Duration = Duration::from_secs(3);

const PAUSE_DURATION: Duration = Duration::from_millis(500);

/// The time allowed for writes to be rejected on a full disk, or to resume after a fault.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The number of acknowledged writes that shows that the node has recovered.
const RECOVERY_WRITES: u64 = 2_000;

/// Returns the total duration of the test, and the uptime between kills.
fn durations() -> (Duration, Duration) {
    let (total_s, uptime_s) = if is_long() { (600, 60) } else { (25, 8) };
    (Duration::from_secs(total_s), Duration::from_secs(uptime_s))
}

/// Server options that rewrite the WAL, archive and SSTables constantly, so that obsolete files are soon deleted.
fn options(port: u16) -> ServerOptions {
    ServerOptions::default()
        .appendfsync("everysec")
        .port(port)
        .arguments(["--memory", "32mb", "--save", "5"])
        .arguments(["--archive-retain", "0"])
        .arguments(["--auto-aof-rewrite-min-size", "16mb"])
}

struct Soak<'a> {
    options: ServerOptions,
    data: &'a Path,
    server: Server,
    progress: &'a Progress,
    /// The file that fills the disk, if the test has its own file system.
    ballast: Option<PathBuf>,
    started: Instant,
}

/// Stops the clients on drop, including when the test panics.
impl Drop for Soak<'_> {
    fn drop(&mut self) {
        self.progress.is_stopped.store(true, Relaxed);
    }
}

impl Soak<'_> {
    fn log(&self, event: &str) {
        println!(
            "{:6.2} s {event}; {} acknowledged, {}",
            self.started.elapsed().as_secs_f64(),
            self.progress.acknowledged.load(Relaxed),
            Footprint::of(self.server.pid())
        );
    }

    /// Waits until clients have completed `RECOVERY_WRITES` more writes.
    fn await_writes(&self) {
        let acknowledged = || self.progress.acknowledged.load(Relaxed);
        let goal = acknowledged() + RECOVERY_WRITES;
        wait_until("writes", TIMEOUT, || acknowledged() > goal);
    }

    fn pause(&self) {
        self.server.signal("STOP").unwrap();
        sleep(PAUSE_DURATION);
        self.server.signal("CONT").unwrap();
        self.await_writes();
        self.log("was paused");
    }

    fn fill_disk(&self, ballast: &Path) {
        let mut file = File::create(ballast).unwrap();
        let before = self.progress.rejected.load(Relaxed);
        wait_until("a full disk", TIMEOUT, || {
            // Also take any space that the node has freed.
            while file.write_all(&[0; 64 << 10]).is_ok() {}
            self.progress.rejected.load(Relaxed) > before
        });
        std::fs::remove_file(ballast).unwrap();
        drop(file);
        self.await_writes();
        self.log("had a full disk");
    }

    /// Injects pauses and full disks until `uptime` has elapsed, and checks the node's footprint after each cycle.
    fn inject_faults(&self, uptime: Duration) {
        let started = Instant::now();
        sleep(WARM_UP);
        let before = Footprint::of(self.server.pid());
        while started.elapsed() < uptime {
            self.pause();
            if let Some(ballast) = &self.ballast {
                self.fill_disk(ballast);
            }
            Footprint::of(self.server.pid()).assert_no_growth(before);
        }
    }

    fn kill(&mut self) {
        self.server.kill_now().unwrap();
        self.server = self.options.start(self.data).unwrap();
        self.await_writes();
        self.log("was killed");
    }
}

fn soak(data: &Path, ballast: Option<PathBuf>) {
    let (total, uptime) = durations();
    let options = options(cluster_port().unwrap());
    let progress = Progress::default();
    let server = options.start(data).unwrap();
    let address = server.address();
    let mut workloads = Vec::from_iter((0..CLIENTS).map(|id| Workload::new(id, 1)));
    let mut kills = 0;
    scope(|scope| {
        let mut soak = Soak {
            options: options.clone(),
            data,
            server,
            progress: &progress,
            ballast,
            started: Instant::now(),
        };
        for workload in &mut workloads {
            let progress = &progress;
            scope.spawn(move || workload.run(address, progress));
        }
        // Kill the node at least three times, even if a busy machine makes that take longer.
        while soak.started.elapsed() < total || kills < 3 {
            soak.inject_faults(uptime);
            soak.kill();
            kills += 1;
        }
    });
    // Dropping `Soak` killed the last server too, so this start also recovers from a crash.
    let server = options.start(data).unwrap();
    let mut client = server.connect().unwrap();
    for workload in &workloads {
        workload.check_all(&mut client).unwrap();
    }
}

#[test]
fn a_node_under_load_and_faults_loses_no_writes_and_leaks_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("store");
    match enter().unwrap() {
        NamespaceStatus::Done => {}
        NamespaceStatus::Inside => {
            let disk = data.display();
            std::fs::create_dir(&data).unwrap();
            run(&format!("mount -t tmpfs -o size=256m tmpfs {disk}")).unwrap();
            soak(&data, Some(data.join("ballast")));
            run(&format!("umount {disk}")).unwrap();
        }
        NamespaceStatus::Unavailable(reason) => {
            skip(format!("the full disk was left out: {reason}"));
            soak(&data, None);
        }
    }
}
