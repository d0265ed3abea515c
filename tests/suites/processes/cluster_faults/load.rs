//! Background clients that run and record operations until they are stopped.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use trilith_sim::checkers::{Key, Op, OpId};
use trilith_tests::cluster::poll_for;

use crate::cluster_faults::client::ClusterClient;
use crate::cluster_faults::keys::{self, KEYS};
use crate::cluster_faults::recorder::{Recorder, RequestResult};
use crate::support::Lcg;

/// The pause between a client's requests. Long histories per key are slow to check.
const THINK_TIME: Duration = Duration::from_millis(2);

/// The time allowed for a few more writes or reads of every key.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Load {
    pub recorder: Arc<Recorder>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Load {
    /// Starts one plain and one cluster-aware client for each node.
    pub fn start(nodes: &[SocketAddr]) -> Self {
        let nodes: Arc<[SocketAddr]> = nodes.into();
        let recorder = Arc::new(Recorder::new());
        let stop = Arc::new(AtomicBool::new(false));
        let kinds = [ClusterClient::plain, ClusterClient::cluster_aware];
        let mut threads = Vec::new();
        for new_client in kinds {
            for index in 0..nodes.len() {
                let (id, client) = (threads.len() as u32, new_client(Arc::clone(&nodes), index));
                let (recorder, stop) = (Arc::clone(&recorder), Arc::clone(&stop));
                threads.push(thread::spawn(move || run(id, client, &recorder, &stop)));
            }
        }
        Self {
            recorder,
            stop,
            threads,
        }
    }

    /// Waits until each of `keys` has had `more` further acknowledged writes.
    pub fn await_writes(&self, label: &str, keys: &[Key], more: u64) {
        await_more(label, keys, more, || self.recorder.writes());
    }

    /// Waits until each of `keys` has had `more` further successful reads.
    pub fn await_reads(&self, label: &str, keys: &[Key], more: u64) {
        await_more(label, keys, more, || self.recorder.reads());
    }

    /// Stops the clients, and waits for their requests in flight.
    pub fn stop(&mut self) {
        self.stop.store(true, Relaxed);
        for thread in self.threads.drain(..) {
            // A client that panicked has printed its message, and left its operation pending.
            let _result = thread.join();
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop();
    }
}

fn await_more(label: &str, keys: &[Key], more: u64, count: impl Fn() -> Vec<u64>) {
    let before = count();
    let enough = || {
        let now = count();
        let has_more = |&key: &Key| now[key as usize] >= before[key as usize] + more;
        keys.iter().all(has_more).then_some(())
    };
    if let Err(error) = poll_for(label, PROGRESS_TIMEOUT, enough) {
        let now = count().into_iter().zip(&before);
        let counts: Vec<u64> = now.map(|(now, before)| now - before).collect();
        panic!("{error}: {more} of each of {keys:?}, but {counts:?}");
    }
}

fn run(client_id: u32, mut client: ClusterClient, recorder: &Recorder, stop: &AtomicBool) {
    let mut rng = Lcg::warmed_up(u64::from(client_id) + 100);
    while !stop.load(Relaxed) {
        let key = rng.below(u64::from(KEYS)) as Key;
        let op = keys::choose_op(key, rng.below(10), recorder.next_unique());
        execute(client_id, &mut client, recorder, op);
        thread::sleep(THINK_TIME);
    }
}

/// Executes one operation and records it.
pub fn execute(
    client_id: u32,
    client: &mut ClusterClient,
    recorder: &Recorder,
    op: Op,
) -> (OpId, RequestResult) {
    let id = recorder.invoke(client_id, op.clone());
    let result = client.call(keys::slot(keys::key_of(&op)), &keys::command(&op));
    recorder.finish(id, &op, &result);
    (id, result)
}
