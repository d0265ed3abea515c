//! One soak client: it writes increasing numbers to its own keys as fast as it can, and checks that no read returns less
//! than the last acknowledged number.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

use trilith_store::random::Random;
use trilith_tests::{Client, Reply};

const KEYS: usize = 2_000;
const PIPELINE_DEPTH: usize = 16;

/// Values are padded to put load on memory and disk.
const MAX_PADDING_BYTES: usize = 500;

const RECONNECT_DELAY: Duration = Duration::from_millis(5);

/// The counters and stop flag that all clients share.
#[derive(Default)]
pub struct Progress {
    pub acknowledged: AtomicU64,
    /// The number of writes that failed because the disk was full.
    pub rejected: AtomicU64,
    pub is_stopped: AtomicBool,
}

pub struct Workload {
    id: usize,
    rng: Random,
    keys: Vec<KeyState>,
}

#[derive(Clone, Copy, Default)]
struct KeyState {
    /// The highest number that was acknowledged.
    acknowledged: u64,
    /// The highest number that was sent.
    sent: u64,
}

#[derive(Clone, Copy)]
enum Request {
    Set(usize, u64),
    Get(usize),
}

impl Workload {
    pub fn new(id: usize, seed: u64) -> Self {
        Self {
            id,
            rng: Random::new(seed + id as u64),
            keys: vec![KeyState::default(); KEYS],
        }
    }

    /// Runs until it is stopped, reconnecting whenever the connection fails.
    pub fn run(&mut self, server: SocketAddr, progress: &Progress) {
        while !progress.is_stopped.load(Relaxed) {
            let run = |client| self.run_connection(client, progress);
            if Client::connect(server).and_then(run).is_err() {
                sleep(RECONNECT_DELAY);
            }
        }
    }

    /// Writes and reads until it is stopped or the connection breaks.
    fn run_connection(&mut self, mut client: Client, progress: &Progress) -> io::Result<()> {
        while !progress.is_stopped.load(Relaxed) {
            let requests: Vec<Request> = (0..PIPELINE_DEPTH).map(|_| self.next_request()).collect();
            let commands = Vec::from_iter(requests.iter().map(|request| self.args(*request)));
            let replies = client.pipeline(&commands)?;
            let writes = (requests.iter().zip(replies))
                .filter(|(request, reply)| self.on_reply(**request, reply, progress))
                .count();
            progress.acknowledged.fetch_add(writes as u64, Relaxed);
        }
        Ok(())
    }

    fn next_request(&mut self) -> Request {
        let key = self.rng.index(KEYS);
        if self.rng.below(4) == 0 {
            return Request::Get(key);
        }
        self.keys[key].sent += 1;
        Request::Set(key, self.keys[key].sent)
    }

    fn key_name(&self, key: usize) -> String {
        format!("{}:{key}", self.id)
    }

    fn args(&mut self, request: Request) -> Vec<String> {
        match request {
            Request::Get(key) => vec!["GET".into(), self.key_name(key)],
            Request::Set(key, number) => {
                let padding = "x".repeat(self.rng.index(MAX_PADDING_BYTES));
                let value = format!("{number}:{padding}");
                vec!["SET".into(), self.key_name(key), value]
            }
        }
    }

    /// Checks and records a reply. Returns whether it acknowledges a write.
    fn on_reply(&mut self, request: Request, reply: &Reply, progress: &Progress) -> bool {
        match (request, reply) {
            (Request::Get(key), reply) => {
                self.check(key, reply);
                false
            }
            (Request::Set(key, number), Reply::Simple(_)) => {
                self.keys[key].acknowledged = number;
                true
            }
            (Request::Set(..), Reply::Error(text)) => {
                // The write is not counted as acknowledged, whether or not it took effect. The next write has a higher
                // number.
                let is_full = text.starts_with("READONLY") || text.starts_with("UNKNOWN");
                assert!(is_full, "{text}");
                progress.rejected.fetch_add(1, Relaxed);
                false
            }
            (Request::Set(..), other) => panic!("unexpected reply to SET: {other:?}"),
        }
    }

    fn check(&self, key: usize, reply: &Reply) {
        let number = match reply {
            Reply::Nil => Some(0),
            Reply::Bulk(value) => {
                let text = String::from_utf8_lossy(value);
                text.split(':')
                    .next()
                    .and_then(|number| number.parse().ok())
            }
            _ => None,
        };
        let KeyState { acknowledged, sent } = self.keys[key];
        assert!(
            number.is_some_and(|number| (acknowledged..=sent).contains(&number)),
            "{} is {reply:?}; {acknowledged} was acknowledged, {sent} the last that was sent",
            self.key_name(key)
        );
    }

    /// Reads and checks every key.
    pub fn check_all(&self, client: &mut Client) -> io::Result<()> {
        for key in 0..KEYS {
            self.check(key, &client.call(&["GET", &self.key_name(key)])?);
        }
        Ok(())
    }
}
