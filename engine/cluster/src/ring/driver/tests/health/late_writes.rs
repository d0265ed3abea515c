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
    /// Connects to a node, and sends a command that the node reads once it runs. Returns the connection and the replies.
    fn connect(&self, place: usize, sent: Command) -> (Arc<Connection>, Arc<Mutex<Vec<Reply>>>) {
        let (connection, replies) = (Arc::<Connection>::default(), Arc::default());
        let node = self.node(place).clone();
        let mut batch = node.new_batch();
        batch.push(sent);
        let (client, shared) = (Arc::clone(&connection), Arc::<Mutex<_>>::clone(&replies));
        self.machines[place].process.spawn(Work::Ring, async move {
            let executing = node.execute_some(&mut batch, Consistency::default(), &*client);
            let answered = executing.await;
            *shared.lock() = answered;
        });
        (connection, replies)
    }

    /// The ways of writing `paid` that take different routes through the driver.
    fn late_writes(&self, place: usize) -> [Command; 3] {
        [
            command("SET n paid"),
            request("SET n paid; PERSIST n"),
            self.script(place, "SET n paid"),
        ]
    }

    fn ship(&self, place: usize) {
        self.await_that("a later write is acknowledged", |cluster| {
            cluster.ask(place, "SET n shipped") == Reply::OK
        });
    }

    fn settled_value(&self, place: usize) -> Reply {
        self.pass(6_000);
        self.await_all_ready();
        self.ask(place, "GET n")
    }
}

/// A client sends a write to a frozen node, hangs up and writes elsewhere. Returns the values after the node has resumed.
fn values_after_freezes(mode: Mode, mutation: Option<Mutation>) -> Vec<Reply> {
    let cluster = Cluster::ready(mode, 3, mutation);
    let mut values = Vec::new();
    for (role, form) in [(1, 0), (1, 1), (1, 2), (0, 0), (0, 2)] {
        let (frozen, other) = (cluster.roles()[role], cluster.roles()[2]);
        let write = cluster.late_writes(frozen)[form].clone();
        cluster.machines[frozen].process.pause();
        let (connection, _) = cluster.connect(frozen, write);
        cluster.pass(2_000);
        connection.is_closed.store(true, SeqCst);
        cluster.ship(other);
        cluster.machines[frozen].process.resume();
        values.push(cluster.settled_value(other));
    }
    values
}

#[test]
fn a_node_that_resumes_drops_the_writes_of_clients_that_have_hung_up() {
    for mode in MODES {
        assert_eq!(values_after_freezes(mode, None), vec![bulk("shipped"); 5]);
    }
    let values = values_after_freezes(Mode::Standalone, Some(Mutation::IgnoreHangUp));
    assert!(values.contains(&bulk("paid")), "{values:?}");
}

#[test]
fn a_node_that_is_frozen_before_its_first_tick_drops_them_too() {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [leader, follower, _] = cluster.roles();
    cluster.restart(follower);
    cluster.machines[follower].process.pause();
    let (connection, _) = cluster.connect(follower, command("SET n paid"));
    cluster.pass(2_000);
    connection.is_closed.store(true, SeqCst);
    cluster.ship(leader);
    cluster.machines[follower].process.resume();
    assert_eq!(cluster.settled_value(leader), bulk("shipped"));
}

#[test]
fn a_node_that_resumes_serves_the_clients_that_still_wait() {
    let cluster = Cluster::ready(Mode::Standalone, 3, None);
    for role in [1, 0] {
        let frozen = cluster.roles()[role];
        let writes = cluster.late_writes(frozen);
        cluster.machines[frozen].process.pause();
        let clients = writes.map(|write| cluster.connect(frozen, write));
        cluster.pass(20_000);
        cluster.machines[frozen].process.resume();
        cluster.pass(6_000);
        for (_, replies) in clients {
            let replies = replies.lock();
            let is_served = replies.len() == 1 && !matches!(replies[0], Reply::Error(_));
            assert!(is_served, "{replies:?}");
        }
    }
}

#[test]
fn a_healthy_node_serves_a_client_that_has_closed_its_side() {
    let cluster = Cluster::ready(Mode::Standalone, 3, None);
    for place in 0..3 {
        let (connection, replies) = cluster.connect(place, command("SET n v"));
        connection.is_closed.store(true, SeqCst);
        cluster.pass(500);
        assert_eq!(*replies.lock(), [Reply::OK]);
    }
}

#[test]
fn a_write_that_waits_for_a_leader_is_dropped_if_its_client_hangs_up() {
    let cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [leader, follower, _] = cluster.roles();
    cluster.isolate(follower);
    cluster.await_condition(follower, Condition::NoMajority);
    let clients = (cluster.late_writes(follower)).map(|write| cluster.connect(follower, write));
    cluster.pass(1_000);
    for (connection, _) in clients {
        connection.is_closed.store(true, SeqCst);
    }
    cluster.ship(leader);
    cluster.heal();
    assert_eq!(cluster.settled_value(leader), bulk("shipped"));
}

/// Delays what a follower sends to the leader until its client has got an error and written again. Returns the value.
fn value_after_delay(mode: Mode, form: usize, mutation: Option<Mutation>) -> Reply {
    let cluster = Cluster::ready(mode, 3, mutation);
    let [leader, follower, _] = cluster.roles();
    let (from, to) = (cluster.node(follower).id(), cluster.node(leader).id());
    let delayed = Arc::<Mutex<Vec<Packet>>>::default();
    let queue = Arc::clone(&delayed);
    cluster.wire.set_tap(move |packet| {
        if (packet.from, packet.to) == (from, to) {
            queue.lock().push(packet.clone());
            packet.to = NOWHERE;
        }
    });
    let reply = cluster.execute(follower, cluster.late_writes(follower)[form].clone());
    assert!(matches!(reply, Reply::Error(_)), "{reply:?}");
    cluster.ship(leader);
    cluster.heal();
    // One at a time, so that no later inquiry bars the request first.
    for packet in std::mem::take(&mut *delayed.lock()) {
        cluster.wire.send(packet);
        cluster.pass(2);
    }
    cluster.settled_value(leader)
}

#[test]
fn a_forwarded_write_that_arrives_after_its_client_got_an_error_is_rejected() {
    for (mode, form) in MODES.into_iter().flat_map(|it| [(it, 0), (it, 2)]) {
        assert_eq!(value_after_delay(mode, form, None), bulk("shipped"));
    }
    let mutation = Some(Mutation::AppendLate);
    assert_eq!(
        value_after_delay(Mode::Standalone, 0, mutation),
        bulk("paid")
    );
}
