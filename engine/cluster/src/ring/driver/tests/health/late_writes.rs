//! A write is appended within a bounded time of its arrival, or never (rule 17).

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::*;
use crate::ring::driver::Client;

#[derive(Default)]
struct Connection {
    is_closed: AtomicBool,
}

impl Client for Connection {
    fn has_hung_up(&self) -> bool {
        self.is_closed.load(SeqCst)
    }
}

impl Cluster {
    /// Connects to a node and sends a command, which a paused node reads on resuming.
    fn connect(&self, index: usize, command: Command) -> (Arc<Connection>, Replies) {
        let (connection, replies) = (Arc::<Connection>::default(), Replies::default());
        let node = self.node(index).clone();
        let mut batch = node.new_batch();
        batch.push(command);
        let (client, shared) = (Arc::clone(&connection), Arc::clone(&replies));
        self.machines[index].process.spawn(Work::Ring, async move {
            let future = node.execute_prefix(&mut batch, Consistency::default(), &*client);
            let batch_replies = future.await;
            *shared.lock() = batch_replies;
        });
        (connection, replies)
    }

    /// Three commands that set `n` to `paid`, each with a different route through the driver.
    fn late_writes(&self, index: usize) -> [Command; 3] {
        [
            command("SET n paid"),
            request("SET n paid; PERSIST n"),
            self.script(index, "SET n paid"),
        ]
    }

    fn write_newer_value(&self, index: usize) {
        self.wait_until("a later write is acknowledged", |cluster| {
            cluster.query(index, "SET n shipped") == Reply::OK
        });
    }

    fn converged_value(&self, index: usize) -> Reply {
        self.sleep_ms(6_000);
        self.await_all_ready();
        self.query(index, "GET n")
    }
}

/// Sends a write to a paused node, disconnects, and writes through another node. Returns the values after the node resumes.
fn values_after_pauses(mode: Mode, mutation: Option<Mutation>) -> Vec<Reply> {
    let cluster = Cluster::start_ready(mode, 3, mutation);
    let mut values = Vec::new();
    for (role, variant) in [(1, 0), (1, 1), (1, 2), (0, 0), (0, 2)] {
        let (paused, other) = (
            cluster.key_leader_and_followers()[role],
            cluster.key_leader_and_followers()[2],
        );
        let write = cluster.late_writes(paused)[variant].clone();
        cluster.machines[paused].process.pause();
        let (connection, _) = cluster.connect(paused, write);
        cluster.sleep_ms(2_000);
        connection.is_closed.store(true, SeqCst);
        cluster.write_newer_value(other);
        cluster.machines[paused].process.resume();
        values.push(cluster.converged_value(other));
    }
    values
}

#[test]
fn a_resumed_node_drops_the_writes_of_disconnected_clients() {
    for mode in MODES {
        assert_eq!(values_after_pauses(mode, None), vec![bulk("shipped"); 5]);
    }
    let values = values_after_pauses(Mode::Standalone, Some(Mutation::IgnoreHangUp));
    assert!(values.contains(&bulk("paid")), "{values:?}");
}

#[test]
fn a_node_paused_before_its_first_tick_drops_the_writes_of_disconnected_clients() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [leader, follower, _] = cluster.key_leader_and_followers();
    cluster.restart(follower);
    cluster.machines[follower].process.pause();
    let (connection, _) = cluster.connect(follower, command("SET n paid"));
    cluster.sleep_ms(2_000);
    connection.is_closed.store(true, SeqCst);
    cluster.write_newer_value(leader);
    cluster.machines[follower].process.resume();
    assert_eq!(cluster.converged_value(leader), bulk("shipped"));
}

#[test]
fn a_resumed_node_serves_clients_that_are_still_connected() {
    let cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    for role in [1, 0] {
        let paused = cluster.key_leader_and_followers()[role];
        let writes = cluster.late_writes(paused);
        cluster.machines[paused].process.pause();
        let clients = writes.map(|write| cluster.connect(paused, write));
        cluster.sleep_ms(20_000);
        cluster.machines[paused].process.resume();
        cluster.sleep_ms(6_000);
        for (_, replies) in clients {
            let replies = replies.lock();
            let is_served = replies.len() == 1 && !matches!(replies[0], Reply::Error(_));
            assert!(is_served, "{replies:?}");
        }
    }
}

#[test]
fn a_healthy_node_serves_a_half_closed_connection() {
    let cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    for index in 0..3 {
        let (connection, replies) = cluster.connect(index, command("SET n v"));
        connection.is_closed.store(true, SeqCst);
        cluster.sleep_ms(500);
        assert_eq!(*replies.lock(), [Reply::OK]);
    }
}

#[test]
fn a_write_waiting_for_a_leader_is_dropped_if_its_client_disconnects() {
    let cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [leader, follower, _] = cluster.key_leader_and_followers();
    cluster.isolate(follower);
    cluster.await_condition(follower, Condition::NoMajority);
    let clients = (cluster.late_writes(follower)).map(|write| cluster.connect(follower, write));
    cluster.sleep_ms(1_000);
    for (connection, _) in clients {
        connection.is_closed.store(true, SeqCst);
    }
    cluster.write_newer_value(leader);
    cluster.heal_network();
    assert_eq!(cluster.converged_value(leader), bulk("shipped"));
}

/// Delays a follower's packets to the leader until its client has received an error and written again. Returns the value.
fn value_after_delay(mode: Mode, variant: usize, mutation: Option<Mutation>) -> Reply {
    let cluster = Cluster::start_ready(mode, 3, mutation);
    let [leader, follower, _] = cluster.key_leader_and_followers();
    let (from, to) = (cluster.node(follower).id(), cluster.node(leader).id());
    let delayed = Arc::<Mutex<Vec<Packet>>>::default();
    let queue = Arc::clone(&delayed);
    cluster.network.set_tap(move |packet| {
        if (packet.from, packet.to) == (from, to) {
            queue.lock().push(packet.clone());
            packet.to = BLACK_HOLE;
        }
    });
    let reply = cluster.execute(follower, cluster.late_writes(follower)[variant].clone());
    assert!(matches!(reply, Reply::Error(_)), "{reply:?}");
    cluster.write_newer_value(leader);
    cluster.heal_network();
    // Deliver the packets one at a time, so that a later inquiry about the outcome cannot invalidate the request first.
    for packet in std::mem::take(&mut *delayed.lock()) {
        cluster.network.send(packet);
        cluster.sleep_ms(2);
    }
    cluster.converged_value(leader)
}

#[test]
fn a_forwarded_write_that_arrives_after_its_client_got_an_error_is_rejected() {
    for (mode, variant) in MODES.into_iter().flat_map(|mode| [(mode, 0), (mode, 2)]) {
        assert_eq!(value_after_delay(mode, variant, None), bulk("shipped"));
    }
    let value = value_after_delay(Mode::Standalone, 0, Some(Mutation::AppendLate));
    assert_eq!(value, bulk("paid"));
}
