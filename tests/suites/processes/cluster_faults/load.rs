//! Background clients that run and record operations until they are stopped.

use std::io;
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
use crate::cluster_faults::rng::Rng;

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
        let plain = (0..nodes.len()).map(|index| ClusterClient::plain(Arc::clone(&nodes), index));
        let cluster_aware =
            (0..nodes.len()).map(|index| ClusterClient::cluster_aware(Arc::clone(&nodes), index));
        let threads = plain
            .chain(cluster_aware)
            .enumerate()
            .map(|(client_id, client)| {
                let (recorder, stop) = (Arc::clone(&recorder), Arc::clone(&stop));
                thread::spawn(move || run(client_id as u32, client, &recorder, &stop))
            });
        let threads = threads.collect();
        Self {
            recorder,
            stop,
            threads,
        }
    }

    /// Waits until each of `keys` has had `more` further acknowledged writes.
    pub fn await_writes(&self, label: &str, keys: &[Key], more: u64) -> io::Result<()> {
        await_more(label, keys, more, || self.recorder.writes())
    }

    /// Waits until each of `keys` has had `more` further successful reads.
    pub fn await_reads(&self, label: &str, keys: &[Key], more: u64) -> io::Result<()> {
        await_more(label, keys, more, || self.recorder.reads())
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

fn await_more(
    label: &str,
    keys: &[Key],
    more: u64,
    count: impl Fn() -> Vec<u64>,
) -> io::Result<()> {
    let before = count();
    let enough = || {
        let now = count();
        let has_more = |&&key: &&Key| now[key as usize] >= before[key as usize] + more;
        (keys.iter().filter(has_more).count() == keys.len()).then_some(())
    };
    let progress = poll_for(label, PROGRESS_TIMEOUT, enough);
    progress.map_err(|error| {
        let now = count().into_iter().zip(&before);
        let counts: Vec<u64> = now.map(|(now, before)| now - before).collect();
        io::Error::other(format!(
            "{error}: {more} of each of {keys:?}, but {counts:?}"
        ))
    })
}

fn run(client_id: u32, mut client: ClusterClient, recorder: &Recorder, stop: &AtomicBool) {
    let mut rng = Rng::new(u64::from(client_id) + 100);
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
