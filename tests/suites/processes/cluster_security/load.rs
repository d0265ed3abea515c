//! Background load during hostile connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

use trilith_tests::{Client, Reply};

use crate::support::wait_until;

/// The number of keys that the client overwrites in turn.
const KEYS: u64 = 50;

/// A client that writes and reads through one node until it is dropped.
pub struct Load {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    completed: AtomicU64,
    stop: AtomicBool,
}

impl Load {
    pub fn start(address: SocketAddr) -> Self {
        let shared = Arc::new(Shared::default());
        let thread_shared = Arc::clone(&shared);
        let thread = std::thread::spawn(move || run(address, &thread_shared));
        Self {
            shared,
            thread: Some(thread),
        }
    }

    /// Asserts that the client is still making progress.
    pub fn await_progress(&self) {
        let before = self.shared.completed.load(Relaxed);
        wait_until("the load's progress", Duration::from_secs(30), || {
            self.shared.completed.load(Relaxed) >= before + 20
        });
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop.store(true, Relaxed);
        let result = self.thread.take().map(JoinHandle::join);
        let has_failed = matches!(result, Some(Err(_)));
        assert!(std::thread::panicking() || !has_failed, "the load failed");
    }
}

fn run(address: SocketAddr, shared: &Shared) {
    let mut client = Client::connect(address).unwrap();
    for number in 0.. {
        if shared.stop.load(Relaxed) {
            return;
        }
        let (key, value) = (format!("load:{}", number % KEYS), number.to_string());
        assert_eq!(client.call(&["SET", &key, &value]).unwrap(), Reply::ok());
        let read = client.call(&["GET", &key]).unwrap();
        assert_eq!(read, Reply::bulk(&value));
        shared.completed.fetch_add(1, Relaxed);
        // Keep the load light, so that it does not affect the measurements.
        std::thread::sleep(Duration::from_millis(2));
    }
}
