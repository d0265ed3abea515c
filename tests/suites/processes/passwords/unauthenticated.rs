//! Unauthenticated clients that send commands in a tight loop.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use trilith_tests::{Client, Reply};

/// Commands that would disclose information or grant rights to an unauthenticated client.
const COMMANDS: [&[&str]; 4] = [
    &["ACL", "WHOAMI"],
    &["CONSISTENCY", "WEAK"],
    &["GET", "k"],
    &["PING"],
];

const FIRST_REPLY_TIMEOUT: Duration = Duration::from_secs(20);

/// The number of connections that each prober keeps open for later retries.
const MAX_OPEN_CONNECTIONS: usize = 16;

/// The number of replies by error code. A reply that is not an error is recorded in full.
type ReplyCounts = BTreeMap<String, u64>;

/// One probing thread per address. The threads run until [`Self::assert_all_rejected`] or a drop.
pub struct Probers {
    stop: Arc<AtomicBool>,
    counts: Arc<Mutex<ReplyCounts>>,
    threads: Vec<JoinHandle<()>>,
}

impl Probers {
    pub fn start(addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        let (stop, counts) = (Arc::default(), Arc::default());
        let threads = addresses.into_iter().map(|address| {
            let (stop, counts) = (Arc::clone(&stop), Arc::clone(&counts));
            spawn(move || probe(address, &stop, &counts))
        });
        Self {
            threads: threads.collect(),
            stop,
            counts,
        }
    }

    /// Stops the probers, asserts that every command was rejected, and returns the number of each rejection.
    #[track_caller]
    pub fn assert_all_rejected(mut self) -> ReplyCounts {
        // On a busy machine the probers may not have been scheduled yet.
        let deadline = Instant::now() + FIRST_REPLY_TIMEOUT;
        while self.counts.lock().unwrap().is_empty() && Instant::now() < deadline {
            sleep(Duration::from_millis(1));
        }
        self.stop.store(true, Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().unwrap();
        }
        let counts = self.counts.lock().unwrap().clone();
        let is_rejection = |code: &String| matches!(code.as_str(), "NOAUTH" | "LOADING");
        assert!(counts.keys().all(is_rejection), "{counts:?}");
        assert!(!counts.is_empty(), "no prober got a reply");
        counts
    }
}

impl Drop for Probers {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}

fn probe(address: SocketAddr, stop: &AtomicBool, counts: &Mutex<ReplyCounts>) {
    let mut open_clients: Vec<Client> = Vec::new();
    for count in 0.. {
        if stop.load(Relaxed) {
            return;
        }
        let timeouts = (Duration::from_millis(200), Duration::from_secs(20));
        let Ok(mut client) = Client::connect_with_timeouts(address, timeouts.0, timeouts.1) else {
            sleep(Duration::from_millis(1));
            continue;
        };
        let command = COMMANDS[count % COMMANDS.len()];
        if try_command(&mut client, command, counts) && count % 64 == 0 {
            open_clients.push(client);
        }
        if count % 64 == 63 {
            open_clients.retain_mut(|client| try_command(client, command, counts));
            open_clients.drain(..open_clients.len().saturating_sub(MAX_OPEN_CONNECTIONS));
        }
    }
}

/// Sends the command and counts its reply. Returns whether there was a reply.
fn try_command(client: &mut Client, command: &[&str], counts: &Mutex<ReplyCounts>) -> bool {
    let Ok(reply) = client.call(command) else {
        return false;
    };
    let code = match &reply {
        Reply::Error(text) => text.split(' ').next().unwrap_or_default().to_owned(),
        other => format!("{command:?}: {other:?}"),
    };
    *counts.lock().unwrap().entry(code).or_default() += 1;
    true
}
