//! ACL rules and the permissions that they grant. Expected messages are from redis-server 7.0.

use std::sync::Arc;

use trilith_redis::command::Reply;
use trilith_redis::command::table::find;

use super::Users;
use super::check::DenialReason::{self, Channel, Command, Key};
use super::identity::Rejection;
use super::password::Digest;
use super::rules::{apply, join_selectors};
use super::user::User;
use super::users::UsersStatus;
use crate::Hub;
use crate::tests::{SETTINGS, TestHost, split_args};

fn apply_rules(mut user: User, rules: &str) -> Result<User, String> {
    let args: Vec<String> = rules.split_whitespace().map(Into::into).collect();
    for rule in join_selectors(&args).map_err(|error| error.to_string())? {
        apply(&mut user, &rule).map_err(|error| error.to_string())?;
    }
    Ok(user)
}

fn user(rules: &str) -> User {
    apply_rules(User::new("alex"), rules).unwrap()
}

fn check(user: &User, line: &str) -> Result<(), DenialReason> {
    let args = split_args(line);
    let spec = find(&args[0]).unwrap();
    assert!(spec.accepts(args.len()), "{line}");
    user.check(spec, &args)
}

#[test]
fn described_rules_parse_to_the_same_user() {
    let digest = "#30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4";
    for (rules, expected) in [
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
        assert_eq!(user.describe(), expected, "{rules}");
        assert_eq!(User::parse("alex", expected), Ok(user), "{rules}");
    }
}

#[test]
fn errors_name_the_rule_and_redact_passwords() {
    let after_wildcard = "Adding a pattern after the * pattern";
    for (rules, expected) in [
        ("foo", "Error in ACL SETUSER modifier 'foo': Syntax error"),
        (
            "+nope",
            "Error in ACL SETUSER modifier '+nope': Unknown command or category name in ACL",
        ),
        ("+@nope", "'+@nope': Unknown"),
        ("+config|nope", "'+config|nope': Unknown"),
        ("%X~a", "'%X~a': Syntax error"),
        ("%~a", "'%~a': Syntax error"),
        ("~* ~b", after_wildcard),
        ("&* &b", after_wildcard),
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
        let error = apply_rules(User::new("alex"), rules).unwrap_err();
        assert!(error.contains(expected), "{rules}: {error}");
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn commands_are_allowed_by_name_subcommand_and_category() {
    let reader = user("~* +@read +config|get -strlen");
    assert_eq!(check(&reader, "GET a"), Ok(()));
    assert_eq!(check(&reader, "CONFIG GET a"), Ok(()));
    for line in ["SET a 1", "STRLEN a", "CONFIG SET a b", "CONFIG RESETSTAT"] {
        assert_eq!(check(&reader, line), Err(Command), "{line}");
    }
    let restricted = user("~* +@all -@dangerous");
    assert_eq!(check(&restricted, "CLIENT ID"), Ok(()));
    assert_eq!(check(&restricted, "ACL WHOAMI"), Ok(()));
    for line in [
        "KEYS *",
        "CLIENT KILL a:1",
        "ACL SETUSER a",
        "SHUTDOWN",
        "RING STATUS",
    ] {
        assert_eq!(check(&restricted, line), Err(Command), "{line}");
    }
}

#[test]
fn keys_are_allowed_by_pattern_and_access_type() {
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
        assert_eq!(check(&user, line), Err(Key(at)), "{line}");
    }
}

#[test]
fn a_single_selector_must_allow_the_whole_command() {
    let user = user("+get ~a (+set ~b)");
    assert_eq!(check(&user, "GET a"), Ok(()));
    assert_eq!(check(&user, "SET b 1"), Ok(()));
    assert_eq!(check(&user, "SET a 1"), Err(Key(1)));
    assert_eq!(check(&user, "DEL a"), Err(Command));
}

#[test]
fn channels_match_by_glob_and_patterns_match_literally() {
    let user = user("+@all &news:*");
    assert_eq!(check(&user, "SUBSCRIBE news:1 news:2"), Ok(()));
    assert_eq!(check(&user, "PSUBSCRIBE news:*"), Ok(()));
    assert_eq!(check(&user, "PUBLISH news:1 other"), Ok(()));
    assert_eq!(check(&user, "SUBSCRIBE news:1 x"), Err(Channel(2)));
    assert_eq!(check(&user, "PSUBSCRIBE news:1*"), Err(Channel(1)));
}

#[test]
fn passwords_identify_users() {
    let accepts = |user: &User, password: &[u8]| user.accepts_login(&Digest::of(password));
    let one = user("on >one >two");
    assert!(accepts(&one, b"one") && accepts(&one, b"two"));
    assert!(!accepts(&one, b"three") && !accepts(&one, b""));
    assert!(accepts(&user("on nopass"), b"any"));
    assert!(!accepts(&user("off >one"), b"one"));
    assert!(!accepts(&user("on"), b""));
}

/// The hub of a node that has not loaded its users yet.
fn starting_hub() -> Arc<Hub> {
    let default_rules = super::default_user_rules(b"outdated");
    Hub::new(Box::<TestHost>::default(), default_rules, SETTINGS)
}

fn set_default_user(hub: &Hub, status: UsersStatus, version: u64, rules: &str) {
    let users = Users::from([("default".to_owned(), user(rules).describe())]);
    hub.set_users(status, version, users);
}

fn auth_error_code(hub: &Hub, identity: &mut super::Identity, line: &str) -> Option<String> {
    match hub.access.check_request(identity, &split_args(line))? {
        Rejection::Unauthenticated(Reply::Error(text)) => Some(text[..6].to_owned()),
        _ => panic!("{line}: unexpected rejection"),
    }
}

#[test]
fn all_clients_are_rejected_until_users_are_loaded() {
    let hub = starting_hub();
    let mut identity = hub.access.anonymous_identity();
    for line in ["PING", "AUTH outdated", "GET k", "ACL WHOAMI"] {
        let code = auth_error_code(&hub, &mut identity, line);
        assert_eq!(code.as_deref(), Some("LOADIN"), "{line}");
    }
    assert!(!hub.access.allows_anonymous());
    set_default_user(&hub, UsersStatus::Cached, 1, "on >pw ~* &* +@all");
    let code = auth_error_code(&hub, &mut identity, "PING");
    assert_eq!(code.as_deref(), Some("NOAUTH"));
    let access = &hub.access;
    assert!(!access.authenticate(&mut identity, b"default", b"outdated"));
    assert!(access.authenticate(&mut identity, b"default", b"pw"));
    assert_eq!(auth_error_code(&hub, &mut identity, "PING"), None);
}

#[test]
fn authentication_against_stale_users_is_rechecked_against_current_users() {
    let (open, old, new) = ("on nopass ~* +@all", "on >old ~* +@all", "on >new ~* +@all");
    for (before, password, after, stays_authenticated) in [
        (open, None, new, false),
        // With `nopass`, any password would have been accepted.
        (open, Some("new"), new, false),
        (old, Some("old"), new, false),
        (old, Some("old"), "on >old >new ~* +@all", true),
        (old, Some("old"), open, true),
    ] {
        let hub = starting_hub();
        set_default_user(&hub, UsersStatus::Cached, 4, before);
        let mut identity = hub.access.anonymous_identity();
        if let Some(password) = password {
            let access = &hub.access;
            assert!(access.authenticate(&mut identity, b"default", password.as_bytes()));
        }
        assert_eq!(auth_error_code(&hub, &mut identity, "PING"), None);
        set_default_user(&hub, UsersStatus::Current, 5, after);
        // Users from an older cluster map are ignored.
        set_default_user(&hub, UsersStatus::Cached, 4, before);
        let code = auth_error_code(&hub, &mut identity, "PING");
        let case = format!("{before}, {password:?}, {after}: {code:?}");
        assert_eq!(code.is_none(), stays_authenticated, "{case}");
    }
}

#[test]
fn an_authenticated_connection_survives_a_password_change() {
    let hub = starting_hub();
    set_default_user(&hub, UsersStatus::Current, 4, "on >old ~* +@all");
    let mut identity = hub.access.anonymous_identity();
    assert!(hub.access.authenticate(&mut identity, b"default", b"old"));
    for rules in ["on >new ~* +@all", "off ~* +@all"] {
        set_default_user(&hub, UsersStatus::Current, 5, rules);
        let code = auth_error_code(&hub, &mut identity, "PING");
        assert_eq!(code, None, "{rules}");
    }
}

#[test]
fn rules_for_commands_of_newer_servers_are_kept_and_grant_nothing() {
    let rules = "+hexpire -client|capa +@json +json.get -ft.search +@array +vadd +module|list";
    let newer = user(&format!("~* alldbs {}", rules.to_uppercase()));
    let expected = format!("off ~* resetchannels -@all {rules}");
    assert_eq!(newer.describe(), expected);
    for line in ["HGET a b", "CLIENT ID"] {
        assert_eq!(check(&newer, line), Err(Command), "{line}");
    }
    for rule in ["-hexpir", "-@jsno", "-jsno.get", "-json.", "-client|cpaa"] {
        assert!(apply_rules(User::new("alex"), rule).is_err(), "{rule}");
    }
}

#[test]
fn denying_a_command_also_denies_its_equivalent() {
    let denied = user("~* +@all -set -del -scan");
    for line in ["PUT a 1", "DELETE a", "SCANRANGE a b"] {
        assert_eq!(check(&denied, line), Err(Command), "{line}");
    }
    assert_eq!(check(&user("~* +@all -set +put"), "PUT a 1"), Ok(()));
}
