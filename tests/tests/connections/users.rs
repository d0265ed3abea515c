//! Users of a cluster: the same on every node.

use trilith_tests::{ClusterOptions, ServerOptions};

use super::revoked::blocked_worker;
use super::trial::{await_that, hear, pipe, say};

#[test]
fn users_are_the_same_on_every_node() {
    let directory = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().arguments(["--memory", "64mb"]);
    let options = ClusterOptions::default().server(server).moves_at_once(32);
    let mut cluster = options.start(directory.path()).unwrap();
    let mut first = cluster.connect(0).unwrap();
    assert_eq!(
        say(&mut first, "ACL SETUSER alex on >pw ~a:* +@read +@write"),
        "OK"
    );
    let is_alex = |cluster: &trilith_tests::Cluster, node| {
        let mut client = cluster.connect(node).unwrap();
        say(&mut client, "AUTH alex pw") == "OK"
    };
    for node in 0..3 {
        await_that("the user on a node", || is_alex(&cluster, node));
        let mut alex = cluster.connect(node).unwrap();
        assert_eq!(say(&mut alex, "AUTH alex pw"), "OK");
        // Wherever the key is led: nodes do not ask each other for passwords.
        for key in 0..20 {
            assert_eq!(say(&mut alex, &format!("SET a:{key} {node}")), "OK");
        }
        assert!(say(&mut alex, "SET b:1 v").starts_with("NOPERM"));
    }
    // A revocation through one node holds at once for clients that are blocked at another.
    for _ in 0..5 {
        let (worker, mut near) = (cluster.connect(1).unwrap(), cluster.connect(1).unwrap());
        let mut worker = blocked_worker(worker, &mut near, "BLPOP jobs 0");
        pipe(
            &mut first,
            &["ACL SETUSER worker -blpop", "RPUSH jobs job"],
            2,
        );
        assert!(hear(&mut worker).starts_with("NOPERM"));
        assert_eq!(say(&mut first, "LPOP jobs"), "job");
    }
    // A node that was away when a user was changed learns of it.
    cluster.kill(2).unwrap();
    assert_eq!(say(&mut first, "ACL SETUSER alex resetpass >other"), "OK");
    cluster.restart(2).unwrap();
    await_that("the change on a node that was away", || {
        let mut client = cluster.connect(2).unwrap();
        say(&mut client, "AUTH alex other") == "OK"
    });
    assert!(!is_alex(&cluster, 2));
    // Two nodes change the same user at once, and neither change is lost.
    let change = |node: usize, rule: &str| {
        let mut client = cluster.connect(node).unwrap();
        (0..10).for_each(|number| {
            let line = format!("ACL SETUSER sam ~{rule}{number}");
            assert_eq!(say(&mut client, &line), "OK");
        });
    };
    std::thread::scope(|scope| {
        scope.spawn(|| change(0, "x"));
        scope.spawn(|| change(1, "y"));
    });
    let rules = say(&mut first, "ACL GETUSER sam");
    await_that("both changes", || {
        let rules = say(&mut first, "ACL GETUSER sam");
        (0..10).all(|number| {
            rules.contains(&format!("~x{number}")) && rules.contains(&format!("~y{number}"))
        })
    });
    assert!(rules.contains("channels"), "{rules}");
}
