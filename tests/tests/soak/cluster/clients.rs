//! The clients' threads. Each moves to a random node now and then, and whenever its connection fails.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::{scope, sleep};
use std::time::Duration;
use std::{fmt, io};

use trilith::random::Random;
use trilith_tests::Client;
use trilith_tests::cluster::await_some;

use super::ledger::Ledger;
use super::{TIMEOUT, writes};
use crate::archive::types::replicas::fill;

const LEDGERS: usize = 2;
const REQUESTS_PER_CONNECTION: usize = 50;

/// Shorter than the server's own timeouts, so that clients also abandon requests that are in flight.
const REPLY_TIMEOUT: Duration = Duration::from_secs(4);

/// Leaves the processors time for joins and background work.
const PAUSE: Duration = Duration::from_millis(10);

/// This many commits count as progress.
const MIN_COMMITS: u64 = 10;

pub struct Clients {
    ledgers: Vec<Ledger>,
    random: Random,
}

/// What the clients share with the thread that inflicts the faults.
#[derive(Default)]
pub struct Load {
    addresses: Mutex<Vec<SocketAddr>>,
    commits: AtomicU64,
    is_over: AtomicBool,
}

/// Ends the load when one of its threads ends, also by a panic.
struct StopOnDrop<'a>(&'a Load);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Relaxed);
    }
}

impl Clients {
    pub fn new(client: &mut Client, random: &mut Random) -> io::Result<Self> {
        fill(client)?;
        writes::fill_cache(client, random)?;
        let ledgers = (0..LEDGERS).map(|number| Ledger::create(client, number));
        Ok(Self {
            ledgers: ledgers.collect::<io::Result<_>>()?,
            random: random.fork(),
        })
    }

    pub fn run_during(&mut self, action: impl FnOnce(&Load) -> io::Result<()>) -> io::Result<()> {
        let load = &Load::default();
        scope(|scope| {
            let _stop = StopOnDrop(load);
            for ledger in &mut self.ledgers {
                let random = self.random.fork();
                scope.spawn(move || {
                    load.repeat(random, |client, random| {
                        let commits = ledger.increment(client, random)?;
                        load.commits.fetch_add(commits, Relaxed);
                        Ok(())
                    });
                });
            }
            for request in [writes::mixed, writes::mixed, writes::cache] {
                let random = self.random.fork();
                scope.spawn(move || load.repeat(random, request));
            }
            action(load)
        })
    }
}

impl Load {
    pub fn direct_to(&self, addresses: Vec<SocketAddr>) {
        *self.addresses.lock().unwrap() = addresses;
    }

    pub fn await_progress(&self) -> io::Result<()> {
        let goal = self.commits.load(Relaxed) + MIN_COMMITS;
        await_some("commits", TIMEOUT, || {
            assert!(!self.is_over.load(Relaxed), "a client has failed");
            (self.commits.load(Relaxed) >= goal).then_some(())
        })
    }

    fn connect(&self, random: &mut Random) -> Option<Client> {
        let addresses = self.addresses.lock().unwrap().clone();
        let address = addresses.get(random.index(addresses.len().max(1)))?;
        Client::connect_within(*address, REPLY_TIMEOUT, REPLY_TIMEOUT).ok()
    }

    fn repeat(
        &self,
        mut random: Random,
        mut request: impl FnMut(&mut Client, &mut Random) -> io::Result<()>,
    ) {
        let _stop = StopOnDrop(self);
        let mut connection = None;
        while !self.is_over.load(Relaxed) {
            sleep(PAUSE);
            let is_usable = connection
                .as_mut()
                .is_some_and(|client| request(client, &mut random).is_ok());
            if !is_usable || random.index(REQUESTS_PER_CONNECTION) == 0 {
                connection = self.connect(&mut random);
            }
        }
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commits", self.commits.load(Relaxed))
    }
}
