//! A node whose disk (a small tmpfs) is full: no data is lost, reads continue, and writes resume automatically once there
//! is free space.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use trilith_tests::cluster::poll_for;
use trilith_tests::namespaces::run;
use trilith_tests::ports::cluster_port;
use trilith_tests::{Client, ClusterOptions, Reply, ServerOptions};

use crate::cluster_faults::fixture::{Fixture, all_keys};
use crate::cluster_faults::permit::Permit;
use crate::support::{ClientExt, TextExt, in_namespaces, wait_until};

/// The time allowed for the node and its peers to detect a full disk.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The size of each write that uses up the node's preallocated space.
const BULK_BYTES: usize = 32 << 10;

#[test]
fn a_node_with_a_full_disk_loses_nothing_and_recovers_automatically() {
    with_a_small_disk(1, ClusterOptions::default(), |fixture, ballast| {
        let led_keys = fixture.keys_led_by(1);
        fill_the_disk(&fixture, 1, ballast);
        fixture.await_progress();
        await_led_ranges(&fixture, "the others lead", |leaders| leaders == 0);
        // The node still serves reads of local and remote ranges, and forwards writes.
        fixture.read_every_key();
        assert_disk_full_reported(&fixture, 1);
        std::fs::remove_file(ballast).unwrap();
        fixture.log("freed space");
        await_led_ranges(&fixture, "the node leads again", |leaders| leaders > 0);
        fixture.load.await_writes("former ranges", &led_keys, 1);
        fixture.finish();
    });
}

#[test]
fn a_single_node_with_a_full_disk_serves_reads_and_resumes_writes() {
    with_a_small_disk(0, ClusterOptions::default().nodes(1), |fixture, ballast| {
        fill_the_disk(&fixture, 0, ballast);
        fixture.await_rejection("READONLY");
        let reply = fixture.cluster.connect(0).unwrap().call(&["SET", "k", "v"]);
        let Reply::Error(text) = reply.unwrap() else {
            panic!("the write was accepted");
        };
        text.assert_contains(&["nothing was written", "free some space"]);
        fixture.load.await_reads("reads meanwhile", &all_keys(), 3);
        fixture.log("read meanwhile");
        assert_disk_full_reported(&fixture, 0);
        std::fs::remove_file(ballast).unwrap();
        fixture.log("freed space");
        fixture.load.await_writes("writes again", &all_keys(), 3);
        fixture.finish();
    });
}

#[test]
fn a_full_disk_is_reported_while_writes_are_still_accepted() {
    in_namespaces(|| {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("store");
        mount_small_disk(&data);
        // Disable the archive, which would run out of space first.
        let options = ServerOptions::default().arguments(["--appendonly", "no", "--save", ""]);
        let server = options.start(&data).unwrap();
        let mut client = server.connect().unwrap();
        assert_eq!(server.readiness().unwrap(), "ready");

        let ballast = data.join("ballast");
        write_ballast(&ballast);
        let readiness = poll_for("a full disk", DETECTION_TIMEOUT, || {
            Some(server.readiness().unwrap()).filter(|readiness| readiness != "ready")
        });
        let readiness = readiness.unwrap();
        let advice = "disk full: free some space before";
        assert!(readiness.starts_with(advice), "{readiness}");
        client.assert_ok("SET k v");
        let info = client.query("INFO persistence");
        info.assert_contains(&["disk_full:1\r\nread_only:0\r\n"]);

        std::fs::remove_file(&ballast).unwrap();
        let is_ready = || server.readiness().unwrap() == "ready";
        wait_until("free space", DETECTION_TIMEOUT, is_ready);
    });
}

#[test]
fn a_node_stays_ready_while_only_its_archive_lacks_space() {
    in_namespaces(|| {
        let directory = tempfile::tempdir().unwrap();
        let archive = directory.path().join("archive");
        mount_small_disk(&archive);
        let server = ServerOptions::default().start(directory.path()).unwrap();
        let mut client = server.connect().unwrap();
        write_ballast(&archive.join("ballast"));
        let value = "x".repeat(BULK_BYTES);
        wait_until("a warning", DETECTION_TIMEOUT, || {
            assert_eq!(client.call(&["SET", "k", &value]).unwrap(), Reply::ok());
            client.query("INFO persistence").contains("disk_full:1")
        });
        assert_eq!(server.readiness().unwrap(), "ready");
    });
}

#[test]
fn a_standalone_follower_with_a_full_disk_disconnects_its_subscribers() {
    let server = ServerOptions::default().arguments(["--mode", "standalone"]);
    let options = ClusterOptions::default().server(server);
    with_a_small_disk(1, options, |fixture, ballast| {
        let mut subscriber = fixture.cluster.connect(1).unwrap();
        let confirmed = subscriber.call(&["SUBSCRIBE", "news"]).unwrap();
        assert!(matches!(confirmed, Reply::Array(_)), "{confirmed:?}");
        fill_the_disk(&fixture, 1, ballast);
        subscriber.set_timeout(DETECTION_TIMEOUT).unwrap();
        let error = subscriber.receive().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        let mut next = fixture.cluster.connect(1).unwrap();
        let rejected = next.call(&["SUBSCRIBE", "news"]).unwrap();
        assert!(matches!(rejected, Reply::Error(text) if text.starts_with("TRYAGAIN")));
    });
}

#[test]
fn a_sentinel_failover_skips_a_node_whose_disk_is_full() {
    let server = ServerOptions::default().arguments(["--mode", "standalone"]);
    let options = ClusterOptions::default().server(server.clone());
    with_a_small_disk(1, options, |mut fixture, ballast| {
        let port = cluster_port().unwrap();
        let server = server.arguments(["--sentinel-port", &port.to_string()]);
        fixture.cluster.stop(2).unwrap();
        fixture.cluster.set_server(server);
        fixture.cluster.restart(2).unwrap();
        fill_the_disk(&fixture, 1, ballast);
        let mut sentinel = Client::connect(([127, 0, 0, 1], port).into()).unwrap();
        // If the full node were not skipped, one of these failovers would select it.
        for _ in 0..3 {
            sentinel.assert_ok("SENTINEL FAILOVER mymaster");
        }
    });
}

/// Runs a test on a cluster in which `node` has a small disk. The test gets the path of a ballast file with which to fill
/// it.
fn with_a_small_disk(node: usize, options: ClusterOptions, test: impl FnOnce(Fixture, &Path)) {
    let permit = Permit::acquire();
    in_namespaces(|| {
        let directory = tempfile::tempdir().unwrap();
        let disk = directory.path().join(format!("node-{node}"));
        mount_small_disk(&disk);
        let fixture = Fixture::start_in(options, directory, permit);
        test(fixture, &disk.join("ballast"));
    });
}

fn mount_small_disk(mount_point: &Path) {
    std::fs::create_dir(mount_point).unwrap();
    let mount_point = mount_point.display();
    run(&format!("mount -t tmpfs -o size=16m tmpfs {mount_point}")).unwrap();
}

/// Writes to the ballast file until its disk is full.
fn write_ballast(ballast: &Path) {
    let mut file = File::create(ballast).unwrap();
    let full = loop {
        if let Err(error) = file.write_all(&[0; 64 << 10]) {
            break error;
        }
    };
    assert_eq!(full.kind(), io::ErrorKind::StorageFull, "{full}");
}

/// Fills a node's disk, and waits until the node reports it as full.
fn fill_the_disk(fixture: &Fixture, node: usize, ballast: &Path) {
    write_ballast(ballast);
    // Use up the WAL's preallocated space with writes that are replicated to all nodes.
    let mut client = fixture.cluster.connect(0).unwrap();
    let value = vec![b'x'; BULK_BYTES];
    let mut bulk = 0..;
    let reported = poll_for("a full disk", DETECTION_TIMEOUT, || {
        let key = format!("bulk:{}", bulk.next()?).into_bytes();
        let _reply = client.call(&[b"SET".to_vec(), key, value.clone()]).ok()?;
        let fault = fixture.cluster.status(node).ok()?["trouble"].clone();
        (fault["full"] == true).then_some(fault)
    });
    fixture.log(&format!("full: {}", reported.unwrap()));
}

/// Asserts that `trilith cluster status` reports the full disk with advice, and that INFO reports it too.
fn assert_disk_full_reported(fixture: &Fixture, node: usize) {
    let output = fixture.cluster.run_cli(node, &["status"]).unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    text.assert_contains(&["1 member is rejecting writes"]);
    text.assert_contains(&["its disk is full", "free some space, and writes resume"]);
    let info = fixture.cluster.connect(node).unwrap().query("INFO");
    for line in ["disk_full:1", "read_only:1"] {
        assert!(info.lines().any(|actual| actual == line), "{line}: {info}");
    }
}

/// Waits until the number of ranges that node 1 leads satisfies `predicate`.
fn await_led_ranges(fixture: &Fixture, label: &str, predicate: impl Fn(u64) -> bool) {
    let result = poll_for(label, DETECTION_TIMEOUT, || {
        let status = fixture.cluster.status(1).ok()?;
        predicate(status["progress"]["mastered"].as_u64()?).then_some(())
    });
    result.unwrap();
    fixture.log(label);
}
