//! Clients that are waiting when their user's permissions are revoked.

use trilith_tests::Client;

use crate::connections::blocking::await_blocked;
use crate::connections::fixture::Fixture;
use crate::support::ClientExt;

/// Authenticates `client` as the user `worker`, with all permissions, and blocks it in the command `line`.
pub fn blocked_worker(mut client: Client, admin: &mut Client, line: &str) -> Client {
    admin.assert_ok("ACL SETUSER worker reset on >pw ~* +@all");
    assert_eq!(client.pipe(&["AUTH worker pw", line], 1), ["OK"]);
    await_blocked(admin, 1);
    client
}

#[test]
fn no_blocking_command_is_served_after_its_permission_is_revoked() {
    let fixture = Fixture::new(&[]);
    let mut admin = fixture.connect();
    let (list, set) = (["RPUSH k job", "LLEN k"], ["ZADD k 1 job", "ZCARD k"]);
    let group = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >";
    admin.assert_ok("XGROUP CREATE s g $ MKSTREAM");
    for (line, rules, [add, count]) in [
        ("BLPOP k 0", "-blpop", list),
        ("BRPOP k 0", "resetkeys", list),
        ("BLMPOP 0 1 k LEFT", "-@list", list),
        ("BLMOVE k to LEFT LEFT 0", "resetkeys ~k", list),
        ("BRPOPLPUSH k to 0", "resetkeys %R~*", list),
        ("BZPOPMIN k 0", "-@blocking", set),
        ("BZPOPMAX k 0", "-@all", set),
        ("BZMPOP 0 1 k MIN", "-@write", set),
        (
            "XREAD BLOCK 0 STREAMS k $",
            "-@read",
            ["XADD k * a b", "XLEN k"],
        ),
        (group, "-xreadgroup", ["XADD s * a b", "XLEN s"]),
    ] {
        let mut worker = blocked_worker(fixture.connect(), &mut admin, line);
        admin.pipe(&[&format!("ACL SETUSER worker {rules}"), add], 2);
        let reply = worker.receive_text();
        assert!(reply.starts_with("NOPERM"), "{line}: {reply}");
        assert_eq!(admin.pipe(&[count, "DEL k"], 2)[0], "1", "{line}");
    }
    assert!(admin.query("XPENDING s g").starts_with("[0 "));
    assert!(admin.query("ACL LOG 1").contains("object xreadgroup"));
}

#[test]
fn a_deleted_users_blocked_client_takes_no_element() {
    let fixture = Fixture::new(&[]);
    let mut admin = fixture.connect();
    let mut worker = blocked_worker(fixture.connect(), &mut admin, "BLPOP k 0");
    admin.pipe(&["ACL DELUSER worker", "RPUSH k job"], 2);
    assert!(worker.receive().is_err());
    admin.assert_reply("LLEN k", "1");
}

#[test]
fn an_acl_change_that_still_permits_the_command_does_not_unblock_it() {
    let fixture = Fixture::new(&[]);
    let mut admin = fixture.connect();
    let mut worker = blocked_worker(fixture.connect(), &mut admin, "BLPOP k 0");
    admin.pipe(&["ACL SETUSER worker -get", "RPUSH k job"], 2);
    assert_eq!(worker.receive_text(), "[k job]");
}

#[test]
fn a_paused_command_is_checked_again_when_the_pause_ends() {
    let fixture = Fixture::new(&[]);
    let (mut admin, mut worker) = (fixture.connect(), fixture.connect());
    let setup = [
        "ACL SETUSER worker on >pw ~* +@all",
        "CLIENT PAUSE 600000 WRITE",
    ];
    assert_eq!(admin.pipe(&setup, 2), ["OK", "OK"]);
    // The first reply is sent when the second command begins to wait.
    assert_eq!(worker.pipe(&["AUTH worker pw", "SET k v"], 1), ["OK"]);
    admin.pipe(&["ACL SETUSER worker -set", "CLIENT UNPAUSE"], 2);
    assert!(worker.receive_text().starts_with("NOPERM"));
    admin.assert_reply("EXISTS k", "0");
}
