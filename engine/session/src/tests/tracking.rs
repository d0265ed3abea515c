//! CLIENT TRACKING.

use super::*;

#[test]
fn a_key_is_invalidated_once_after_each_read() {
    let server = Server::new();
    let (mut a, mut b) = (server.connect(), server.connect());
    a.send("HELLO 3; CLIENT TRACKING ON; GET k");
    b.send("SET other 1; SET k 1; SET k 2");
    assert_eq!(a.receive(), ">2 invalidate *1 k");
    a.send("GET k; CLIENT TRACKING OFF");
    b.send("SET k 3");
    assert_eq!(a.receive(), "");
    assert_eq!(server.hub.tracked_keys.keys(), 0);
}

#[test]
fn modes_select_the_tracked_keys() {
    for (requests, key) in [
        ("OPTIN; GET a; CLIENT CACHING YES; GET b; GET c", "b"),
        ("OPTOUT; CLIENT CACHING NO; GET a; GET c", "c"),
        ("OPTIN; CLIENT CACHING YES; MULTI; PING; GET b; EXEC", "b"),
        ("OPTOUT; CLIENT CACHING NO; UNWATCH; GET c", "c"),
        ("OPTOUT; CLIENT CACHING NO; NOPE; GET c", "c"),
        ("OPTOUT; CLIENT CACHING NO; MULTI; DISCARD; GET c", "c"),
        ("BCAST PREFIX a; GET b", "a"),
    ] {
        let server = Server::new();
        let mut a = server.connect();
        a.send(&format!("HELLO 3; CLIENT TRACKING ON {requests}"));
        server.connect().send("SET a 1; SET b 1; SET c 1");
        assert_eq!(a.receive(), format!(">2 invalidate *1 {key}"), "{requests}");
    }
}

#[test]
fn invalidations_are_redirected_until_the_target_disconnects() {
    let server = Server::new();
    let (mut target, mut a) = (server.connect(), server.connect());
    target.send("SUBSCRIBE __redis__:invalidate");
    let reply = a.send("HELLO 3; CLIENT TRACKING ON REDIRECT 1; GET k; SET k 1");
    assert_eq!(reply, "+OK");
    assert_eq!(target.receive(), "*3 message __redis__:invalidate *1 k");
    drop(target);
    assert_eq!(a.send("GET k; SET k 2"), "+OK >2 tracking-redir-broken :1");
}

#[test]
fn a_key_without_a_local_replica_is_invalidated_after_its_reply() {
    let server = Server::with_role(false);
    for (options, expected) in [
        ("", "_ >2 invalidate *1 k"),
        ("BCAST", "_ >2 invalidate *1 k"),
        ("BCAST PREFIX other", "_"),
    ] {
        let requests = format!("HELLO 3; CLIENT TRACKING ON {options}; GET k");
        assert_eq!(server.connect().send(&requests), expected, "{options}");
    }
}

#[test]
fn a_flushed_range_invalidates_its_keys() {
    let server = Server::new();
    let mut a = server.connect();
    a.send("HELLO 3; CLIENT TRACKING ON; GET k");
    server.notifier.on_range_reset(range_of(b"k"));
    assert_eq!(a.receive(), ">2 invalidate *1 k");
}

#[test]
fn a_change_between_a_scripts_read_and_its_reply_is_invalidated() {
    let server = Server::new();
    let (mut a, mut b) = (server.connect(), server.connect());
    a.send("HELLO 3; CLIENT TRACKING ON");
    let _other_script = a.client.begin_reads();
    b.send("SET earlier 1");
    let pending = a.client.begin_reads().unwrap();
    b.send("SET raced 1; SET unread 1");
    pending.track(split_args("earlier raced later").iter(), |_| true);
    assert_eq!(a.receive(), ">2 invalidate *1 raced");
    b.send("SET raced 2; SET later 1");
    assert_eq!(a.receive(), ">2 invalidate *1 later");
}

#[test]
fn replacing_a_range_invalidates_a_scripts_pending_reads() {
    let server = Server::new();
    let mut a = server.connect();
    a.send("HELLO 3; CLIENT TRACKING ON");
    let pending = a.client.begin_reads().unwrap();
    server.notifier.on_range_reset(range_of(b"k"));
    pending.track(split_args("k").iter(), |_| true);
    assert_eq!(a.receive(), ">2 invalidate *1 k");
}

#[test]
fn keys_beyond_the_limit_of_the_table_are_invalidated() {
    let server = Server::new();
    let (table, mut a) = (&server.hub.tracked_keys, server.connect());
    table.set_max_keys(3);
    let reply = a.send("HELLO 3; CLIENT TRACKING ON; MGET a b c");
    assert_eq!(reply, "*3 _ _ _");
    let invalidations = |output: String| output.matches("invalidate").count();
    assert_eq!(invalidations(a.send("MGET d e")), 2);
    table.set_max_keys(1);
    server.hub.evict_tracked_keys();
    assert_eq!((invalidations(a.receive()), table.keys()), (2, 1));
    // The evicted keys are the ones that were reported.
    assert_eq!(invalidations(a.send("MSET a 1 b 1 c 1 d 1 e 1")), 1);
    assert_eq!(table.keys(), 0);
}
