//! Authentication, and ACL changes while clients are connected.

use super::*;

#[test]
fn a_password_is_required_of_all_but_the_client_that_set_it() {
    let server = Server::new();
    let (mut admin, mut a, mut subscriber) = (server.connect(), server.connect(), server.connect());
    subscriber.send("SUBSCRIBE c");
    assert_eq!(admin.send("ACL SETUSER default >pw; PING"), "+PONG");
    assert!(subscriber.is_closed() && !a.is_closed());
    assert_starts(a.send("GET k"), "-NOAUTH");
    assert_starts(a.send("HELLO 3"), "-NOAUTH");
    assert_starts(a.send("AUTH wrong"), "-WRONGPASS");
    assert_eq!(a.send("HELLO 3 AUTH default pw; GET k"), "_");
    assert_starts(a.send("RESET; GET k"), "-NOAUTH");
}

#[test]
fn denials_are_grouped_in_the_log_for_a_minute() {
    let server = Server::new();
    let (mut admin, mut a) = (server.connect(), server.connect());
    admin.send("ACL SETUSER app on >pw ~a:* +get");
    assert_eq!(a.send("AUTH app pw; GET a:1"), "$-1");
    assert_starts(a.send("GET b; GET b"), "-NOPERM");
    server.now_ms.store(61_000, Relaxed);
    let entry = "*20 count :2 reason key context toplevel object b username app age-seconds 61.000";
    assert_starts(admin.send("ACL LOG"), &format!("*1 {entry}"));
    a.send("GET b");
    assert_starts(admin.send("ACL LOG"), "*2 *20 count :1");
}

#[test]
fn exec_rechecks_permissions_that_changed_after_multi() {
    let server = Server::new();
    let (mut admin, mut a) = (server.connect(), server.connect());
    admin.send("ACL SETUSER app on >pw ~* +@all");
    a.send("AUTH app pw; MULTI; INCR n; SET k 1");
    admin.send("ACL SETUSER app -set");
    assert_starts(a.send("EXEC"), "*2 :1 -NOPERM ACLs rules changed");
    assert_eq!(a.send("GET k"), "$-1");
    assert!(admin.send("ACL LOG").contains("context multi object set"));
    assert_starts(a.send("MULTI; SET k 1; EXEC"), "-EXECABORT");
}

#[test]
fn revoking_a_channel_or_a_user_disconnects_its_clients() {
    let server = Server::new();
    let (mut admin, mut a, mut b) = (server.connect(), server.connect(), server.connect());
    admin.send("ACL SETUSER app on >pw &a &b +@all");
    a.send("AUTH app pw; SUBSCRIBE a");
    b.send("AUTH app pw; SUBSCRIBE b");
    admin.send("ACL SETUSER app resetchannels &b");
    assert!(a.is_closed() && !b.is_closed());
    assert_eq!(admin.send("ACL DELUSER app nobody"), ":1");
    assert!(b.is_closed());
}

#[test]
fn an_invalid_edit_changes_nothing() {
    let server = Server::new();
    let mut admin = server.connect();
    let reply = admin.send("ACL SETUSER app on +nope");
    assert_starts(reply, "-ERR Error in ACL SETUSER");
    assert_starts(admin.send("ACL DELUSER default"), "-ERR The 'default' user");
    assert_eq!(admin.send("ACL USERS"), "*1 default");
}

#[test]
fn waiting_for_users_ends_when_they_are_set() {
    let host = Box::<TestHost>::default();
    let hub = Hub::new(host, default_user_rules(b""), SETTINGS);
    let mut loaded = Task::new(hub.access.wait_loaded());
    assert!(!loaded.poll());
    hub.set_users(UsersStatus::Cached, 1, Users::new());
    assert!(loaded.is_woken() && loaded.poll());
}

#[test]
fn a_repeated_denial_keeps_its_id_and_creation_time() {
    let server = Server::new();
    let mut a = server.connect();
    let created_ms = server.hub.host.unix_time().as_millis();
    a.send("AUTH first x; AUTH second x");
    server.now_ms.store(5, Relaxed);
    a.send("AUTH second x");
    let updated_ms = created_ms + 5;
    let end =
        format!("entry-id :1 timestamp-created :{created_ms} timestamp-last-updated :{updated_ms}");
    let log = a.send("ACL LOG 1");
    assert!(log.ends_with(&end), "{log}");
    a.send("ACL LOG RESET");
    assert_eq!(server.hub.denial_count("auth"), 3);
}

#[test]
fn an_unknown_subcommand_is_not_logged_as_a_denial() {
    let server = Server::new();
    let (mut admin, mut app) = (server.connect(), server.connect());
    admin.send("ACL SETUSER app on nopass ~* +get");
    let reply = app.send("AUTH app x; CLIENT MAINT_NOTIFICATIONS ON");
    assert_starts(reply, "-ERR unknown subcommand");
    assert_starts(app.send("CLIENT SETNAME"), "-ERR wrong number of arguments");
    assert_eq!(admin.send("ACL LOG"), "*0");
    for request in ["CLIENT ID", "COMMAND", "DEBUG UNKNOWN"] {
        assert_starts(app.send(request), "-NOPERM");
    }
}

#[test]
fn the_acl_log_shows_the_rejected_command_in_client_info() {
    let server = Server::new();
    let (mut admin, mut app) = (server.connect(), server.connect());
    admin.send("ACL SETUSER app on nopass ~* +set");
    for (requests, command) in [
        ("AUTH app x; GET k", "get"),
        ("CLIENT ID", "client|id"),
        ("HELLO 2 AUTH no x", "hello"),
    ] {
        app.send(requests);
        let entry = admin.send("ACL LOG 1");
        assert!(entry.contains(&format!(" cmd={command} ")), "{entry}");
    }
    assert!(admin.send("ACL LOG 1").contains("HELLO"));
}
