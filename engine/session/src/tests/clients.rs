//! Wake-ups, CLIENT PAUSE, CLIENT UNBLOCK and MONITOR.

use std::future::pending;

use super::*;
use crate::clients::PauseClass;

#[test]
fn a_message_and_a_kill_wake_the_waiting_task() {
    let server = Server::new();
    let (mut a, mut b) = (server.connect(), server.connect());
    a.send("SUBSCRIBE c");
    a.client.entry.outbox.wake();
    let outbox = &a.client.entry.outbox;
    assert!(Task::new(outbox.woken()).poll());
    let (mut woken, mut closed) = (Task::new(outbox.woken()), Task::new(outbox.closed()));
    assert!(!woken.poll() && !closed.poll());
    b.send("PUBLISH c m");
    assert!(woken.is_woken() && woken.poll() && !closed.is_woken());
    assert_eq!(b.send("CLIENT KILL TYPE pubsub"), ":1");
    assert!(closed.is_woken() && closed.poll());
}

#[test]
fn a_pause_lasts_until_unpause_or_its_deadline() {
    let server = Server::new();
    let mut a = server.connect();
    let wait = |request| {
        let class = PauseClass::of(&split_args(request), &|_| None).unwrap();
        Task::new(server.hub.wait_unpaused(class, |_| pending()))
    };
    a.send("CLIENT PAUSE 100 WRITE");
    let mut write = wait("PUBLISH c m");
    assert!(wait("GET k").poll() && !write.poll());
    a.send("CLIENT UNPAUSE");
    assert!(write.is_woken() && write.poll());

    // The later deadline and the wider scope win.
    a.send("CLIENT PAUSE 100 ALL; CLIENT PAUSE 10 WRITE");
    server.now_ms.store(99, Relaxed);
    assert!(!wait("GET k").poll());
    server.now_ms.store(100, Relaxed);
    assert!(wait("SET k 1").poll() && !server.hub.prechecks.any());
}

#[test]
fn unblock_passes_its_reply_to_a_blocked_client() {
    let server = Server::new();
    let (a, mut b) = (server.connect(), server.connect());
    let mut blocked = a.client.entry.block();
    assert_eq!(b.send("CLIENT UNBLOCK 1"), ":1");
    assert_eq!(blocked.try_recv(), Ok(Some(Reply::NullArray)));
    assert_eq!(b.send("CLIENT UNBLOCK 1"), ":0");
}

#[test]
fn monitor_hides_passwords_and_ends_with_reset() {
    let server = Server::new();
    let (hub, mut a) = (&server.hub, server.connect());
    a.send("MONITOR");
    hub.feed_monitors(&hub.monitor_line(&split_args("AUTH pw"), 2, None));
    assert_eq!(a.receive(), r#"+1000.000000 [2 lua] "AUTH" "(redacted)""#);
    a.send("RESET");
    assert!(!hub.prechecks.any());
}

#[test]
fn a_write_pause_delays_functions_and_only_transactions_that_write() {
    let server = Server::new();
    let mut a = server.connect();
    for (before, request, class) in [
        ("PING", "FUNCTION FLUSH", PauseClass::Write),
        ("PING", "FUNCTION LIST", PauseClass::Read),
        ("MULTI; GET k; PING", "EXEC", PauseClass::Read),
        ("DISCARD; MULTI; SET k v", "EXEC", PauseClass::Write),
        ("DISCARD; MULTI; PUBLISH c m", "EXEC", PauseClass::Write),
        ("DISCARD; MULTI; PFCOUNT k", "EXEC", PauseClass::Write),
        ("DISCARD; MULTI; FCALL reads 0", "EXEC", PauseClass::Read),
        ("FCALL writes 0", "EXEC", PauseClass::Write),
    ] {
        a.send(before);
        let declares_writes = |args: &[Bytes]| Some(args[1] == "writes");
        let found = a.client.pause_class(&split_args(request), &declares_writes);
        assert_eq!(found, Some(class), "{before}; {request}");
    }
}

#[test]
fn a_paused_client_is_not_idle() {
    let server = Server::new();
    let mut a = server.connect();
    a.client.entry.set_paused(true, 0);
    server.hub.clients.tick(10, 1, 0);
    a.client.entry.set_paused(false, 10);
    server.hub.clients.tick(11, 1, 0);
    assert!(!a.is_closed());
    server.hub.clients.tick(12, 1, 0);
    assert!(a.is_closed());
}

#[test]
fn replies_cannot_be_turned_off_in_a_transaction() {
    let server = Server::new();
    let mut a = server.connect();
    for mode in ["OFF", "SKIP"] {
        let reply = a.send(&format!("MULTI; CLIENT REPLY {mode}; EXEC"));
        assert_starts(reply, "*1 -ERR Command not allowed");
        assert_eq!(a.client.reply_mode, crate::ReplyMode::On);
    }
}

#[test]
fn maxage_kills_connections_of_at_least_that_age() {
    let server = Server::new();
    let (mut admin, old) = (server.connect(), server.connect());
    server.hub.clients.tick(1, 0, 0);
    let young = server.connect();
    server.hub.clients.tick(10, 0, 0);
    assert_eq!(admin.send("CLIENT KILL MAXAGE 10 TYPE pubsub"), ":0");
    assert_eq!(admin.send("CLIENT KILL MAXAGE 10"), ":1");
    assert!(old.client.entry.outbox.is_closed() && !young.client.entry.outbox.is_closed());
}

#[test]
fn no_evict_clients_and_clients_without_buffers_are_not_evicted() {
    let server = Server::new();
    let (mut exempt, other) = (server.connect(), server.connect());
    let clients = &server.hub.clients;
    exempt.send("CLIENT NO-EVICT ON");
    clients.set_memory_limit(1 << 20);
    set_buffered_bytes(&exempt, 2 << 20);
    assert_eq!(clients.evicted(), 0);
    set_buffered_bytes(&other, 100_000);
    assert_eq!(clients.evicted(), 1);
    assert!(other.client.entry.outbox.is_closed() && !exempt.client.entry.outbox.is_closed());
}

fn set_buffered_bytes(connection: &Connection<'_>, bytes: usize) {
    let entry = &connection.client.entry;
    entry.buffers.replies_queued.store(bytes, Relaxed);
    connection.server.hub.clients.account_buffers(entry);
}

#[test]
fn the_largest_clients_are_evicted_until_the_others_fit() {
    let server = Server::new();
    let clients = &server.hub.clients;
    let mut all = [(); 4].map(|()| server.connect());
    for (connection, megabytes) in all.iter().zip([3, 1, 4, 2]) {
        set_buffered_bytes(connection, megabytes << 20);
    }
    assert_eq!(clients.memory_bytes(), 10 << 20);
    clients.set_memory_limit(4 << 20);
    // The memory of closing connections does not cause another eviction.
    set_buffered_bytes(&all[1], 2 << 20);
    let closed = all.each_mut().map(Connection::is_closed);
    assert_eq!(closed, [true, false, true, false]);
    drop(all);
    assert_eq!((clients.evicted(), clients.memory_bytes()), (2, 0));
}

#[test]
fn unread_messages_count_towards_the_memory_limit() {
    let server = Server::new();
    let (mut subscriber, mut publisher) = (server.connect(), server.connect());
    server.hub.clients.set_memory_limit(100);
    subscriber.send("SUBSCRIBE c");
    publisher.send("PUBLISH c m; PUBLISH c m");
    server.hub.clients.tick(1, 0, 0);
    assert!(subscriber.is_closed() && !publisher.is_closed());
}
