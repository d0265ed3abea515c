//! Passwords, users and ACL permissions.

use trilith_tests::Reply;

use super::fixture::{Fixture, start, wait_for};
use crate::support::{ClientExt, CommandExt, TextExt, tool};

#[test]
fn commands_require_authentication() {
    let fixture = Fixture::new(&["--requirepass", "first"]);
    let mut client = fixture.connect();
    for line in ["GET k", "PING", "ACL WHOAMI", "SHUTDOWN"] {
        client.assert_reply(line, "NOAUTH Authentication required.");
    }
    let hello = client.query("HELLO 3");
    assert!(hello.starts_with("NOAUTH HELLO must be called"), "{hello}");
    let wrongpass = "WRONGPASS invalid username-password pair or user is disabled.";
    client.assert_reply("AUTH second", wrongpass);
    client.assert_reply("AUTH nobody first", wrongpass);
    client.assert_ok("AUTH first");
    client.assert_ok("SET k v");
    client.assert_reply("ACL WHOAMI", "default");
    let log = client.query("ACL LOG");
    log.assert_contains(&["reason auth", "username nobody"]);
    let mut other = fixture.connect();
    let hello = other.query("HELLO 2 AUTH default first SETNAME me");
    hello.assert_contains(&["server redis"]);
}

#[test]
fn unauthenticated_requests_are_limited_in_size() {
    let fixture = Fixture::new(&["--requirepass", "first"]);
    for (sent, kind) in [("*11\r\n", "multibulk"), ("*2\r\n$20000\r\n", "bulk")] {
        let mut raw = fixture.raw();
        raw.send(sent);
        let expected = format!("-ERR Protocol error: unauthenticated {kind} length\r\n");
        assert_eq!(raw.read_to_end(), expected);
    }
    // The limit does not apply to requests after AUTH, even in the same pipeline.
    let value = "v".repeat(20_000);
    let mut raw = fixture.raw();
    raw.send(format!(
        "AUTH first\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$20000\r\n{value}\r\n"
    ));
    raw.expect("+OK\r\n+OK\r\n");
}

#[test]
fn a_password_survives_a_restart_and_is_never_disclosed() {
    let fixture = Fixture::new(&["--requirepass", "swordfish"]);
    let mut client = fixture.connect();
    client.assert_ok("AUTH swordfish");
    client.assert_ok("CONFIG SET slowlog-log-slower-than 0");
    client.assert_ok("CONFIG SET requirepass dolphin");
    client.assert_ok("ACL SETUSER alex on >porpoise ~* +@all");
    let mut output = String::new();
    for line in [
        "CONFIG GET *",
        "INFO",
        "SLOWLOG GET -1",
        "ACL LIST",
        "CLIENT LIST",
        "ACL LOG",
    ] {
        output += &client.query(line);
    }
    output += &fixture.server.output();
    for secret in ["swordfish", "dolphin", "porpoise"] {
        assert!(!output.contains(secret), "{secret} is shown");
    }
    let Fixture { server, directory } = fixture;
    server.kill().unwrap();
    // A single node adopts the password on its command line. Without one, it keeps the stored password.
    let server = start(directory.path(), &[]);
    let mut client = server.connect().unwrap();
    client.assert_reply("PING", "NOAUTH Authentication required.");
    client.assert_ok("AUTH dolphin");
    client.assert_ok("AUTH alex porpoise");
    server.kill().unwrap();
    let server = start(directory.path(), &["--requirepass", "whale"]);
    wait_for("the new password", || {
        server.connect().unwrap().query("AUTH whale") == "OK"
    });
}

#[test]
fn acls_are_enforced_and_denied_commands_write_nothing() {
    let fixture = Fixture::new(&[]);
    let mut admin = fixture.connect();
    admin.assert_ok("ACL SETUSER alex on >pw ~a:* +get +set +client|id");
    let mut alex = fixture.connect();
    alex.assert_ok("AUTH alex pw");
    alex.assert_ok("SET a:1 v");
    alex.assert_reply("GET a:1", "v");
    alex.assert_reply(
        "SET b:1 v",
        "NOPERM this user has no permissions to access one of the keys used as arguments",
    );
    alex.assert_reply(
        "DEL a:1",
        "NOPERM this user has no permissions to run the 'del' command",
    );
    alex.assert_reply(
        "CLIENT LIST",
        "NOPERM this user has no permissions to run the 'client|list' command",
    );
    assert_eq!(admin.execute("DBSIZE"), Reply::Integer(1));
    admin.assert_reply(
        "ACL DRYRUN alex GET b:1",
        "This user has no permissions to access the 'b:1' key",
    );
    let log = admin.query("ACL LOG 1");
    log.assert_contains(&["reason command", "object client|list"]);
    // ACL changes apply immediately, also to existing connections.
    admin.assert_ok("ACL SETUSER alex +del");
    alex.assert_reply("DEL a:1", "1");
    admin.assert_reply("ACL DELUSER alex", "1");
    wait_for("the deleted user's disconnection", || {
        alex.call(&["PING"]).is_err()
    });
}

#[test]
fn a_queued_command_is_not_run_after_its_permission_is_revoked() {
    let fixture = Fixture::new(&[]);
    let (mut admin, mut alex) = (fixture.connect(), fixture.connect());
    admin.query("ACL SETUSER alex on >pw ~* +@all");
    alex.assert_ok("AUTH alex pw");
    for line in ["MULTI", "SETEX a 100 1", "INCR b"] {
        alex.query(line);
    }
    admin.assert_ok("ACL SETUSER alex -incr");
    let replies = alex.query("EXEC");
    assert!(replies.starts_with("[OK NOPERM "), "{replies}");
    admin.assert_reply("MGET a b", "[1 (nil)]");
    let log = admin.query("ACL LOG 1");
    log.assert_contains(&["context multi object incr"]);
}

#[test]
fn a_subscriber_is_disconnected_when_its_channel_is_revoked() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    client.query("ACL SETUSER alex on >pw +@all &news &more");
    let (mut revoked, mut unaffected) = (fixture.connect(), fixture.connect());
    for (subscriber, channel) in [(&mut revoked, "news"), (&mut unaffected, "more")] {
        subscriber.assert_ok("AUTH alex pw");
        let reply = subscriber.query(&format!("SUBSCRIBE {channel}"));
        assert_eq!(reply, format!("[subscribe {channel} 1]"));
    }
    client.assert_ok("ACL SETUSER alex resetchannels &more");
    assert!(revoked.receive().is_err());
    client.assert_reply("PUBLISH more hi", "1");
    assert!(unaffected.receive().is_ok());
}

#[test]
fn the_tools_authenticate() {
    let fixture = Fixture::new(&["--requirepass", "pw"]);
    let address = fixture.server.address().to_string();
    let status = |variables: &[(&str, &str)]| {
        let mut command = tool(&["cluster", "status", "--at", &address]);
        command.envs(variables.iter().copied());
        command
    };
    status(&[]).fails_with(&["TRILITH_PASSWORD"]);
    status(&[("TRILITH_PASSWORD", "no")]).fails_with(&["WRONGPASS"]);
    for variables in [
        &[("TRILITH_PASSWORD", "pw")][..],
        &[("REDISCLI_AUTH", "pw")],
        &[("TRILITH_USER", "default"), ("TRILITH_PASSWORD", "pw")],
    ] {
        status(variables).succeeds().assert_contains(&["1 member"]);
    }
}

#[test]
fn existing_connections_must_authenticate_once_a_password_is_set() {
    let fixture = Fixture::new(&[]);
    let [mut admin, mut other] = [fixture.connect(), fixture.connect()];
    other.assert_ok("SET k v");
    let [mut subscriber, mut monitor] = [fixture.raw(), fixture.raw()];
    subscriber.send("SUBSCRIBE news\r\n");
    subscriber.expect("*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n");
    monitor.send("MONITOR\r\n");
    monitor.expect("+OK\r\n");
    admin.assert_ok("CONFIG SET requirepass pw");
    let noauth = "NOAUTH Authentication required.";
    other.assert_reply("GET k", noauth);
    // As in Redis, the connection that set the password stays authenticated. Unauthenticated subscribers and monitors
    // receive nothing more.
    admin.assert_ok("SET k secret");
    admin.query("PUBLISH news secret");
    for listener in [subscriber, monitor] {
        let received = listener.read_to_end();
        received.assert_lacks(&["secret"]);
    }
    other.assert_ok("AUTH pw");
    admin.assert_ok("CONFIG SET requirepass another");
    other.assert_reply("GET k", "secret");
    fixture.connect().assert_reply(
        "AUTH pw",
        "WRONGPASS invalid username-password pair or user is disabled.",
    );
}
