//! ACL users are replicated to every node of a cluster.

use trilith_tests::ClusterOptions;

use super::fixture::{start_cluster, wait_for};
use super::revoked::blocked_worker;
use crate::support::{ClientExt, TextExt};

#[test]
fn users_are_the_same_on_every_node() {
    let mut cluster = start_cluster(ClusterOptions::default().concurrent_moves(32), &[]);
    let mut first = cluster.connect(0).unwrap();
    first.assert_ok("ACL SETUSER alex on >pw ~a:* +@read +@write");
    let can_authenticate = |cluster: &trilith_tests::Cluster, node| {
        let mut client = cluster.connect(node).unwrap();
        client.query("AUTH alex pw") == "OK"
    };
    for node in 0..3 {
        wait_for("the user on a node", || can_authenticate(&cluster, node));
        let mut alex = cluster.connect(node).unwrap();
        alex.assert_ok("AUTH alex pw");
        // Writes succeed whichever node leads the key's range: nodes do not authenticate users to each other.
        for key in 0..20 {
            alex.assert_ok(&format!("SET a:{key} {node}"));
        }
        assert!(alex.query("SET b:1 v").starts_with("NOPERM"));
    }
    // A revocation through one node applies immediately to clients that are blocked on another.
    for _ in 0..5 {
        let (worker, mut admin) = (cluster.connect(1).unwrap(), cluster.connect(1).unwrap());
        let mut worker = blocked_worker(worker, &mut admin, "BLPOP jobs 0");
        first.pipe(&["ACL SETUSER worker -blpop", "RPUSH jobs job"], 2);
        assert!(worker.receive_text().starts_with("NOPERM"));
        first.assert_reply("LPOP jobs", "job");
    }
    // A node that was down when a user was changed catches up.
    cluster.kill(2).unwrap();
    first.assert_ok("ACL SETUSER alex resetpass >other");
    cluster.restart(2).unwrap();
    wait_for("the change on a node that was down", || {
        let mut client = cluster.connect(2).unwrap();
        client.query("AUTH alex other") == "OK"
    });
    assert!(!can_authenticate(&cluster, 2));
    // Two nodes change the same user at once, and neither change is lost.
    let change = |node: usize, rule: &str| {
        let mut client = cluster.connect(node).unwrap();
        (0..10).for_each(|number| {
            let line = format!("ACL SETUSER sam ~{rule}{number}");
            client.assert_ok(&line);
        });
    };
    std::thread::scope(|scope| {
        scope.spawn(|| change(0, "x"));
        scope.spawn(|| change(1, "y"));
    });
    let rules = first.query("ACL GETUSER sam");
    wait_for("both changes", || {
        let rules = first.query("ACL GETUSER sam");
        (0..10).all(|number| {
            rules.contains(&format!("~x{number}")) && rules.contains(&format!("~y{number}"))
        })
    });
    rules.assert_contains(&["channels"]);
}
