//! Nodes that join or rejoin a password-protected cluster, and whose user list may be stale or missing.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use trilith_tests::Reply;
use trilith_tests::ports::cluster_port;

use super::fixture::{
    Fixture, PASSWORD, TIMEOUT, accepts_password, call_once, log_in, node_options,
};
use super::unauthenticated::Probers;
use crate::support::{ClientExt, CommandExt, TextExt, start_error, to_str, tool};

const SET_PASSWORD: [&str; 4] = ["CONFIG", "SET", "requirepass", PASSWORD];

#[test]
fn a_member_without_peers_requires_its_last_stored_password() {
    let mut fixture = Fixture::with_password(4);
    fixture.cluster.kill_all().unwrap();
    // One of the four nodes has no replica of the meta range.
    for node in 0..4 {
        let probers = Probers::start([fixture.cluster.address(node)]);
        let options = node_options().port(fixture.cluster.address(node).port());
        // The service's configuration still contains the cluster's previous password.
        let options = options.arguments(["--requirepass", "outdated"]);
        let server = options.start(&fixture.data_dir(node)).unwrap();
        let accepts = |password| accepts_password(server.address(), password);
        assert!(!accepts("outdated") && accepts(PASSWORD), "node {node}");
        probers.assert_all_rejected();
    }
}

#[test]
fn a_checkpoint_of_a_member_requires_the_same_password() {
    let mut fixture = Fixture::with_password(2);
    fixture.cluster.kill_all().unwrap();
    let (data, copy) = (fixture.data_dir(1), fixture.data_dir(2));
    tool(&["checkpoint", "--data", to_str(&data), "--to", to_str(&copy)]).succeeds();
    let server = node_options().start(&copy).unwrap();
    let probers = Probers::start([server.address()]);
    assert!(accepts_password(server.address(), PASSWORD));
    probers.assert_all_rejected();
}

#[test]
fn a_store_recovered_from_its_archive_requires_the_same_password() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let server = node_options().start(&data).unwrap();
    let mut client = server.connect().unwrap();
    for command in [["SET", "k", "v"].as_slice(), &SET_PASSWORD] {
        assert_eq!(client.call(command).unwrap(), Reply::ok());
    }
    assert!(server.terminate(TIMEOUT).unwrap().success());
    fs::remove_file(data.join("META")).unwrap();
    let options = node_options().arguments(["--recover-from-archive"]);
    let server = options.start(&data).unwrap();
    let probers = Probers::start([server.address()]);
    let mut client = log_in(server.address(), PASSWORD);
    assert_eq!(client.call(&["GET", "k"]).unwrap(), Reply::bulk("v"));
    probers.assert_all_rejected();
}

#[test]
fn a_single_node_restarted_with_a_new_password_never_accepts_the_old_one() {
    let directory = tempfile::tempdir().unwrap();
    let port = cluster_port().unwrap();
    let start = |password: &str| {
        let options = node_options().port(port);
        let options = options.arguments(["--requirepass", password]);
        options.start(&directory.path().join("data")).unwrap()
    };
    let server = start("outdated");
    let address = server.address();
    assert!(accepts_password(address, "outdated"));
    server.kill().unwrap();
    let has_started = AtomicBool::new(false);
    thread::scope(|scope| {
        let prober = scope.spawn(|| {
            while !has_started.load(Relaxed) {
                assert!(!accepts_password(address, "outdated"));
            }
        });
        let _server = start(PASSWORD);
        assert!(accepts_password(address, PASSWORD));
        has_started.store(true, Relaxed);
        prober.join().unwrap();
    });
}

#[test]
fn a_restarted_member_receives_the_password_before_it_admits_clients() {
    let mut fixture = Fixture::without_password(3);
    fixture.cluster.kill(2).unwrap();
    fixture.set_password(0, PASSWORD);
    let probers = Probers::start([fixture.cluster.address(2)]);
    fixture.cluster.restart(2).unwrap();
    fixture.await_password(2, PASSWORD);
    probers.assert_all_rejected();
}

#[test]
fn a_joining_node_admits_no_client_before_it_has_the_users() {
    let fixture = Fixture::with_password(1);
    let port = cluster_port().unwrap();
    let probers = Probers::start([([127, 0, 0, 1], port).into()]);
    let seed = fixture.cluster.address(0).to_string();
    let options = node_options().port(port).arguments(["--join", &seed]);
    let server = options.start(&fixture.data_dir(1)).unwrap();
    assert!(accepts_password(server.address(), PASSWORD));
    probers.assert_all_rejected();
}

#[test]
fn a_member_with_a_lost_cluster_map_admits_no_client_until_peers_send_it() {
    let mut fixture = Fixture::with_password(3);
    fixture.cluster.kill_all().unwrap();
    let map = fixture.data_dir(2).join("cluster.json");
    let intact = fs::read(&map).unwrap();
    for contents in [Some(&intact[..intact.len() / 2]), None] {
        match contents {
            Some(contents) => fs::write(&map, contents).unwrap(),
            None => fs::remove_file(&map).unwrap(),
        }
        let probers = Probers::start([fixture.cluster.address(2)]);
        let options = node_options().port(fixture.cluster.address(2).port());
        // The node must not become ready within this timeout.
        let options = options.start_timeout(Duration::from_secs(8));
        let error = start_error(&options, &fixture.data_dir(2));
        error.assert_contains(&["cluster.json is missing or corrupt"]);
        assert!(probers.assert_all_rejected().contains_key("LOADING"));
    }
    fixture.cluster.restart_all().unwrap();
    for node in 0..3 {
        fixture.await_password(node, PASSWORD);
    }
    let reply = call_once(fixture.cluster.address(2), &["ACL", "WHOAMI"]).unwrap();
    assert!(matches!(reply, Reply::Error(text) if text.starts_with("NOAUTH")));
}

#[test]
fn a_user_can_be_deleted_immediately_after_its_creation_on_another_node() {
    let fixture = Fixture::with_password(3);
    let [mut one, mut other] = [0, 1].map(|node| log_in(fixture.cluster.address(node), PASSWORD));
    for _ in 0..10 {
        one.assert_ok("ACL SETUSER u on");
        assert_eq!(other.execute("ACL DELUSER u"), Reply::Integer(1));
    }
}

#[test]
fn a_user_whose_rules_could_not_be_parsed_back_is_rejected() {
    let fixture = Fixture::with_password(1);
    let mut client = log_in(fixture.cluster.address(0), PASSWORD);
    for args in [["u", "(+set ~cache:(eu))"], ["u\u{1}", "on"]] {
        let reply = client.call(&[&["ACL", "SETUSER"], &args[..]].concat());
        assert!(matches!(reply.unwrap(), Reply::Error(_)), "{args:?}");
    }
    let escaped = client.call(&["ACL", "SETUSER", "u", "(+set ~cache:(eu[)])"]);
    assert_eq!(escaped.unwrap(), Reply::ok());
}
