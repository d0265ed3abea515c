//! Nodes that come to a cluster with a password, or back to it, and may know less than the others.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use trilith_tests::Reply;
use trilith_tests::ports::cluster_port;
use trilith_tests::server::binary;

use super::strangers::Strangers;
use super::trial::{PASSWORD, PATIENCE, Trial, ask, enter, is_taken, options_of_node};

const SET_PASSWORD: [&str; 4] = ["CONFIG", "SET", "requirepass", PASSWORD];

#[test]
fn a_member_that_is_started_alone_asks_for_the_password_that_it_last_heard_of() {
    let mut trial = Trial::guarded(4);
    trial.cluster.kill_all().unwrap();
    // One of the four has no copy of the range that holds the map.
    for node in 0..4 {
        let strangers = Strangers::at([trial.cluster.address(node)]);
        let options = options_of_node().port(trial.cluster.address(node).port());
        // The password that the cluster had before this one is still in the service's file.
        let options = options.arguments(["--requirepass", "outdated"]);
        let server = options.start(&trial.data(node)).unwrap();
        assert!(!is_taken(server.address(), "outdated"), "node {node}");
        assert!(is_taken(server.address(), PASSWORD), "node {node}");
        strangers.were_kept_out();
    }
}

#[test]
fn a_copy_of_a_members_store_asks_for_the_same_password() {
    let mut trial = Trial::guarded(2);
    trial.cluster.kill_all().unwrap();
    let copy = trial.data(2);
    let status = Command::new(binary().unwrap())
        .arg("checkpoint")
        .args([
            Path::new("--data"),
            &trial.data(1),
            Path::new("--to"),
            &copy,
        ])
        .status();
    assert!(status.unwrap().success());
    let server = options_of_node().in_cluster().start(&copy).unwrap();
    let strangers = Strangers::at([server.address()]);
    assert!(is_taken(server.address(), PASSWORD));
    strangers.were_kept_out();
}

#[test]
fn a_store_that_is_recovered_from_its_archive_asks_for_the_same_password() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let server = options_of_node().start(&data).unwrap();
    let mut client = server.connect().unwrap();
    for command in [["SET", "k", "v"].as_slice(), &SET_PASSWORD] {
        assert_eq!(client.call(command).unwrap(), Reply::ok());
    }
    assert!(server.terminate(PATIENCE).unwrap().success());
    fs::remove_file(data.join("META")).unwrap();
    let options = options_of_node().arguments(["--recover-from-archive"]);
    let server = options.start(&data).unwrap();
    let strangers = Strangers::at([server.address()]);
    let mut client = enter(server.address(), PASSWORD);
    assert_eq!(client.call(&["GET", "k"]).unwrap(), Reply::bulk("v"));
    strangers.were_kept_out();
}

#[test]
fn a_node_by_itself_takes_its_new_password_alone_from_the_first_moment_on() {
    let directory = tempfile::tempdir().unwrap();
    let port = cluster_port().unwrap();
    let start = |password: &str| {
        let options = options_of_node().port(port);
        let options = options.arguments(["--requirepass", password]);
        options.start(&directory.path().join("data")).unwrap()
    };
    let server = start("outdated");
    let address = server.address();
    assert!(is_taken(address, "outdated"));
    server.kill().unwrap();
    let is_there = AtomicBool::new(false);
    thread::scope(|scope| {
        let probing = scope.spawn(|| {
            while !is_there.load(Relaxed) {
                assert!(!is_taken(address, "outdated"));
            }
        });
        let _server = start(PASSWORD);
        assert!(is_taken(address, PASSWORD));
        is_there.store(true, Relaxed);
        probing.join().unwrap();
    });
}

#[test]
fn a_member_that_was_away_hears_of_the_password_before_it_lets_anybody_in() {
    let mut trial = Trial::open(3);
    trial.cluster.kill(2).unwrap();
    trial.set_password(0, PASSWORD);
    let strangers = Strangers::at([trial.cluster.address(2)]);
    trial.cluster.restart(2).unwrap();
    trial.await_password(2, PASSWORD);
    strangers.were_kept_out();
}

#[test]
fn a_node_that_joins_lets_nobody_in_before_it_knows_the_users() {
    let trial = Trial::guarded(1);
    let port = cluster_port().unwrap();
    let strangers = Strangers::at([([127, 0, 0, 1], port).into()]);
    let contact = trial.cluster.address(0).to_string();
    let options = options_of_node().port(port).arguments(["--join", &contact]);
    let server = options.start(&trial.data(1)).unwrap();
    assert!(is_taken(server.address(), PASSWORD));
    strangers.were_kept_out();
}

#[test]
fn a_member_that_cannot_tell_the_users_lets_nobody_in_until_others_do() {
    let mut trial = Trial::guarded(3);
    trial.cluster.kill_all().unwrap();
    let map = trial.data(2).join("cluster.json");
    let whole = fs::read(&map).unwrap();
    for rest in [Some(&whole[..whole.len() / 2]), None] {
        match rest {
            Some(rest) => fs::write(&map, rest).unwrap(),
            None => fs::remove_file(&map).unwrap(),
        }
        let strangers = Strangers::at([trial.cluster.address(2)]);
        let options = options_of_node().port(trial.cluster.address(2).port());
        // It is not at work by then.
        let started = options
            .start_limit(Duration::from_secs(8))
            .start(&trial.data(2));
        let error = started.err().map(|error| error.to_string());
        let told = error.unwrap_or_default();
        assert!(
            told.contains("cluster.json is missing or corrupt"),
            "{told}"
        );
        assert!(strangers.were_kept_out().contains_key("LOADING"));
    }
    trial.cluster.restart_all().unwrap();
    for node in 0..3 {
        trial.await_password(node, PASSWORD);
    }
    let refused = ask(trial.cluster.address(2), &["ACL", "WHOAMI"]).unwrap();
    assert!(matches!(refused, Reply::Error(text) if text.starts_with("NOAUTH")));
}

#[test]
fn a_revocation_counts_right_after_a_change_at_another_node() {
    let trial = Trial::guarded(3);
    let [mut one, mut other] = [0, 1].map(|node| enter(trial.cluster.address(node), PASSWORD));
    for _ in 0..10 {
        assert_eq!(
            one.call(&["ACL", "SETUSER", "u", "on"]).unwrap(),
            Reply::ok()
        );
        assert_eq!(
            other.call(&["ACL", "DELUSER", "u"]).unwrap(),
            Reply::Integer(1)
        );
    }
}

#[test]
fn a_user_that_could_not_be_read_again_is_refused() {
    let trial = Trial::guarded(1);
    let mut client = enter(trial.cluster.address(0), PASSWORD);
    for words in [["u", "(+set ~cache:(eu))"], ["u\u{1}", "on"]] {
        let reply = client.call(&[&["ACL", "SETUSER"], &words[..]].concat());
        assert!(matches!(reply.unwrap(), Reply::Error(_)), "{words:?}");
    }
    let escaped = client.call(&["ACL", "SETUSER", "u", "(+set ~cache:(eu[)])"]);
    assert_eq!(escaped.unwrap(), Reply::ok());
}
