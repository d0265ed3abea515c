//! Clients without a password, which try to get in as fast as they can.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use trilith_tests::{Client, Reply};

/// What would tell a stranger something, or give it rights.
const COMMANDS: [&[&str]; 4] = [
    &["ACL", "WHOAMI"],
    &["CONSISTENCY", "WEAK"],
    &["GET", "k"],
    &["PING"],
];

/// How long they may take for their first try.
const PATIENCE: Duration = Duration::from_secs(20);

/// Connections that each of them keeps, to try again later.
const KEPT: usize = 16;

/// What the replies began with, and how often; a reply that is no refusal stands there as it was.
type Heard = BTreeMap<String, u64>;

/// One for each address, until they are asked what they have heard.
pub struct Strangers {
    stop: Arc<AtomicBool>,
    heard: Arc<Mutex<Heard>>,
    threads: Vec<JoinHandle<()>>,
}

impl Strangers {
    pub fn at(addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        let (stop, heard) = (Arc::default(), Arc::default());
        let threads = addresses.into_iter().map(|address| {
            let (stop, heard) = (Arc::clone(&stop), Arc::clone(&heard));
            spawn(move || probe(address, &stop, &heard))
        });
        Self {
            threads: threads.collect(),
            stop,
            heard,
        }
    }

    /// Passes if none of them was ever let in. How often each refusal was heard.
    #[track_caller]
    pub fn were_kept_out(mut self) -> Heard {
        // On a busy machine they may not have had their turn yet.
        let until = Instant::now() + PATIENCE;
        while self.heard.lock().unwrap().is_empty() && Instant::now() < until {
            sleep(Duration::from_millis(1));
        }
        self.stop.store(true, Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().unwrap();
        }
        let heard = self.heard.lock().unwrap().clone();
        let is_refusal = |said: &&String| matches!(said.as_str(), "NOAUTH" | "LOADING");
        assert!(heard.keys().all(|said| is_refusal(&said)), "{heard:?}");
        assert!(!heard.is_empty(), "nobody was there");
        heard
    }
}

impl Drop for Strangers {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}

fn probe(address: SocketAddr, stop: &AtomicBool, heard: &Mutex<Heard>) {
    let mut kept: Vec<Client> = Vec::new();
    for count in 0.. {
        if stop.load(Relaxed) {
            return;
        }
        let limits = (Duration::from_millis(200), Duration::from_secs(20));
        let Ok(mut client) = Client::connect_within(address, limits.0, limits.1) else {
            sleep(Duration::from_millis(1));
            continue;
        };
        let command = COMMANDS[count % COMMANDS.len()];
        if try_with(&mut client, command, heard) && count % 64 == 0 {
            kept.push(client);
        }
        if count % 64 == 63 {
            kept.retain_mut(|client| try_with(client, command, heard));
            kept.drain(..kept.len().saturating_sub(KEPT));
        }
    }
}

/// Whether there was a reply.
fn try_with(client: &mut Client, command: &[&str], heard: &Mutex<Heard>) -> bool {
    let Ok(reply) = client.call(command) else {
        return false;
    };
    let said = match &reply {
        Reply::Error(text) => text.split(' ').next().unwrap_or_default().to_owned(),
        other => format!("{command:?}: {other:?}"),
    };
    *heard.lock().unwrap().entry(said).or_default() += 1;
    true
}
