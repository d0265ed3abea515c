//! One node at full load, while it is killed, paused and left without room again and again: nothing that was acknowledged is
//! lost, and neither memory nor descriptors grow.
//!
//! Half a minute, or ten with `TRILITH_LONG=1`; then the node also lives longer from kill to kill, so that what grows slowly is
//! seen.
#![cfg(target_os = "linux")]

mod cluster;
mod footprint;
mod load;

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use footprint::Footprint;
use load::{Load, Told};
use trilith_tests::cluster::await_some;
use trilith_tests::namespaces::{Place, enter, run};
use trilith_tests::ports::cluster_port;
use trilith_tests::{Server, ServerOptions, skip};

const CLIENTS: usize = 3;

/// How long a life has to last before its memory is full of what it usually holds.
const WARM_UP: Duration = Duration::from_secs(3);

/// How long the node is paused.
const PAUSE: Duration = Duration::from_millis(500);

/// How long it may take until writes are refused, and until they are taken again.
const PATIENCE: Duration = Duration::from_secs(60);

/// Writes that show that all is well again.
const WELL: u64 = 2_000;

/// How long all of it takes, and how long the node lives from kill to kill.
fn times() -> (Duration, Duration) {
    let is_long = std::env::var_os("TRILITH_LONG").is_some();
    let (all_s, life_s) = if is_long { (600, 60) } else { (25, 8) };
    (Duration::from_secs(all_s), Duration::from_secs(life_s))
}

/// All the time the log, the archive and the tables are rewritten, so that what they replace is soon let go of.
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
    told: &'a Told,
    /// The file that fills the disk, if the disk is one that may be filled.
    ballast: Option<PathBuf>,
    began: Instant,
}

/// Has the clients end when it is dropped, which it is too when a test has failed.
impl Drop for Soak<'_> {
    fn drop(&mut self) {
        self.told.is_over.store(true, Relaxed);
    }
}

impl Soak<'_> {
    fn note(&self, what: &str) {
        println!(
            "{:6.2} s {what}; {} acknowledged, {}",
            self.began.elapsed().as_secs_f64(),
            self.told.acknowledged.load(Relaxed),
            Footprint::of(self.server.pid())
        );
    }

    /// Waits until clients write as if nothing had been.
    fn await_writes(&self) {
        let before = self.told.acknowledged.load(Relaxed);
        let is_well = || (self.told.acknowledged.load(Relaxed) > before + WELL).then_some(());
        await_some("writes", PATIENCE, is_well).unwrap();
    }

    fn pause(&self) {
        self.server.signal("STOP").unwrap();
        sleep(PAUSE);
        self.server.signal("CONT").unwrap();
        self.await_writes();
        self.note("was paused");
    }

    fn fill_the_disk(&self, ballast: &Path) {
        let mut file = File::create(ballast).unwrap();
        let before = self.told.refused.load(Relaxed);
        let refused = await_some("a full disk", PATIENCE, || {
            // What the node lets go of is taken, too.
            while file.write_all(&[0; 64 << 10]).is_ok() {}
            (self.told.refused.load(Relaxed) > before).then_some(())
        });
        refused.unwrap();
        std::fs::remove_file(ballast).unwrap();
        drop(file);
        self.await_writes();
        self.note("had no room");
    }

    /// Goes through all that can happen until the life has lasted so long.
    fn live(&self, life: Duration) {
        let born = Instant::now();
        sleep(WARM_UP);
        let before = Footprint::of(self.server.pid());
        while born.elapsed() < life {
            self.pause();
            if let Some(ballast) = &self.ballast {
                self.fill_the_disk(ballast);
            }
            Footprint::of(self.server.pid()).is_no_larger_than(before);
        }
    }

    fn kill(&mut self) {
        self.server.kill_now().unwrap();
        self.server = self.options.start(self.data).unwrap();
        self.await_writes();
        self.note("was killed");
    }
}

fn soak(data: &Path, ballast: Option<PathBuf>) {
    let (all, life) = times();
    let options = options(cluster_port().unwrap());
    let told = Told::default();
    let server = options.start(data).unwrap();
    let address = server.address();
    let mut loads: Vec<Load> = (0..CLIENTS).map(|client| Load::new(client, 1)).collect();
    let mut lives = 0;
    scope(|scope| {
        let mut soak = Soak {
            options: options.clone(),
            data,
            server,
            told: &told,
            ballast,
            began: Instant::now(),
        };
        for load in &mut loads {
            let told = &told;
            scope.spawn(move || load.run(address, told));
        }
        // On a busy machine three lives take longer.
        while soak.began.elapsed() < all || lives < 3 {
            soak.live(life);
            soak.kill();
            lives += 1;
        }
    });
    // The last one ended without a word, too.
    let server = options.start(data).unwrap();
    let mut client = server.connect().unwrap();
    for load in &loads {
        load.check_all(&mut client).unwrap();
    }
}

#[test]
fn a_node_at_full_load_loses_nothing_and_does_not_grow_whatever_happens_to_it() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("store");
    match enter().unwrap() {
        Place::Done => {}
        Place::Inside => {
            let disk = data.display();
            std::fs::create_dir(&data).unwrap();
            run(&format!("mount -t tmpfs -o size=256m tmpfs {disk}")).unwrap();
            soak(&data, Some(data.join("ballast")));
            run(&format!("umount {disk}")).unwrap();
        }
        Place::Outside(why) => {
            skip(format!("the full disk was left out: {why}"));
            soak(&data, None);
        }
    }
}
