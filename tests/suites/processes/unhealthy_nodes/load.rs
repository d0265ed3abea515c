//! Background clients that write new keys through every node, and record the acknowledged writes.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::{Client, Reply};

use super::fixture::Nodes;
use super::{TIMEOUT, wait_for};
use crate::support::is_error;

/// The pause between a client's writes, because several clusters share a small machine.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);

pub struct Load(Arc<State>);

struct State {
    is_stopped: AtomicBool,
    /// The keys that each node has acknowledged. A key's value is its name.
    acknowledged: Vec<Mutex<Vec<String>>>,
}

impl Load {
    /// Returns once every node has acknowledged writes.
    pub fn start(nodes: &Nodes) -> Self {
        let addresses = nodes.addresses();
        let this = Self(Arc::new(State {
            is_stopped: AtomicBool::new(false),
            acknowledged: addresses.iter().map(|_| Mutex::default()).collect(),
        }));
        for (node, address) in addresses.into_iter().enumerate() {
            let state = Arc::clone(&this.0);
            thread::spawn(move || state.write(node, address));
        }
        this.await_progress(&nodes.running());
        this
    }

    /// Waits until each of these nodes has acknowledged more writes.
    #[track_caller]
    pub fn await_progress(&self, nodes: &[usize]) {
        let count = |node: usize| self.0.acknowledged[node].lock().unwrap().len();
        let targets = Vec::from_iter(nodes.iter().map(|&node| (node, count(node) + 10)));
        wait_for(&format!("writes at the nodes {nodes:?}"), || {
            targets.iter().all(|&(node, target)| count(node) >= target)
        });
    }

    /// Asserts that a node returns every write that has been acknowledged so far.
    #[track_caller]
    pub fn verify(&self, nodes: &Nodes, node: usize) {
        let lists = self.0.acknowledged.iter();
        let keys = Vec::from_iter(lists.flat_map(|keys| keys.lock().unwrap().clone()));
        for keys in keys.chunks(500) {
            let gets = Vec::from_iter(keys.iter().map(|key| vec!["GET", key]));
            let read = || {
                let mut client = nodes.connect(node).ok()?;
                (client.pipeline(&gets).ok()).filter(|replies| !replies.iter().any(is_error))
            };
            let values = poll_for("reads", TIMEOUT, read).unwrap();
            for (key, value) in keys.iter().zip(values) {
                assert_eq!(value, Reply::bulk(key), "{key} is lost at node {node}");
            }
        }
    }
}

impl State {
    fn write(&self, node: usize, address: SocketAddr) {
        let mut client = None;
        for number in (0_u64..).take_while(|_| !self.is_stopped.load(Relaxed)) {
            sleep(WRITE_INTERVAL);
            client = client.or_else(|| Client::connect(address).ok());
            let key = format!("load-{node}-{number}");
            let set = ["SET", &key, &key];
            match client.as_mut().map(|client| client.call(&set)) {
                Some(Ok(reply)) if reply == Reply::ok() => {
                    self.acknowledged[node].lock().unwrap().push(key);
                }
                Some(Ok(_)) => {}
                Some(Err(_)) | None => client = None,
            }
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Relaxed);
    }
}
