//! Rules and what they let through. The texts are those of redis-server 7.0.

use std::sync::Arc;

use trilith_redis::command::Reply;
use trilith_redis::command::table::find;

use super::Users;
use super::check::Denied;
use super::identity::Refusal;
use super::password::Digest;
use super::rules::{apply, join_selectors};
use super::user::User;
use super::users::UsersStatus;
use crate::Hub;
use crate::tests::{SETTINGS, TestHost, words};

fn changed(mut user: User, rules: &str) -> Result<User, String> {
    let words: Vec<String> = rules.split_whitespace().map(Into::into).collect();
    for rule in join_selectors(&words).map_err(|mistake| mistake.to_string())? {
        apply(&mut user, &rule).map_err(|mistake| mistake.to_string())?;
    }
    Ok(user)
}

fn user(rules: &str) -> User {
    changed(User::new("alex"), rules).unwrap()
}

fn check(user: &User, line: &str) -> Result<(), Denied> {
    let words = words(line);
    let spec = find(&words[0]).unwrap();
    assert!(spec.accepts(words.len()), "{line}");
    user.check(spec, &words)
}

#[test]
fn rules_are_described_so_that_they_can_be_read_again() {
    let digest = "#30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4";
    for (rules, shown) in [
        ("", "off resetchannels -@all"),
        ("on nopass ~* &* +@all", "on nopass ~* &* +@all"),
        (
            "on >pw ~a:* &ch* +@read +config|get",
            &format!("on {digest} ~a:* resetchannels &ch* -@all +@read +config|get"),
        ),
        (
            "on nopass %R~x %W~y %RW~z allchannels (+set ~k)",
            "on nopass %R~x %W~y ~z &* -@all (~k resetchannels -@all +set)",
        ),
        ("+get -get +get", "off resetchannels -@all +get"),
        ("+config|get -config", "off resetchannels -@all -config"),
        ("+@all +client|id", "off resetchannels +@all"),
        ("%R~a %W~a", "off ~a resetchannels -@all"),
        ("on >pw reset", "off resetchannels -@all"),
        ("(+get ~a) clearselectors", "off resetchannels -@all"),
        ("nopass >pw", &format!("off {digest} resetchannels -@all")),
        (">pw <pw", "off resetchannels -@all"),
    ] {
        let user = user(rules);
        assert_eq!(user.describe(), shown, "{rules}");
        assert_eq!(User::read("alex", shown), Ok(user), "{rules}");
    }
}

#[test]
fn mistakes_are_named_and_passwords_are_not() {
    let all = "Adding a pattern after the * pattern";
    for (rules, what) in [
        ("foo", "Error in ACL SETUSER modifier 'foo': Syntax error"),
        (
            "+nope",
            "Error in ACL SETUSER modifier '+nope': Unknown command or category name in ACL",
        ),
        ("+@nope", "'+@nope': Unknown"),
        ("+config|nope", "'+config|nope': Unknown"),
        ("%X~a", "'%X~a': Syntax error"),
        ("%~a", "'%~a': Syntax error"),
        ("~* ~b", all),
        ("&* &b", all),
        (
            "<secret",
            "'<(redacted)': The password you are trying to remove",
        ),
        ("#zz", "The password hash must be exactly 64 characters"),
        (
            "on (+get",
            "Unmatched parenthesis in acl selector starting at '(+get'.",
        ),
        ("(+nope)", "'(+nope)': Unknown"),
    ] {
        let mistake = changed(User::new("alex"), rules).unwrap_err();
        assert!(mistake.contains(what), "{rules}: {mistake}");
        assert!(!mistake.contains("secret"), "{mistake}");
    }
}

#[test]
fn commands_are_allowed_by_name_subcommand_and_category() {
    let reader = user("~* +@read +config|get -strlen");
    assert_eq!(check(&reader, "GET a"), Ok(()));
    assert_eq!(check(&reader, "CONFIG GET a"), Ok(()));
    for line in ["SET a 1", "STRLEN a", "CONFIG SET a b", "CONFIG RESETSTAT"] {
        assert_eq!(check(&reader, line), Err(Denied::Command), "{line}");
    }
    let careful = user("~* +@all -@dangerous");
    assert_eq!(check(&careful, "CLIENT ID"), Ok(()));
    assert_eq!(check(&careful, "ACL WHOAMI"), Ok(()));
    for line in [
        "KEYS *",
        "CLIENT KILL a:1",
        "ACL SETUSER a",
        "SHUTDOWN",
        "RING STATUS",
    ] {
        assert_eq!(check(&careful, line), Err(Denied::Command), "{line}");
    }
}

#[test]
fn keys_are_allowed_by_pattern_and_by_what_is_done_with_them() {
    let user = user("+@all %R~r:* %W~w:* ~b:*");
    for line in [
        "GET r:1",
        "SET w:1 1",
        "INCR b:1",
        "MSET w:1 1 b:1 2",
        "SET b:1 1 GET",
        "STRLEN w:1",
        "BITFIELD r:1 GET u8 0",
        "EXPLAIN GET r:1",
        "EXPLAIN FIELDS GET r:1",
        "PING",
        "SCAN 0",
    ] {
        assert_eq!(check(&user, line), Ok(()), "{line}");
    }
    for (line, at) in [
        ("GET w:1", 1),
        ("GET x", 1),
        ("SET r:1 1", 1),
        ("SET w:1 1 GET", 1),
        ("INCR w:1", 1),
        ("MSET w:1 1 r:1 2", 3),
        ("GETDEL r:1", 1),
        ("TTL w:1", 1),
        ("EXPIRETIME w:1", 1),
        ("BITFIELD r:1 GET u8 0 SET u8 0 1", 1),
        ("EXPLAIN GET w:1", 2),
        ("EXPLAIN FIELDS GET w:1", 3),
    ] {
        assert_eq!(check(&user, line), Err(Denied::Key(at)), "{line}");
    }
}

#[test]
fn one_selector_has_to_allow_all_of_a_command() {
    let user = user("+get ~a (+set ~b)");
    assert_eq!(check(&user, "GET a"), Ok(()));
    assert_eq!(check(&user, "SET b 1"), Ok(()));
    assert_eq!(check(&user, "SET a 1"), Err(Denied::Key(1)));
    assert_eq!(check(&user, "DEL a"), Err(Denied::Command));
}

#[test]
fn channels_are_allowed_by_pattern_and_patterns_as_they_are() {
    let user = user("+@all &news:*");
    assert_eq!(check(&user, "SUBSCRIBE news:1 news:2"), Ok(()));
    assert_eq!(check(&user, "PSUBSCRIBE news:*"), Ok(()));
    assert_eq!(check(&user, "PUBLISH news:1 other"), Ok(()));
    assert_eq!(check(&user, "SUBSCRIBE news:1 x"), Err(Denied::Channel(2)));
    assert_eq!(check(&user, "PSUBSCRIBE news:1*"), Err(Denied::Channel(1)));
}

#[test]
fn passwords_identify_users() {
    let shows = |user: &User, password: &[u8]| user.is_shown_by(&Digest::of(password));
    let one = user("on >one >two");
    assert!(shows(&one, b"one") && shows(&one, b"two"));
    assert!(!shows(&one, b"three") && !shows(&one, b""));
    assert!(shows(&user("on nopass"), b"any"));
    assert!(!shows(&user("off >one"), b"one"));
    assert!(!shows(&user("on"), b""));
}

/// A node that has just been started.
fn starting() -> Arc<Hub> {
    Hub::new(
        Box::<TestHost>::default(),
        super::rules_of_default(b"outdated"),
        SETTINGS,
    )
}

fn default_with(rules: &str) -> Users {
    Users::from([("default".to_owned(), user(rules).describe())])
}

fn refused(hub: &Hub, identity: &mut super::Identity, line: &str) -> Option<String> {
    match hub.access.refuse(identity, &words(line))? {
        Refusal::Unauthenticated(Reply::Error(text)) => Some(text[..6].to_owned()),
        _ => panic!("{line}: refused otherwise"),
    }
}

#[test]
fn nobody_is_let_in_before_the_users_are_known() {
    let hub = starting();
    let mut identity = hub.access.anonymous();
    for line in ["PING", "AUTH outdated", "GET k", "ACL WHOAMI"] {
        let told = refused(&hub, &mut identity, line);
        assert_eq!(told.as_deref(), Some("LOADIN"), "{line}");
    }
    assert!(!hub.access.is_open());
    hub.set_users(
        UsersStatus::Remembered,
        1,
        default_with("on >pw ~* &* +@all"),
    );
    assert_eq!(
        refused(&hub, &mut identity, "PING").as_deref(),
        Some("NOAUTH")
    );
    assert!(
        !hub.access
            .authenticate(&mut identity, b"default", b"outdated")
    );
    assert!(hub.access.authenticate(&mut identity, b"default", b"pw"));
    assert_eq!(refused(&hub, &mut identity, "PING"), None);
}

#[test]
fn connections_let_in_by_older_users_have_to_be_let_in_by_the_present_ones() {
    let (open, old, new) = ("on nopass ~* +@all", "on >old ~* +@all", "on >new ~* +@all");
    for (before, password, after, stays) in [
        (open, None, new, false),
        // Any would have done.
        (open, Some("new"), new, false),
        (old, Some("old"), new, false),
        (old, Some("old"), "on >old >new ~* +@all", true),
        (old, Some("old"), open, true),
    ] {
        let hub = starting();
        hub.set_users(UsersStatus::Remembered, 4, default_with(before));
        let mut identity = hub.access.anonymous();
        if let Some(password) = password {
            let access = &hub.access;
            assert!(access.authenticate(&mut identity, b"default", password.as_bytes()));
        }
        assert_eq!(refused(&hub, &mut identity, "PING"), None);
        hub.set_users(UsersStatus::Current, 5, default_with(after));
        // An older map changes nothing.
        hub.set_users(UsersStatus::Remembered, 4, default_with(before));
        let told = refused(&hub, &mut identity, "PING");
        assert_eq!(
            told.is_none(),
            stays,
            "{before}, {password:?}, {after}: {told:?}"
        );
    }
}

#[test]
fn a_connection_that_has_shown_a_password_stays_when_there_is_another_one() {
    let hub = starting();
    hub.set_users(UsersStatus::Current, 4, default_with("on >old ~* +@all"));
    let mut identity = hub.access.anonymous();
    assert!(hub.access.authenticate(&mut identity, b"default", b"old"));
    for rules in ["on >new ~* +@all", "off ~* +@all"] {
        hub.set_users(UsersStatus::Current, 5, default_with(rules));
        assert_eq!(refused(&hub, &mut identity, "PING"), None, "{rules}");
    }
}

#[test]
fn rules_for_commands_of_newer_servers_are_kept_and_grant_nothing() {
    let rules = "+hexpire -client|capa +@json +json.get -ft.search +@array +vadd +module|list";
    let newer = user(&format!("~* alldbs {}", rules.to_uppercase()));
    let shown = format!("off ~* resetchannels -@all {rules}");
    assert_eq!(newer.describe(), shown);
    for line in ["HGET a b", "CLIENT ID"] {
        assert_eq!(check(&newer, line), Err(Denied::Command), "{line}");
    }
    for rule in ["-hexpir", "-@jsno", "-jsno.get", "-json.", "-client|cpaa"] {
        assert!(changed(User::new("alex"), rule).is_err(), "{rule}");
    }
}

#[test]
fn a_denied_command_cannot_be_run_by_its_other_name() {
    let denied = user("~* +@all -set -del -scan");
    for line in ["PUT a 1", "DELETE a", "SCANRANGE a b"] {
        assert_eq!(check(&denied, line), Err(Denied::Command), "{line}");
    }
    assert_eq!(check(&user("~* +@all -set +put"), "PUT a 1"), Ok(()));
}
