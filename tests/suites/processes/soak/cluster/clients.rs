//! The client threads. Each reconnects to a random node occasionally, and whenever its connection fails.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::{scope, sleep};
use std::time::Duration;
use std::{fmt, io};

use trilith_store::random::Random;
use trilith_tests::Client;
use trilith_tests::cluster::poll_for;

use super::counter::CounterClient;
use super::{TIMEOUT, writes};
use crate::archive::types::replicas::fill;

const COUNTER_CLIENTS: usize = 2;
const REQUESTS_PER_CONNECTION: usize = 50;

/// Shorter than the server's own timeouts, so that clients also abandon requests that are in flight.
const REPLY_TIMEOUT: Duration = Duration::from_secs(4);

/// Leaves CPU time for joins and background work.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);

/// The number of commits that counts as progress.
const MIN_COMMITS: u64 = 10;

pub struct Clients {
    counters: Vec<CounterClient>,
    rng: Random,
}

/// State shared between the clients and the thread that injects faults.
#[derive(Default)]
pub struct Load {
    addresses: Mutex<Vec<SocketAddr>>,
    commits: AtomicU64,
    is_stopped: AtomicBool,
}

/// Stops the load when one of its threads exits or panics.
struct StopOnDrop<'a>(&'a Load);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Relaxed);
    }
}

impl Clients {
    pub fn new(client: &mut Client, rng: &mut Random) -> io::Result<Self> {
        fill(client)?;
        writes::fill_cache(client, rng)?;
        let ledgers = (0..COUNTER_CLIENTS).map(|number| CounterClient::create(client, number));
        Ok(Self {
            counters: ledgers.collect::<io::Result<_>>()?,
            rng: rng.fork(),
        })
    }

    pub fn run_during(&mut self, action: impl FnOnce(&Load) -> io::Result<()>) -> io::Result<()> {
        let load = &Load::default();
        scope(|scope| {
            let _stop = StopOnDrop(load);
            for ledger in &mut self.counters {
                let rng = self.rng.fork();
                scope.spawn(move || {
                    load.repeat(rng, |client, rng| {
                        let commits = ledger.increment(client, rng)?;
                        load.commits.fetch_add(commits, Relaxed);
                        Ok(())
                    });
                });
            }
            for request in [
                writes::send_mixed,
                writes::send_mixed,
                writes::send_cache_update,
            ] {
                let rng = self.rng.fork();
                scope.spawn(move || load.repeat(rng, request));
            }
            action(load)
        })
    }
}

impl Load {
    pub fn set_addresses(&self, addresses: Vec<SocketAddr>) {
        *self.addresses.lock().unwrap() = addresses;
    }

    pub fn await_progress(&self) -> io::Result<()> {
        let goal = self.commits.load(Relaxed) + MIN_COMMITS;
        poll_for("commits", TIMEOUT, || {
            assert!(!self.is_stopped.load(Relaxed), "a client has failed");
            (self.commits.load(Relaxed) >= goal).then_some(())
        })
    }

    fn connect(&self, rng: &mut Random) -> Option<Client> {
        let addresses = self.addresses.lock().unwrap().clone();
        let address = addresses.get(rng.index(addresses.len().max(1)))?;
        Client::connect_with_timeouts(*address, REPLY_TIMEOUT, REPLY_TIMEOUT).ok()
    }

    fn repeat(
        &self,
        mut rng: Random,
        mut request: impl FnMut(&mut Client, &mut Random) -> io::Result<()>,
    ) {
        let _stop = StopOnDrop(self);
        let mut connection = None;
        while !self.is_stopped.load(Relaxed) {
            sleep(REQUEST_INTERVAL);
            let is_usable = connection
                .as_mut()
                .is_some_and(|client| request(client, &mut rng).is_ok());
            if !is_usable || rng.index(REQUESTS_PER_CONNECTION) == 0 {
                connection = self.connect(&mut rng);
            }
        }
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commits", self.commits.load(Relaxed))
    }
}
