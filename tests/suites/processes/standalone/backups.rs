//! Archives and backups in standalone mode, and their use for changing modes.

use std::fs;
use std::time::Duration;

use serde_json::Value;
use trilith_tests::Server;
use trilith_tests::cluster::poll_for;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);
const LIBRARY: &str =
    "#!lua name=library\nredis.register_function('seven', function() return 7 end)";

/// Writes keys of 10 kB that do not compress.
fn fill(client: &mut Client, keys: u64) {
    let value = |key: u64| {
        let mut rng = trilith_store::random::Random::new(key);
        (0..1_250).flat_map(|_| rng.next().to_le_bytes()).collect()
    };
    let set = |key| {
        vec![
            b"SET".to_vec(),
            format!("key:{key:04}").into_bytes(),
            value(key),
        ]
    };
    let replies = client
        .pipeline(&(0..keys).map(set).collect::<Vec<_>>())
        .unwrap();
    assert!(replies.iter().all(|reply| *reply == Reply::ok()));
}

fn json(directory: &Path, line: &str) -> Value {
    serde_json::from_str(&run(directory, &format!("{line} --json"))).unwrap()
}

#[test]
fn a_backup_changes_modes_in_both_directions_with_users_and_functions() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let mut server = Server::start(&root.join("first")).unwrap();
    let client = &mut server.connect().unwrap();
    fill(client, 100);
    client.call(&["FUNCTION", "LOAD", LIBRARY]).unwrap();
    for line in [
        "ACL SETUSER alex on >secret ~* +@all",
        "SELECT 3",
        "RPUSH list a b",
    ] {
        call(client, line);
    }
    // Without --mode, a restore keeps the backup's mode.
    for (round, (flag, mode)) in [
        (" --mode standalone", "standalone"),
        ("", "standalone"),
        (" --mode cluster", "cluster"),
    ]
    .into_iter()
    .enumerate()
    {
        run(
            root,
            &format!(
                "backup --at {} --to backup-{round} --file-size 1kb",
                server.address()
            ),
        );
        run(root, &format!("check-archive backup-{round}"));
        run(
            root,
            &format!("restore --from backup-{round} --into data-{round}{flag}"),
        );
        assert_eq!(json(root, &format!("verify data-{round}"))["mode"], mode);
        server = Server::start(&root.join(format!("data-{round}"))).unwrap();
        let client = &mut server.connect().unwrap();
        assert_eq!(call(client, "AUTH alex secret"), Reply::ok());
        assert_eq!(call(client, "FCALL seven 0"), Reply::Integer(7));
        assert_eq!(call(client, "DBSIZE"), Reply::Integer(100));
        call(client, "SELECT 3");
        assert_eq!(call(client, "LLEN list"), Reply::Integer(2));
    }
}

#[test]
fn an_interrupted_backup_resumes_from_the_state_that_it_began_with() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let cluster = start(root, 3);
    let client = &mut cluster.connect(1).unwrap();
    fill(client, 300);
    assert_eq!(call(client, "RING MOVING RATE 500000 4"), Reply::ok());
    let backup = |to| {
        format!(
            "backup --at {} --to {to} --file-size 1kb",
            cluster.address(1)
        )
    };
    let mut first = tool(root, &backup("backup")).spawn().unwrap();
    let progress = poll_for("a complete file", TIMEOUT, || {
        let manifest = fs::read_to_string(root.join("backup/manifest.json.draft")).ok()?;
        manifest.contains("crc64").then_some(())
    });
    first.kill().unwrap();
    first.wait().unwrap();
    progress.unwrap();
    // Move a key from a span that is not yet backed up to one that is complete.
    assert_eq!(call(client, "RENAME key:0299 a"), Reply::ok());
    assert_eq!(call(client, "RING MOVING RATE 100000000 4"), Reply::ok());
    let resumed = json(root, &backup("backup"));
    assert!(resumed["earlier"]["ranges"].as_u64() > Some(0), "{resumed}");
    assert!(
        resumed["transferred"]["ranges"].as_u64() > Some(0),
        "{resumed}"
    );
    assert_eq!(resumed["keys"], 300);

    assert_eq!(json(root, &backup("changed"))["linked"]["ranges"], 0);
    let unchanged = json(root, &backup("unchanged"));
    assert_eq!(unchanged["linked"]["ranges"], unchanged["files"]);

    assert_eq!(call(client, "FLUSHALL"), Reply::ok());
    let restored = json(
        root,
        &format!("restore --from backup --at {}", cluster.address(2)),
    );
    assert_eq!(restored["keys"], 300);
    assert_eq!(call(client, "EXISTS key:0299 key:0000"), Reply::Integer(2));
}

#[cfg(unix)]
#[test]
fn archives_record_flushes_as_commands_and_restore_in_their_mode() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let mut cluster = start(root, 3);
    let client = &mut cluster.connect(1).unwrap();
    for line in [
        "RPUSH foo x",
        "SELECT 2",
        "MSET a 1 b 2",
        "MULTI",
        "FLUSHDB",
        "SET c 3",
        "EXEC",
        "SELECT 0",
        "RENAME foo bar",
    ] {
        call(client, line);
    }
    for node in 0..3 {
        assert_eq!(
            call(&mut cluster.connect(node).unwrap(), "LLEN bar"),
            Reply::Integer(1)
        );
    }
    cluster.stop_all().unwrap();
    let files = fs::read_dir(root.join("node-0/archive/appendonlydir")).unwrap();
    let text =
        |file: fs::DirEntry| String::from_utf8_lossy(&fs::read(file.path()).unwrap()).into_owned();
    let commands: String = files.flatten().map(text).collect();
    assert!(
        commands.contains("FLUSHDB") && !commands.contains("DEL"),
        "{commands}"
    );
    assert_eq!(json(root, "check-archive node-0")[0]["mode"], "standalone");

    // A member cannot apply its log without a quorum, and must not export a stale state.
    let export = tool(root, "export --from node-1 --to stale.rdb")
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&export.stderr).contains("restore --into"),
        "{export:?}"
    );
    assert!(!export.status.success() && !root.join("stale.rdb").exists());

    fs::create_dir(root.join("recovered")).unwrap();
    let output = run(root, "restore --from node-0 --into one");
    assert!(!output.contains("MISSING"), "{output}");
    assert_eq!(json(root, "export --from one --to keys.rdb")["keys"], 2);
    run(
        root,
        "restore --from node-0 --from node-1 --from node-2 --into all",
    );
    run(
        root,
        "restore --from node-0 --from node-1 --into sharded --mode cluster",
    );
    run(root, "import keys.rdb --into imported --mode standalone");
    fs::rename(root.join("node-0/archive"), root.join("recovered/archive")).unwrap();
    for name in ["one", "all", "sharded", "imported", "recovered"] {
        let options = ServerOptions::default().arguments(["--recover-from-archive"]);
        let server = options.start(&root.join(name)).unwrap();
        let client = &mut server.connect().unwrap();
        assert_eq!(mode_of(client) == "cluster", name == "sharded", "{name}");
        assert_eq!(
            call(client, "KEYS *"),
            Reply::Array(vec![Reply::bulk("bar")]),
            "{name}"
        );
        call(client, "SELECT 2");
        assert_eq!(
            call(client, "KEYS *"),
            Reply::Array(vec![Reply::bulk("c")]),
            "{name}"
        );
    }
}
