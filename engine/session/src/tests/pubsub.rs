//! Subscriptions, delivery and keyspace notifications.

use std::collections::BTreeSet;

use super::*;
use crate::clients::MessageLoss;
use crate::pubsub::SubscriptionKind;

#[test]
fn messages_reach_channels_patterns_and_shard_channels() {
    let server = Server::new();
    let (mut a, mut b) = (server.connect(), server.connect());
    let reply = a.send("SUBSCRIBE c d");
    assert_eq!(reply, "*3 subscribe c :1 *3 subscribe d :2");
    assert_eq!(a.send("PSUBSCRIBE c*"), "*3 psubscribe c* :3");
    assert_eq!(a.send("SSUBSCRIBE c"), "*3 ssubscribe c :1");
    assert_eq!(b.send("PUBLISH c m"), ":2");
    assert_eq!(b.send("SPUBLISH c s"), ":1");
    let pushes = a.receive();
    assert_eq!(pushes, "*3 message c m *4 pmessage c* c m *3 smessage c s");
    assert_eq!(b.send("PUBSUB CHANNELS"), "*2 c d");
    let reply = a.send("UNSUBSCRIBE");
    assert_eq!(reply, "*3 unsubscribe c :2 *3 unsubscribe d :1");
    drop(a);
    assert_eq!(b.send("PUBLISH c m"), ":0");
}

#[test]
fn only_resp2_restricts_a_subscriber() {
    let server = Server::new();
    let mut a = server.connect();
    assert_starts(a.send("SUBSCRIBE c; GET k"), "-ERR Can't execute 'get'");
    assert_eq!(a.send("PING x"), "*2 pong x");
    assert_eq!(a.send("RESET; PUBLISH c m"), ":0");
    let reply = a.send("HELLO 3; SUBSCRIBE c; PUBLISH c m");
    assert_eq!(reply, ":1 >3 message c m");
}

#[test]
fn a_subscriber_that_misses_messages_is_disconnected() {
    let server = Server::new();
    let (mut slow, mut lost, mut b) = (server.connect(), server.connect(), server.connect());
    slow.send("SUBSCRIBE c");
    lost.send("PSUBSCRIBE d*");
    let gap = BTreeSet::from([("d1".into(), false)]);
    server.hub.channels.report_gap(Some(&gap));
    assert!(lost.is_closed() && !slow.is_closed());
    let message = "x".repeat(SETTINGS.max_push_bytes);
    b.send(&format!("PUBLISH c {message}"));
    assert!(slow.is_closed());
    drop((slow, lost));
    let counts = [MessageLoss::Overflow, MessageLoss::Gap]
        .map(|loss| server.hub.clients.disconnections(loss));
    assert_eq!(counts, [1, 1]);
}

#[test]
fn only_the_leader_publishes_the_configured_keyspace_events() {
    for (is_leader, classes, messages) in [
        (true, "K$", "*4 pmessage * __keyspace@0__:k set"),
        (true, "EA", "*4 pmessage * __keyevent@0__:set k"),
        (true, "KEl", ""),
        (false, "KEA", ""),
    ] {
        let server = Server::with_role(is_leader);
        server.hub.configure(Settings {
            keyspace_events: classes.parse().unwrap(),
            ..SETTINGS
        });
        let mut a = server.connect();
        a.send("PSUBSCRIBE *");
        server.connect().send("SET k 1");
        assert_eq!(a.receive(), messages, "{classes}");
    }
}

#[test]
fn pending_messages_precede_the_end_of_their_subscription() {
    let server = Server::new();
    let (mut a, mut b) = (server.connect(), server.connect());
    for (subscribe, end, expected) in [
        (
            "SUBSCRIBE c",
            "UNSUBSCRIBE",
            "*3 message c m *3 unsubscribe c :0",
        ),
        (
            "PSUBSCRIBE *",
            "PUNSUBSCRIBE *",
            "*4 pmessage * c m *3 punsubscribe * :0",
        ),
        ("SUBSCRIBE c", "RESET", "*3 message c m +RESET"),
        ("HELLO 3; SUBSCRIBE c", "RESET", ">3 message c m +RESET"),
    ] {
        a.send(subscribe);
        assert_eq!(b.send("PUBLISH c m"), ":1");
        assert_eq!(a.send(end), expected);
    }
}

/// Delivers one server's announcements to another. Returns whether the receiver has missed none.
fn announce(from: &Server, run_id: u64, to: &Server) -> bool {
    let mut is_complete = false;
    for announcement in from.hub.channels.take_announcements() {
        is_complete = (to.hub.channels).receive_announcement(1, run_id, announcement);
    }
    is_complete
}

#[test]
fn announced_subscribers_are_merged_with_local_ones() {
    let (local, remote) = (Server::new(), Server::new());
    let (mut a, mut b, mut observer) = (local.connect(), remote.connect(), local.connect());
    a.send("SUBSCRIBE c; PSUBSCRIBE c*");
    b.send("SUBSCRIBE c d; PSUBSCRIBE c* e*; SSUBSCRIBE s");
    assert!(announce(&remote, 7, &local));
    assert_eq!(observer.send("PUBSUB CHANNELS"), "*2 c d");
    assert_eq!(observer.send("PUBSUB NUMSUB c d s"), "*6 c :2 d :1 s :0");
    assert_eq!(observer.send("PUBSUB NUMPAT"), ":2");
    assert_eq!(observer.send("PUBSUB SHARDNUMSUB s"), "*2 s :1");
    drop(b);
    assert!(announce(&remote, 7, &local));
    assert_eq!(observer.send("PUBSUB NUMSUB c d"), "*4 c :1 d :0");
    assert_eq!(observer.send("PUBSUB SHARDCHANNELS"), "*0");
}

#[test]
fn a_missed_announcement_is_reported_until_a_full_snapshot_arrives() {
    let (local, remote) = (Server::new(), Server::new());
    let (mut remote_client, mut observer) = (remote.connect(), local.connect());
    remote_client.send("SUBSCRIBE old");
    assert!(announce(&remote, 7, &local));
    remote_client.send("UNSUBSCRIBE old; SUBSCRIBE new");
    drop(remote.hub.channels.take_announcements());
    assert!(!announce(&remote, 7, &local) && !announce(&remote, 7, &local));
    remote.hub.channels.reset_announcements();
    assert!(announce(&remote, 7, &local));
    assert_eq!(observer.send("PUBSUB CHANNELS"), "*1 new");

    // A restarted node restarts its sequence numbers.
    assert!(announce(&Server::new(), 8, &local));
    assert_eq!(observer.send("PUBSUB CHANNELS"), "*0");
}

#[test]
fn many_names_are_announced_in_parts() {
    let (local, remote) = (Server::new(), Server::new());
    let mut remote_client = remote.connect();
    for number in 0..30 {
        remote_client.send(&format!("SUBSCRIBE {number}{}", "x".repeat(100_000)));
    }
    assert!(announce(&remote, 7, &local));
    assert_eq!(remote.hub.channels.last_announcement(), 3);
    let names = local.hub.channels.names(SubscriptionKind::Channel);
    assert_eq!(names.len(), 30);
}
