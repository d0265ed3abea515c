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
    assert_eq!(
        a.send("HELLO 3; CLIENT TRACKING ON REDIRECT 1; GET k; SET k 1"),
        "+OK"
    );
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
    server.notifier.saw_all(range_of_slot(slot_of(b"k")).into());
    assert_eq!(a.receive(), ">2 invalidate *1 k");
}
