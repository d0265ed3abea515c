//! Passwords, users and what they may do.

use trilith_tests::{Reply, server};

use super::trial::{Trial, ask, await_that, say, start};

#[test]
fn a_password_is_asked_for_before_anything_else() {
    let trial = Trial::new(&["--requirepass", "first"]);
    let mut client = trial.connect();
    for line in ["GET k", "PING", "ACL WHOAMI", "SHUTDOWN"] {
        assert_eq!(
            say(&mut client, line),
            "NOAUTH Authentication required.",
            "{line}"
        );
    }
    assert!(say(&mut client, "HELLO 3").starts_with("NOAUTH HELLO must be called"));
    let wrong = "WRONGPASS invalid username-password pair or user is disabled.";
    assert_eq!(say(&mut client, "AUTH second"), wrong);
    assert_eq!(say(&mut client, "AUTH nobody first"), wrong);
    assert_eq!(say(&mut client, "AUTH first"), "OK");
    assert_eq!(say(&mut client, "SET k v"), "OK");
    assert_eq!(say(&mut client, "ACL WHOAMI"), "default");
    let log = say(&mut client, "ACL LOG");
    assert!(
        log.contains("reason auth") && log.contains("username nobody"),
        "{log}"
    );
    let hello = say(
        &mut trial.connect(),
        "HELLO 2 AUTH default first SETNAME me",
    );
    assert!(hello.contains("server redis"), "{hello}");
}

#[test]
fn strangers_can_say_no_more_than_a_password() {
    let trial = Trial::new(&["--requirepass", "first"]);
    for (sent, told) in [
        (
            "*11\r\n",
            "-ERR Protocol error: unauthenticated multibulk length\r\n",
        ),
        (
            "*2\r\n$20000\r\n",
            "-ERR Protocol error: unauthenticated bulk length\r\n",
        ),
    ] {
        let mut raw = trial.raw();
        raw.send(sent);
        assert_eq!(raw.rest(), told);
    }
    // What follows the password is not held to that, though it came with it.
    let value = "v".repeat(20_000);
    let mut raw = trial.raw();
    raw.send(format!(
        "AUTH first\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$20000\r\n{value}\r\n"
    ));
    raw.expect("+OK\r\n+OK\r\n");
}

#[test]
fn a_password_outlives_the_node_and_is_never_shown() {
    let trial = Trial::new(&["--requirepass", "swordfish"]);
    let mut client = trial.connect();
    assert_eq!(say(&mut client, "AUTH swordfish"), "OK");
    assert_eq!(
        say(&mut client, "CONFIG SET slowlog-log-slower-than 0"),
        "OK"
    );
    assert_eq!(say(&mut client, "CONFIG SET requirepass dolphin"), "OK");
    assert_eq!(
        say(&mut client, "ACL SETUSER alex on >porpoise ~* +@all"),
        "OK"
    );
    let mut seen = String::new();
    for line in [
        "CONFIG GET *",
        "INFO",
        "SLOWLOG GET -1",
        "ACL LIST",
        "CLIENT LIST",
        "ACL LOG",
    ] {
        seen += &say(&mut client, line);
    }
    seen += &trial.server.output();
    for secret in ["swordfish", "dolphin", "porpoise"] {
        assert!(!seen.contains(secret), "{secret} is shown");
    }
    let Trial { server, directory } = trial;
    server.kill().unwrap();
    // A node that is alone takes a password that it is started with; without one it keeps what it has.
    let server = start(directory.path(), &[]);
    let mut client = server.connect().unwrap();
    assert_eq!(say(&mut client, "PING"), "NOAUTH Authentication required.");
    assert_eq!(say(&mut client, "AUTH dolphin"), "OK");
    assert_eq!(say(&mut client, "AUTH alex porpoise"), "OK");
    server.kill().unwrap();
    let server = start(directory.path(), &["--requirepass", "whale"]);
    await_that("the new password", || {
        say(&mut server.connect().unwrap(), "AUTH whale") == "OK"
    });
}

#[test]
fn users_do_what_they_may_and_nothing_is_written_otherwise() {
    let trial = Trial::new(&[]);
    let mut admin = trial.connect();
    assert_eq!(
        say(
            &mut admin,
            "ACL SETUSER alex on >pw ~a:* +get +set +client|id"
        ),
        "OK"
    );
    let mut alex = trial.connect();
    assert_eq!(say(&mut alex, "AUTH alex pw"), "OK");
    assert_eq!(say(&mut alex, "SET a:1 v"), "OK");
    assert_eq!(say(&mut alex, "GET a:1"), "v");
    assert_eq!(
        say(&mut alex, "SET b:1 v"),
        "NOPERM this user has no permissions to access one of the keys used as arguments"
    );
    assert_eq!(
        say(&mut alex, "DEL a:1"),
        "NOPERM this user has no permissions to run the 'del' command"
    );
    assert_eq!(
        say(&mut alex, "CLIENT LIST"),
        "NOPERM this user has no permissions to run the 'client|list' command"
    );
    assert_eq!(ask(&mut admin, "DBSIZE"), Reply::Integer(1));
    assert_eq!(
        say(&mut admin, "ACL DRYRUN alex GET b:1"),
        "This user has no permissions to access the 'b:1' key"
    );
    let log = say(&mut admin, "ACL LOG 1");
    assert!(
        log.contains("reason command") && log.contains("object client|list"),
        "{log}"
    );
    // A change counts at once, for connections that stand, too.
    assert_eq!(say(&mut admin, "ACL SETUSER alex +del"), "OK");
    assert_eq!(say(&mut alex, "DEL a:1"), "1");
    assert_eq!(say(&mut admin, "ACL DELUSER alex"), "1");
    await_that("the end of a user's connection", || {
        alex.call(&["PING"]).is_err()
    });
}

#[test]
fn what_was_gathered_is_not_run_once_it_is_forbidden() {
    let trial = Trial::new(&[]);
    let (mut admin, mut alex) = (trial.connect(), trial.connect());
    say(&mut admin, "ACL SETUSER alex on >pw ~* +@all");
    assert_eq!(say(&mut alex, "AUTH alex pw"), "OK");
    for line in ["MULTI", "SETEX a 100 1", "INCR b"] {
        say(&mut alex, line);
    }
    assert_eq!(say(&mut admin, "ACL SETUSER alex -incr"), "OK");
    let replies = say(&mut alex, "EXEC");
    assert!(replies.starts_with("[OK NOPERM "), "{replies}");
    assert_eq!(say(&mut admin, "MGET a b"), "[1 (nil)]");
    let log = say(&mut admin, "ACL LOG 1");
    assert!(log.contains("context multi object incr"), "{log}");
}

#[test]
fn a_subscriber_ends_with_the_right_to_hear() {
    let trial = Trial::new(&[]);
    let mut client = trial.connect();
    say(&mut client, "ACL SETUSER alex on >pw +@all &news &more");
    let (mut revoked, mut spared) = (trial.connect(), trial.connect());
    for (subscriber, channel) in [(&mut revoked, "news"), (&mut spared, "more")] {
        assert_eq!(say(subscriber, "AUTH alex pw"), "OK");
        let told = say(subscriber, &format!("SUBSCRIBE {channel}"));
        assert_eq!(told, format!("[subscribe {channel} 1]"));
    }
    let changed = say(&mut client, "ACL SETUSER alex resetchannels &more");
    assert_eq!(changed, "OK");
    assert!(revoked.receive().is_err());
    assert_eq!(say(&mut client, "PUBLISH more hi"), "1");
    assert!(spared.receive().is_ok());
}

#[test]
fn the_tools_authenticate() {
    let trial = Trial::new(&["--requirepass", "pw"]);
    let status = |variables: &[(&str, &str)]| {
        let output = std::process::Command::new(server::binary().unwrap())
            .args([
                "cluster",
                "status",
                "--at",
                &trial.server.address().to_string(),
            ])
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        let said = [output.stdout, output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8_lossy(&said).into_owned(),
        )
    };
    let (is_done, said) = status(&[]);
    assert!(!is_done && said.contains("TRILITH_PASSWORD"), "{said}");
    let (is_done, said) = status(&[("TRILITH_PASSWORD", "no")]);
    assert!(!is_done && said.contains("WRONGPASS"), "{said}");
    for variables in [
        &[("TRILITH_PASSWORD", "pw")][..],
        &[("REDISCLI_AUTH", "pw")],
        &[("TRILITH_USER", "default"), ("TRILITH_PASSWORD", "pw")],
    ] {
        let (is_done, said) = status(variables);
        assert!(is_done && said.contains("1 member"), "{said}");
    }
}

#[test]
fn connections_from_before_the_password_have_to_show_it() {
    let trial = Trial::new(&[]);
    let [mut admin, mut other] = [trial.connect(), trial.connect()];
    assert_eq!(say(&mut other, "SET k v"), "OK");
    let [mut subscriber, mut monitor] = [trial.raw(), trial.raw()];
    subscriber.send("SUBSCRIBE news\r\n");
    subscriber.expect("*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n");
    monitor.send("MONITOR\r\n");
    monitor.expect("+OK\r\n");
    assert_eq!(say(&mut admin, "CONFIG SET requirepass pw"), "OK");
    let refused = "NOAUTH Authentication required.";
    assert_eq!(say(&mut other, "GET k"), refused);
    // The connection that has set it goes on, as with Redis; one that has not shown it hears nothing of what others do.
    assert_eq!(say(&mut admin, "SET k secret"), "OK");
    say(&mut admin, "PUBLISH news secret");
    for listener in [subscriber, monitor] {
        let heard = listener.rest();
        assert!(!heard.contains("secret"), "{heard}");
    }
    assert_eq!(say(&mut other, "AUTH pw"), "OK");
    assert_eq!(say(&mut admin, "CONFIG SET requirepass another"), "OK");
    assert_eq!(say(&mut other, "GET k"), "secret");
    assert_eq!(
        say(&mut trial.connect(), "AUTH pw"),
        "WRONGPASS invalid username-password pair or user is disabled."
    );
}
