//! Passwords, users and ACL permissions.

use trilith_tests::{Reply, server};

use super::fixture::{Fixture, query, query_reply, start, wait_for};

#[test]
fn commands_require_authentication() {
    let fixture = Fixture::new(&["--requirepass", "first"]);
    let mut client = fixture.connect();
    for line in ["GET k", "PING", "ACL WHOAMI", "SHUTDOWN"] {
        assert_eq!(
            query(&mut client, line),
            "NOAUTH Authentication required.",
            "{line}"
        );
    }
    assert!(query(&mut client, "HELLO 3").starts_with("NOAUTH HELLO must be called"));
    let wrongpass = "WRONGPASS invalid username-password pair or user is disabled.";
    assert_eq!(query(&mut client, "AUTH second"), wrongpass);
    assert_eq!(query(&mut client, "AUTH nobody first"), wrongpass);
    assert_eq!(query(&mut client, "AUTH first"), "OK");
    assert_eq!(query(&mut client, "SET k v"), "OK");
    assert_eq!(query(&mut client, "ACL WHOAMI"), "default");
    let log = query(&mut client, "ACL LOG");
    assert!(
        log.contains("reason auth") && log.contains("username nobody"),
        "{log}"
    );
    let hello = query(
        &mut fixture.connect(),
        "HELLO 2 AUTH default first SETNAME me",
    );
    assert!(hello.contains("server redis"), "{hello}");
}

#[test]
fn unauthenticated_requests_are_limited_in_size() {
    let fixture = Fixture::new(&["--requirepass", "first"]);
    for (sent, expected) in [
        (
            "*11\r\n",
            "-ERR Protocol error: unauthenticated multibulk length\r\n",
        ),
        (
            "*2\r\n$20000\r\n",
            "-ERR Protocol error: unauthenticated bulk length\r\n",
        ),
    ] {
        let mut raw = fixture.raw();
        raw.send(sent);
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
    assert_eq!(query(&mut client, "AUTH swordfish"), "OK");
    assert_eq!(
        query(&mut client, "CONFIG SET slowlog-log-slower-than 0"),
        "OK"
    );
    assert_eq!(query(&mut client, "CONFIG SET requirepass dolphin"), "OK");
    assert_eq!(
        query(&mut client, "ACL SETUSER alex on >porpoise ~* +@all"),
        "OK"
    );
    let mut output = String::new();
    for line in [
        "CONFIG GET *",
        "INFO",
        "SLOWLOG GET -1",
        "ACL LIST",
        "CLIENT LIST",
        "ACL LOG",
    ] {
        output += &query(&mut client, line);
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
    assert_eq!(
        query(&mut client, "PING"),
        "NOAUTH Authentication required."
    );
    assert_eq!(query(&mut client, "AUTH dolphin"), "OK");
    assert_eq!(query(&mut client, "AUTH alex porpoise"), "OK");
    server.kill().unwrap();
    let server = start(directory.path(), &["--requirepass", "whale"]);
    wait_for("the new password", || {
        query(&mut server.connect().unwrap(), "AUTH whale") == "OK"
    });
}

#[test]
fn acls_are_enforced_and_denied_commands_write_nothing() {
    let fixture = Fixture::new(&[]);
    let mut admin = fixture.connect();
    assert_eq!(
        query(
            &mut admin,
            "ACL SETUSER alex on >pw ~a:* +get +set +client|id"
        ),
        "OK"
    );
    let mut alex = fixture.connect();
    assert_eq!(query(&mut alex, "AUTH alex pw"), "OK");
    assert_eq!(query(&mut alex, "SET a:1 v"), "OK");
    assert_eq!(query(&mut alex, "GET a:1"), "v");
    assert_eq!(
        query(&mut alex, "SET b:1 v"),
        "NOPERM this user has no permissions to access one of the keys used as arguments"
    );
    assert_eq!(
        query(&mut alex, "DEL a:1"),
        "NOPERM this user has no permissions to run the 'del' command"
    );
    assert_eq!(
        query(&mut alex, "CLIENT LIST"),
        "NOPERM this user has no permissions to run the 'client|list' command"
    );
    assert_eq!(query_reply(&mut admin, "DBSIZE"), Reply::Integer(1));
    assert_eq!(
        query(&mut admin, "ACL DRYRUN alex GET b:1"),
        "This user has no permissions to access the 'b:1' key"
    );
    let log = query(&mut admin, "ACL LOG 1");
    assert!(
        log.contains("reason command") && log.contains("object client|list"),
        "{log}"
    );
    // ACL changes apply immediately, also to existing connections.
    assert_eq!(query(&mut admin, "ACL SETUSER alex +del"), "OK");
    assert_eq!(query(&mut alex, "DEL a:1"), "1");
    assert_eq!(query(&mut admin, "ACL DELUSER alex"), "1");
    wait_for("the deleted user's disconnection", || {
        alex.call(&["PING"]).is_err()
    });
}

#[test]
fn a_queued_command_is_not_run_after_its_permission_is_revoked() {
    let fixture = Fixture::new(&[]);
    let (mut admin, mut alex) = (fixture.connect(), fixture.connect());
    query(&mut admin, "ACL SETUSER alex on >pw ~* +@all");
    assert_eq!(query(&mut alex, "AUTH alex pw"), "OK");
    for line in ["MULTI", "SETEX a 100 1", "INCR b"] {
        query(&mut alex, line);
    }
    assert_eq!(query(&mut admin, "ACL SETUSER alex -incr"), "OK");
    let replies = query(&mut alex, "EXEC");
    assert!(replies.starts_with("[OK NOPERM "), "{replies}");
    assert_eq!(query(&mut admin, "MGET a b"), "[1 (nil)]");
    let log = query(&mut admin, "ACL LOG 1");
    assert!(log.contains("context multi object incr"), "{log}");
}

#[test]
fn a_subscriber_is_disconnected_when_its_channel_is_revoked() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    query(&mut client, "ACL SETUSER alex on >pw +@all &news &more");
    let (mut revoked, mut unaffected) = (fixture.connect(), fixture.connect());
    for (subscriber, channel) in [(&mut revoked, "news"), (&mut unaffected, "more")] {
        assert_eq!(query(subscriber, "AUTH alex pw"), "OK");
        let reply = query(subscriber, &format!("SUBSCRIBE {channel}"));
        assert_eq!(reply, format!("[subscribe {channel} 1]"));
    }
    let changed = query(&mut client, "ACL SETUSER alex resetchannels &more");
    assert_eq!(changed, "OK");
    assert!(revoked.receive().is_err());
    assert_eq!(query(&mut client, "PUBLISH more hi"), "1");
    assert!(unaffected.receive().is_ok());
}

#[test]
fn the_tools_authenticate() {
    let fixture = Fixture::new(&["--requirepass", "pw"]);
    let status = |variables: &[(&str, &str)]| {
        let output = std::process::Command::new(server::binary().unwrap())
            .args([
                "cluster",
                "status",
                "--at",
                &fixture.server.address().to_string(),
            ])
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        let printed = [output.stdout, output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8_lossy(&printed).into_owned(),
        )
    };
    let (succeeded, output) = status(&[]);
    assert!(
        !succeeded && output.contains("TRILITH_PASSWORD"),
        "{output}"
    );
    let (succeeded, output) = status(&[("TRILITH_PASSWORD", "no")]);
    assert!(!succeeded && output.contains("WRONGPASS"), "{output}");
    for variables in [
        &[("TRILITH_PASSWORD", "pw")][..],
        &[("REDISCLI_AUTH", "pw")],
        &[("TRILITH_USER", "default"), ("TRILITH_PASSWORD", "pw")],
    ] {
        let (succeeded, output) = status(variables);
        assert!(succeeded && output.contains("1 member"), "{output}");
    }
}

#[test]
fn existing_connections_must_authenticate_once_a_password_is_set() {
    let fixture = Fixture::new(&[]);
    let [mut admin, mut other] = [fixture.connect(), fixture.connect()];
    assert_eq!(query(&mut other, "SET k v"), "OK");
    let [mut subscriber, mut monitor] = [fixture.raw(), fixture.raw()];
    subscriber.send("SUBSCRIBE news\r\n");
    subscriber.expect("*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n");
    monitor.send("MONITOR\r\n");
    monitor.expect("+OK\r\n");
    assert_eq!(query(&mut admin, "CONFIG SET requirepass pw"), "OK");
    let noauth = "NOAUTH Authentication required.";
    assert_eq!(query(&mut other, "GET k"), noauth);
    // As in Redis, the connection that set the password stays authenticated. Unauthenticated subscribers and monitors
    // receive nothing more.
    assert_eq!(query(&mut admin, "SET k secret"), "OK");
    query(&mut admin, "PUBLISH news secret");
    for listener in [subscriber, monitor] {
        let received = listener.read_to_end();
        assert!(!received.contains("secret"), "{received}");
    }
    assert_eq!(query(&mut other, "AUTH pw"), "OK");
    assert_eq!(query(&mut admin, "CONFIG SET requirepass another"), "OK");
    assert_eq!(query(&mut other, "GET k"), "secret");
    assert_eq!(
        query(&mut fixture.connect(), "AUTH pw"),
        "WRONGPASS invalid username-password pair or user is disabled."
    );
}
