//! A node whose disk, a small one in memory, is full: nothing is lost, everything is read, and it goes on by itself once
//! there is room.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use trilith_tests::cluster::await_some;
use trilith_tests::namespaces::{Place, enter, run};
use trilith_tests::ports::cluster_port;
use trilith_tests::{Client, ClusterOptions, Reply, ServerOptions, skip};

use crate::cluster_faults::trial::{Trial, all_keys};
use crate::cluster_faults::turn::Turn;

/// How long it may take until a full disk is noticed, by the node and by the others.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

/// Bytes of each write that fills what the node has set aside.
const BULK_BYTES: usize = 32 << 10;

#[test]
fn a_node_whose_disk_is_full_loses_nothing_and_comes_back_by_itself() {
    with_a_small_disk(1, ClusterOptions::default(), |trial, ballast| {
        let led = trial.led_by(1);
        fill_the_disk(&trial, 1, ballast);
        trial.await_progress_meanwhile();
        await_leaders(&trial, "the others lead", |leaders| leaders == 0);
        // It serves all the same, what is here and what is elsewhere, and takes writes for others.
        trial.read_every_key();
        say_what_is_wrong(&trial, 1);
        std::fs::remove_file(ballast).unwrap();
        trial.note("made room");
        await_leaders(&trial, "it leads again", |leaders| leaders > 0);
        let writes = trial.load.await_writes("writes to what it led", &led, 1);
        writes.unwrap();
        trial.finish();
    });
}

#[test]
fn a_cluster_of_one_on_a_full_disk_reads_on_and_takes_writes_again_by_itself() {
    with_a_small_disk(0, ClusterOptions::default().nodes(1), |trial, ballast| {
        fill_the_disk(&trial, 0, ballast);
        trial.await_refusals("READONLY");
        let refused = trial.cluster.connect(0).unwrap().call(&["SET", "k", "v"]);
        let Reply::Error(text) = refused.unwrap() else {
            panic!("it was taken");
        };
        assert!(text.contains("nothing was written"), "{text}");
        assert!(text.contains("free some space"), "{text}");
        let reads = trial.load.await_reads("reads meanwhile", &all_keys(), 3);
        reads.unwrap();
        trial.note("read meanwhile");
        say_what_is_wrong(&trial, 0);
        std::fs::remove_file(ballast).unwrap();
        trial.note("made room");
        let writes = trial.load.await_writes("writes again", &all_keys(), 3);
        writes.unwrap();
        trial.finish();
    });
}

#[test]
fn a_full_disk_is_told_while_writes_are_still_taken() {
    match enter().unwrap() {
        Place::Done => return,
        Place::Outside(why) => return skip(why),
        Place::Inside => {}
    }
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("store");
    std::fs::create_dir(&data).unwrap();
    mount_small_disk(&data);
    // Without an archive, which would be the first to find no room.
    let options = ServerOptions::default().arguments(["--appendonly", "no", "--save", ""]);
    let server = options.start(&data).unwrap();
    let mut client = server.connect().unwrap();
    assert_eq!(server.readiness().unwrap(), "ready");

    let ballast = data.join("ballast");
    fill(&ballast);
    let told = await_some("a full disk", NOTICED_WITHIN, || {
        Some(server.readiness().unwrap()).filter(|told| told != "ready")
    });
    let told = told.unwrap();
    assert!(
        told.starts_with("disk full: free some space before"),
        "{told}"
    );
    assert_eq!(client.call(&["SET", "k", "v"]).unwrap(), Reply::ok());
    let Reply::Bulk(info) = client.call(&["INFO", "persistence"]).unwrap() else {
        panic!("INFO is a text");
    };
    let info = String::from_utf8_lossy(&info);
    assert!(info.contains("disk_full:1\r\nread_only:0\r\n"), "{info}");

    std::fs::remove_file(&ballast).unwrap();
    let ready_again = || (server.readiness().unwrap() == "ready").then_some(());
    await_some("room", NOTICED_WITHIN, ready_again).unwrap();
}

#[test]
fn a_node_stays_ready_while_only_its_archive_lacks_space() {
    match enter().unwrap() {
        Place::Done => return,
        Place::Outside(why) => return skip(why),
        Place::Inside => {}
    }
    let directory = tempfile::tempdir().unwrap();
    let archive = directory.path().join("archive");
    std::fs::create_dir(&archive).unwrap();
    mount_small_disk(&archive);
    let server = ServerOptions::default().start(directory.path()).unwrap();
    let mut client = server.connect().unwrap();
    fill(&archive.join("ballast"));
    let value = "x".repeat(BULK_BYTES);
    let warning = await_some("a warning", NOTICED_WITHIN, || {
        assert_eq!(client.call(&["SET", "k", &value]).unwrap(), Reply::ok());
        let Reply::Bulk(info) = client.call(&["INFO", "persistence"]).unwrap() else {
            panic!("INFO is a text");
        };
        (String::from_utf8_lossy(&info).contains("disk_full:1")).then_some(())
    });
    warning.unwrap();
    assert_eq!(server.readiness().unwrap(), "ready");
}

#[test]
fn a_standalone_follower_with_a_full_disk_disconnects_its_subscribers() {
    let server = ServerOptions::default().arguments(["--mode", "standalone"]);
    let options = ClusterOptions::default().server(server);
    with_a_small_disk(1, options, |trial, ballast| {
        let mut subscriber = trial.cluster.connect(1).unwrap();
        let confirmed = subscriber.call(&["SUBSCRIBE", "news"]).unwrap();
        assert!(matches!(confirmed, Reply::Array(_)), "{confirmed:?}");
        fill_the_disk(&trial, 1, ballast);
        subscriber.set_limit(NOTICED_WITHIN).unwrap();
        let ended = subscriber.receive().unwrap_err();
        assert_eq!(ended.kind(), io::ErrorKind::UnexpectedEof);
        let mut next = trial.cluster.connect(1).unwrap();
        let rejected = next.call(&["SUBSCRIBE", "news"]).unwrap();
        assert!(matches!(rejected, Reply::Error(text) if text.starts_with("TRYAGAIN")));
    });
}

#[test]
fn a_sentinel_failover_passes_over_a_node_whose_disk_is_full() {
    let server = ServerOptions::default().arguments(["--mode", "standalone"]);
    let options = ClusterOptions::default().server(server.clone());
    with_a_small_disk(1, options, |mut trial, ballast| {
        let port = cluster_port().unwrap();
        let server = server.arguments(["--sentinel-port", &port.to_string()]);
        trial.cluster.stop(2).unwrap();
        trial.cluster.set_server(server);
        trial.cluster.restart(2).unwrap();
        fill_the_disk(&trial, 1, ballast);
        let mut sentinel = Client::connect(([127, 0, 0, 1], port).into()).unwrap();
        // Otherwise one of these would be its turn.
        for _ in 0..3 {
            let reply = sentinel.call(&["SENTINEL", "FAILOVER", "mymaster"]);
            assert_eq!(reply.unwrap(), Reply::ok());
        }
    });
}

/// Runs a test on a cluster of which one node has a disk of its own, with the path of a file that may fill it.
fn with_a_small_disk(node: usize, options: ClusterOptions, of: impl FnOnce(Trial, &Path)) {
    let turn = Turn::wait();
    match enter().unwrap() {
        Place::Done => {}
        Place::Outside(why) => skip(why),
        Place::Inside => {
            let directory = tempfile::tempdir().unwrap();
            let disk: PathBuf = directory.path().join(format!("node-{node}"));
            std::fs::create_dir(&disk).unwrap();
            mount_small_disk(&disk);
            let trial = Trial::start_in(options, directory, turn);
            of(trial, &disk.join("ballast"));
        }
    }
}

fn mount_small_disk(at: &Path) {
    run(&format!(
        "mount -t tmpfs -o size=16m tmpfs {}",
        at.display()
    ))
    .unwrap();
}

/// Takes all the room that a disk has left.
fn fill(ballast: &Path) {
    let mut file = File::create(ballast).unwrap();
    let full = loop {
        if let Err(error) = file.write_all(&[0; 64 << 10]) {
            break error;
        }
    };
    assert_eq!(full.kind(), io::ErrorKind::StorageFull, "{full}");
}

/// Fills a node's disk, until it says so.
fn fill_the_disk(trial: &Trial, node: usize, ballast: &Path) {
    fill(ballast);
    // What it had set aside for its log is used up by writes that all nodes take.
    let mut client = trial.cluster.connect(0).unwrap();
    let value = vec![b'x'; BULK_BYTES];
    let mut bulk = 0..;
    let told = await_some("a full disk", NOTICED_WITHIN, || {
        let key = format!("bulk:{}", bulk.next()?).into_bytes();
        let _any = client.call(&[b"SET".to_vec(), key, value.clone()]).ok()?;
        let trouble = trial.cluster.status(node).ok()?["trouble"].clone();
        (trouble["full"] == true).then_some(trouble)
    });
    trial.note(&format!("full: {}", told.unwrap()));
}

/// The node, and a client that asks by way of it, tell of the full disk and what to do.
fn say_what_is_wrong(trial: &Trial, node: usize) {
    let output = trial.cluster.trilith(node, &["status"]).unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.contains("1 member is rejecting writes"), "{text}");
    assert!(
        text.contains("its disk is full") && text.contains("free some space, and writes resume"),
        "{text}"
    );
    let info = trial.cluster.connect(node).unwrap().call(&["INFO"]);
    let Reply::Bulk(info) = info.unwrap() else {
        panic!("INFO is a text");
    };
    let info = String::from_utf8_lossy(&info);
    for line in ["disk_full:1", "read_only:1"] {
        assert!(info.lines().any(|there| there == line), "{line}: {info}");
    }
}

/// Waits until node 1 leads so many ranges.
fn await_leaders(trial: &Trial, what: &str, is_it: impl Fn(u64) -> bool) {
    let seen = await_some(what, NOTICED_WITHIN, || {
        let status = trial.cluster.status(1).ok()?;
        is_it(status["progress"]["mastered"].as_u64()?).then_some(())
    });
    seen.unwrap();
    trial.note(what);
}
