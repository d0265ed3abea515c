//! ACL users are replicated to every node of a cluster.

use trilith_tests::{ClusterOptions, ServerOptions};

use super::fixture::{pipe, query, receive_text, wait_for};
use super::revoked::blocked_worker;

#[test]
fn users_are_the_same_on_every_node() {
    let directory = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().arguments(["--memory", "64mb"]);
    let options = ClusterOptions::default()
        .server(server)
        .concurrent_moves(32);
    let mut cluster = options.start(directory.path()).unwrap();
    let mut first = cluster.connect(0).unwrap();
    assert_eq!(
        query(&mut first, "ACL SETUSER alex on >pw ~a:* +@read +@write"),
        "OK"
    );
    let can_authenticate = |cluster: &trilith_tests::Cluster, node| {
        let mut client = cluster.connect(node).unwrap();
        query(&mut client, "AUTH alex pw") == "OK"
    };
    for node in 0..3 {
        wait_for("the user on a node", || can_authenticate(&cluster, node));
        let mut alex = cluster.connect(node).unwrap();
        assert_eq!(query(&mut alex, "AUTH alex pw"), "OK");
        // Writes succeed whichever node leads the key's range: nodes do not authenticate users to each other.
        for key in 0..20 {
            assert_eq!(query(&mut alex, &format!("SET a:{key} {node}")), "OK");
        }
        assert!(query(&mut alex, "SET b:1 v").starts_with("NOPERM"));
    }
    // A revocation through one node applies immediately to clients that are blocked on another.
    for _ in 0..5 {
        let (worker, mut admin) = (cluster.connect(1).unwrap(), cluster.connect(1).unwrap());
        let mut worker = blocked_worker(worker, &mut admin, "BLPOP jobs 0");
        pipe(
            &mut first,
            &["ACL SETUSER worker -blpop", "RPUSH jobs job"],
            2,
        );
        assert!(receive_text(&mut worker).starts_with("NOPERM"));
        assert_eq!(query(&mut first, "LPOP jobs"), "job");
    }
    // A node that was down when a user was changed catches up.
    cluster.kill(2).unwrap();
    assert_eq!(query(&mut first, "ACL SETUSER alex resetpass >other"), "OK");
    cluster.restart(2).unwrap();
    wait_for("the change on a node that was down", || {
        let mut client = cluster.connect(2).unwrap();
        query(&mut client, "AUTH alex other") == "OK"
    });
    assert!(!can_authenticate(&cluster, 2));
    // Two nodes change the same user at once, and neither change is lost.
    let change = |node: usize, rule: &str| {
        let mut client = cluster.connect(node).unwrap();
        (0..10).for_each(|number| {
            let line = format!("ACL SETUSER sam ~{rule}{number}");
            assert_eq!(query(&mut client, &line), "OK");
        });
    };
    std::thread::scope(|scope| {
        scope.spawn(|| change(0, "x"));
        scope.spawn(|| change(1, "y"));
    });
    let rules = query(&mut first, "ACL GETUSER sam");
    wait_for("both changes", || {
        let rules = query(&mut first, "ACL GETUSER sam");
        (0..10).all(|number| {
            rules.contains(&format!("~x{number}")) && rules.contains(&format!("~y{number}"))
        })
    });
    assert!(rules.contains("channels"), "{rules}");
}
