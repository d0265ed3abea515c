//! CONFIG and the configuration file.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use trilith_tests::{Client, Reply, Server, ServerOptions};

use super::fixture::{Fixture, start, wait_for};
use crate::support::{ClientExt, TextExt, split_args};

#[test]
fn config_set_is_atomic() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    for (line, expected) in [
        (
            "CONFIG SET timeout 5 foo 1",
            "ERR Unknown option or number of arguments for CONFIG SET - 'foo'",
        ),
        (
            "CONFIG SET timeout 5 databases 3",
            "ERR CONFIG SET failed (possibly related to argument 'databases') - can't set immutable config",
        ),
        (
            "CONFIG SET timeout 5 maxclients 0",
            "ERR CONFIG SET failed (possibly related to argument 'maxclients') - argument must be between 1 and 1000000 inclusive",
        ),
        (
            "CONFIG SET timeout 1 timeout 2",
            "ERR CONFIG SET failed (possibly related to argument 'timeout') - duplicate parameter",
        ),
        ("CONFIG SET timeout 1 foo", "ERR syntax error"),
        ("CONFIG GET timeout", "[timeout 0]"),
        ("CONFIG SET timeout 600 maxmemory-clients 5mb", "OK"),
        ("CONFIG GET timeout", "[timeout 600]"),
        ("CONFIG GET maxmemory-cl*", "[maxmemory-clients 5242880]"),
        (
            "CONFIG REWRITE",
            "ERR The server is running without a config file",
        ),
        (
            "CONFIG GET maxmemory-policy",
            "[maxmemory-policy noeviction]",
        ),
        (
            "CONFIG SET maxmemory 64mb maxmemory-policy noeviction",
            "OK",
        ),
        (
            "CONFIG SET maxmemory much",
            "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a memory value",
        ),
        (
            "CONFIG SET maxmemory-policy lru",
            "ERR CONFIG SET failed (possibly related to argument 'maxmemory-policy') - argument(s) must be one of the following: noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu, volatile-random, volatile-ttl",
        ),
        ("CONFIG GET save", "[save 300 1]"),
        ("CONFIG SET save 900", "OK"),
        ("CONFIG GET save", "[save 900 1]"),
        ("CONFIG SET maxclients 1", "OK"),
    ] {
        assert_eq!(client.query(line), expected, "{line}");
    }
    let reply = fixture.raw().read_to_end();
    assert_eq!(reply, "-ERR max number of clients reached\r\n");
}

#[test]
fn a_config_file_is_read_and_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("trilith.toml");
    let text = "# Mine.\ntimeout = 500\nslowlog-max-len = 7\nrequirepass = \"pw\"\n";
    std::fs::write(&path, text).unwrap();
    let file = path.display().to_string();
    let args = ["--config", &file, "--slowlog-max-len", "9"];
    let server = start(directory.path(), &args);
    let mut client = server.connect().unwrap();
    client.assert_ok("AUTH pw");
    client.assert_reply("CONFIG GET timeout", "[timeout 500]");
    client.assert_reply("CONFIG GET slowlog-max-len", "[slowlog-max-len 9]");
    client.assert_ok("CONFIG SET timeout 400 tcp-keepalive 60");
    client.assert_ok("CONFIG REWRITE");
    server.kill().unwrap();
    let written = std::fs::read_to_string(&path).unwrap();
    assert_eq!(
        written,
        "# Mine.\ntimeout = 400\nslowlog-max-len = 7\nrequirepass = \"pw\"\ntcp-keepalive = 60\n"
    );
    let server = start(directory.path(), &["--config", &file]);
    let mut client = server.connect().unwrap();
    client.assert_ok("AUTH pw");
    client.assert_reply("CONFIG GET timeout", "[timeout 400]");
}

#[test]
fn replace_and_stall_timeout_come_from_the_file_and_are_immutable() {
    for text in [
        "replace = \"yes\"\nstall-timeout = \"1m\"\n",
        "replace yes\nstall-timeout 60\n",
    ] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("settings");
        fs::write(&path, text).unwrap();
        let server = start(directory.path(), &["--config", path.to_str().unwrap()]);
        let mut client = server.connect().unwrap();
        for (name, value, other) in [("replace", "yes", "no"), ("stall-timeout", "60", "9")] {
            let error = client.query(&format!("CONFIG SET {name} {other}"));
            assert!(error.ends_with("can't set immutable config"), "{error}");
            let reply = client.query(&format!("CONFIG GET {name}"));
            assert_eq!(reply, format!("[{name} {value}]"));
        }
        client.assert_ok("CONFIG SET timeout 400");
        client.assert_ok("CONFIG REWRITE");
        let written = fs::read_to_string(&path).unwrap();
        assert!(written.starts_with(text), "{written}");
        written.assert_contains(&["400"]);
    }
}

/// Starts the server like a service: as a user that may write only to its own directory.
fn start_as_nobody(directory: &Path, settings: &Path) -> Server {
    const NOBODY: u32 = 65_534;
    let mut options = ServerOptions::default()
        .arguments(["--memory", "64mb", "--config"])
        .arguments([settings.display().to_string()]);
    // Root ignores file permissions, so drop privileges.
    if fs::metadata("/proc/self").unwrap().uid() == 0 {
        chown(directory, Some(NOBODY), Some(NOBODY)).unwrap();
        let setpriv = "setpriv --reuid=65534 --regid=65534 --clear-groups";
        options = options.launcher(split_args(setpriv));
    }
    options.start(&directory.join("store")).unwrap()
}

#[test]
fn changes_persist_when_the_config_file_is_read_only() {
    let etc = tempfile::tempdir().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let settings = etc.path().join("trilith.toml");
    let text = "timeout = 500\nslowlog-max-len = 7\n";
    fs::write(&settings, text).unwrap();
    fs::set_permissions(etc.path(), fs::Permissions::from_mode(0o555)).unwrap();

    for (current, updated) in [("500", "400"), ("400", "300")] {
        let server = start_as_nobody(directory.path(), &settings);
        let mut client = server.connect().unwrap();
        let expected = |value| format!("[timeout {value}]");
        assert_eq!(client.query("CONFIG GET timeout"), expected(current));
        let set = format!("CONFIG SET timeout {updated}");
        client.assert_ok(&set);
        client.assert_ok("CONFIG REWRITE");
        server.kill().unwrap();

        let server = start_as_nobody(directory.path(), &settings);
        let mut client = server.connect().unwrap();
        assert_eq!(client.query("CONFIG GET timeout"), expected(updated));
        client.assert_reply("CONFIG GET slowlog-max-len", "[slowlog-max-len 7]");
        server.kill().unwrap();
    }
    assert_eq!(fs::read_to_string(&settings).unwrap(), text);
    // Otherwise the directory could not be removed.
    fs::set_permissions(etc.path(), fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn a_redis_conf_is_rewritten_in_its_own_format() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf");
    std::fs::write(&path, "# Mine.\r\ntimeout 5m\r\nio-threads 1\r\n").unwrap();
    let file = path.display().to_string();
    let server = start(directory.path(), &["--config", &file]);
    let mut client = server.connect().unwrap();
    client.assert_reply("CONFIG GET timeout", "[timeout 300]");
    client.assert_ok("CONFIG SET timeout 400");
    client.assert_ok("CONFIG REWRITE");
    let written = std::fs::read_to_string(&path).unwrap();
    assert_eq!(written, "# Mine.\r\ntimeout 400\r\nio-threads 1\r\n");
    let warning = format!("unsupported directives in {file}: io-threads (line 3)");
    server.output().assert_contains(&[&warning]);
}

#[test]
fn a_revoked_password_is_not_written_to_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf");
    fs::write(&path, "requirepass old\n").unwrap();
    let server = start(directory.path(), &["--config", &path.display().to_string()]);
    let mut client = server.connect().unwrap();
    client.assert_ok("AUTH old");
    client.assert_ok("CONFIG SET requirepass mid");
    client.assert_ok("ACL SETUSER default resetpass >new");
    assert!(client.query("CONFIG REWRITE").contains("was revoked"));
    client.assert_ok("CONFIG SET requirepass new");
    client.assert_ok("CONFIG REWRITE");
    assert_eq!(fs::read_to_string(&path).unwrap(), "requirepass \"new\"\n");
}

#[test]
fn the_memory_budget_changes_while_the_node_runs() {
    const VALUES: usize = 10_000;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("trilith.toml");
    fs::write(&path, "memory = \"64mb\"\n").unwrap();
    let options = ServerOptions::default()
        .appendfsync("no")
        .arguments(["--config".to_owned(), path.display().to_string()]);
    let server = options.start(&directory.path().join("store")).unwrap();
    let mut client = server.connect().unwrap();
    let value = vec![7; 3500];
    for from in (0..VALUES).step_by(100) {
        let set = |n: usize| vec![b"SET".to_vec(), n.to_string().into_bytes(), value.clone()];
        let batch: Vec<_> = (from..from + 100).map(set).collect();
        client.pipeline(&batch).unwrap();
    }
    let metric = |client: &mut Client, name| client.field::<u64>("INFO memory", name).unwrap();
    const MIB: u64 = 1 << 20;
    assert!(metric(&mut client, "used_memory") > 28 * MIB);
    client.assert_ok("CONFIG SET maxmemory 32mb");
    client.assert_reply("CONFIG GET maxmemory", "[maxmemory 33554432]");
    assert_eq!(metric(&mut client, "maxmemory"), 32 * MIB);
    wait_for("less memory", || {
        metric(&mut client, "used_memory") <= 27 * MIB
    });
    for n in (0..VALUES).step_by(97) {
        let read = client.call(&["GET", &n.to_string()]).unwrap();
        assert!(read == Reply::Bulk(value.clone()), "{n}");
    }
    assert!(metric(&mut client, "used_memory") <= 27 * MIB);

    client.assert_ok("CONFIG SET maxmemory 0");
    assert_eq!(metric(&mut client, "maxmemory"), 64 * MIB);
    client.assert_ok("CONFIG SET maxmemory 128mb");
    client.assert_ok("CONFIG REWRITE");
    let written = || fs::read_to_string(&path).unwrap();
    assert_eq!(written(), "memory = \"134217728\"\n");
    client.assert_ok("CONFIG SET maxmemory 64mb");
    client.assert_ok("CONFIG REWRITE");
    assert_eq!(written(), "memory = \"67108864\"\n");
    client.assert_ok("CONFIG SET maxmemory 128mb");
    client.assert_ok("CONFIG REWRITE");
    drop(server);
    assert_eq!(written(), "memory = \"134217728\"\n");
    let server = options.start(&directory.path().join("store")).unwrap();
    let mut client = server.connect().unwrap();
    assert_eq!(metric(&mut client, "maxmemory"), 128 * MIB);
}

#[test]
fn multiple_save_points_trigger_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf");
    fs::write(&path, "save 3600 1\nsave 300 100\n# Mine.\nsave 60 10000\n").unwrap();
    let file = path.display().to_string();
    let server = start(directory.path(), &["--config", &file]);
    let mut client = server.connect().unwrap();
    client.assert_reply("CONFIG GET save", "[save 3600 1 300 100 60 10000]");
    let mut set = |points: &str| client.query_args(&["CONFIG", "SET", "save", points]);
    let error = set("60 1 300");
    error.assert_contains(&["'save') - Invalid save parameters"]);
    assert_eq!(set(""), "OK");
    client.assert_reply("CONFIG GET save", "[save ]");

    // Set a save point that is reached almost immediately.
    client.assert_ok("SET k v");
    let points = ["CONFIG", "SET", "save", "3600 1 1 2"];
    assert_eq!(client.query_args(&points), "OK");
    let has_saved = |client: &mut Client| client.query("INFO persistence").contains("rdb_saves:1");
    assert!(!has_saved(&mut client));
    client.assert_ok("SET k w");
    wait_for("a snapshot", || has_saved(&mut client));
    client.assert_ok("CONFIG REWRITE");
    let written = fs::read_to_string(&path).unwrap();
    assert_eq!(written, "# Mine.\nsave 3600 1 1 2\n");
}

#[test]
fn the_json_log_has_one_object_per_line() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path(), &["--log-format", "json"]);
    let log = server.output();
    let parse = |line| serde_json::from_str::<serde_json::Value>(line).expect(line);
    let messages = Vec::from_iter(log.lines().map(|line| parse(line)["message"].take()));
    let ready = "ready for Redis clients".into();
    assert!(messages.contains(&ready), "{log}");
}
