//! Archives and backups in standalone mode, and their use for changing modes.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use trilith_tests::Server;
use trilith_tests::cluster::poll_for;

use super::*;
use crate::support::{TextExt, all_ok};

const TIMEOUT: Duration = Duration::from_secs(60);
const LIBRARY: &str =
    "#!lua name=library\nredis.register_function('seven', function() return 7 end)";

/// Writes keys of 10 kB that do not compress.
fn fill(client: &mut Client, keys: u64) {
    let value = |key: u64| {
        let mut rng = trilith_store::random::Random::new(key);
        (0..1_250).flat_map(|_| rng.next().to_le_bytes()).collect()
    };
    let set = |key| vec!["SET".into(), format!("key:{key:04}").into(), value(key)];
    let sets: Vec<Vec<Vec<u8>>> = (0..keys).map(set).collect();
    assert!(all_ok(&client.pipeline(&sets).unwrap()));
}

fn json(directory: &Path, line: &str) -> Value {
    serde_json::from_str(&run(directory, &format!("{line} --json"))).unwrap()
}

fn backup_line(at: SocketAddr, to: &str) -> String {
    format!("backup --at {at} --to {to} --file-size 1kb")
}

#[test]
fn a_backup_changes_modes_in_both_directions_with_users_and_functions() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let mut server = Server::start(&root.join("first")).unwrap();
    let client = &mut server.connect().unwrap();
    fill(client, 100);
    client.call(&["FUNCTION", "LOAD", LIBRARY]).unwrap();
    client.execute("ACL SETUSER alex on >secret ~* +@all");
    client.execute("SELECT 3");
    client.execute("RPUSH list a b");
    // Without --mode, a restore keeps the backup's mode.
    let rounds = [
        (" --mode standalone", "standalone"),
        ("", "standalone"),
        (" --mode cluster", "cluster"),
    ];
    for (round, (flag, mode)) in rounds.into_iter().enumerate() {
        run(
            root,
            &backup_line(server.address(), &format!("backup-{round}")),
        );
        run(root, &format!("check-archive backup-{round}"));
        let restore = format!("restore --from backup-{round} --into data-{round}{flag}");
        run(root, &restore);
        assert_eq!(json(root, &format!("verify data-{round}"))["mode"], mode);
        server = Server::start(&root.join(format!("data-{round}"))).unwrap();
        let client = &mut server.connect().unwrap();
        client.assert_ok("AUTH alex secret");
        assert_eq!(client.execute("FCALL seven 0"), Reply::Integer(7));
        assert_eq!(client.execute("DBSIZE"), Reply::Integer(100));
        client.execute("SELECT 3");
        assert_eq!(client.execute("LLEN list"), Reply::Integer(2));
    }
}

#[test]
fn an_interrupted_backup_resumes_from_the_state_that_it_began_with() {
    let cluster = start(3);
    let root = cluster.path();
    let client = &mut cluster.connect(1).unwrap();
    fill(client, 300);
    client.assert_ok("RING MOVING RATE 500000 4");
    let backup = |to| backup_line(cluster.address(1), to);
    let mut first = tool_in(root, &backup("backup")).spawn().unwrap();
    let progress = poll_for("a complete file", TIMEOUT, || {
        let manifest = fs::read_to_string(root.join("backup/manifest.json.draft")).ok()?;
        manifest.contains("crc64").then_some(())
    });
    first.kill().unwrap();
    first.wait().unwrap();
    progress.unwrap();
    // Move a key from a span that is not yet backed up to one that is complete.
    client.assert_ok("RENAME key:0299 a");
    client.assert_ok("RING MOVING RATE 100000000 4");
    let resumed = json(root, &backup("backup"));
    for origin in ["earlier", "transferred"] {
        assert!(resumed[origin]["ranges"].as_u64() > Some(0), "{resumed}");
    }
    assert_eq!(resumed["keys"], 300);

    assert_eq!(json(root, &backup("changed"))["linked"]["ranges"], 0);
    let unchanged = json(root, &backup("unchanged"));
    assert_eq!(unchanged["linked"]["ranges"], unchanged["files"]);

    client.assert_ok("FLUSHALL");
    let restore = format!("restore --from backup --at {}", cluster.address(2));
    assert_eq!(json(root, &restore)["keys"], 300);
    assert_eq!(
        client.execute("EXISTS key:0299 key:0000"),
        Reply::Integer(2)
    );
}

#[cfg(unix)]
#[test]
fn archives_record_flushes_as_commands_and_restore_in_their_mode() {
    let mut cluster = start(3);
    let root = &cluster.path().to_owned();
    let client = &mut cluster.connect(1).unwrap();
    let lines = "RPUSH foo x; SELECT 2; MSET a 1 b 2; MULTI; FLUSHDB; SET c 3; EXEC; SELECT 0; RENAME foo bar";
    client.run_all(lines).unwrap();
    for node in 0..3 {
        let length = cluster.connect(node).unwrap().execute("LLEN bar");
        assert_eq!(length, Reply::Integer(1));
    }
    cluster.stop_all().unwrap();
    let files = fs::read_dir(root.join("node-0/archive/appendonlydir")).unwrap();
    let text =
        |file: fs::DirEntry| String::from_utf8_lossy(&fs::read(file.path()).unwrap()).into_owned();
    let commands: String = files.flatten().map(text).collect();
    commands.assert_contains(&["FLUSHDB"]);
    commands.assert_lacks(&["DEL"]);
    assert_eq!(json(root, "check-archive node-0")[0]["mode"], "standalone");

    // A member cannot apply its log without a quorum, and must not export a stale state.
    let export = tool_in(root, "export --from node-1 --to stale.rdb").run();
    String::from_utf8_lossy(&export.stderr).assert_contains(&["restore --into"]);
    assert!(!export.status.success() && !root.join("stale.rdb").exists());

    fs::create_dir(root.join("recovered")).unwrap();
    let output = run(root, "restore --from node-0 --into one");
    output.assert_lacks(&["MISSING"]);
    assert_eq!(json(root, "export --from one --to keys.rdb")["keys"], 2);
    for rest in ["--from node-2 --into all", "--into sharded --mode cluster"] {
        run(root, &format!("restore --from node-0 --from node-1 {rest}"));
    }
    run(root, "import keys.rdb --into imported --mode standalone");
    fs::rename(root.join("node-0/archive"), root.join("recovered/archive")).unwrap();
    for name in ["one", "all", "sharded", "imported", "recovered"] {
        let options = ServerOptions::default().arguments(["--recover-from-archive"]);
        let server = options.start(&root.join(name)).unwrap();
        let client = &mut server.connect().unwrap();
        assert_eq!(mode_of(client) == "cluster", name == "sharded", "{name}");
        let only = |key| Reply::Array(vec![Reply::bulk(key)]);
        assert_eq!(client.execute("KEYS *"), only("bar"), "{name}");
        client.execute("SELECT 2");
        assert_eq!(client.execute("KEYS *"), only("c"), "{name}");
    }
}
