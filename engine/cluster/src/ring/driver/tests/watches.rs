//! WATCH at any node.

use super::*;
use trilith_redis::command::{Transaction, WatchResult};

impl Cluster {
    fn watch(&self, place: usize, key: &str) -> WatchResult {
        let watching = self.node(place).watch_keys(0, vec![key.to_owned().into()]);
        self.runtime.block_on(watching).unwrap().pop().unwrap()
    }

    fn watched_keys(&self) -> usize {
        self.nodes().map(Node::watched_keys).sum()
    }
}

fn exec(watch: WatchResult, line: &str) -> Command {
    let transaction = Transaction::new(watch.keys, vec![command(line)]);
    Command::Exec(
        transaction
            .with_registrations(vec![watch.registration])
            .into(),
    )
}

#[test]
fn a_key_that_was_changed_and_restored_aborts_a_transaction_at_any_node() {
    for (mode, nodes) in [
        (Mode::Cluster, 1),
        (Mode::Cluster, 4),
        (Mode::Standalone, 1),
        (Mode::Standalone, 3),
    ] {
        let cluster = Cluster::in_mode(mode, nodes, BALANCED);
        for (place, line) in (0..nodes).flat_map(|place| [(place, "DEL k"), (place, "EXISTS k")]) {
            let other = (place + 1) % nodes;
            let watch = cluster.watch(place, "k");
            cluster.run(other, &["SET k 1", "DEL k"]);
            let reply = cluster.execute(place, exec(watch, line));
            assert_eq!(reply, Reply::NullArray, "{mode} {place} {line}");

            let watch = cluster.watch(place, "k");
            cluster.run(other, &["SET {k}other 1", "DEL k"]);
            cluster.execute(other, command("SET k 1").in_database(1));
            let reply = cluster.execute(place, exec(watch, line));
            assert_eq!(reply, Reply::Array(vec![Reply::Int(0)]), "{mode} {place}");
        }
        cluster.pass(100);
        assert_eq!(cluster.watched_keys(), 0);
    }
}

#[test]
fn a_write_that_is_logged_and_not_yet_applied_aborts_a_transaction() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, _) = cluster.leader_and_follower();
    cluster.ask(leader, "SET k same");
    let watch = cluster.watch(leader, "k");
    let written = cluster.client(leader, vec![vec![command("SET k same")]]);
    let last = cluster.range(leader, 0).unwrap().last;
    while cluster.range(leader, 0).unwrap().last == last {
        cluster.runtime.block_on(cluster.runtime.let_others_go());
    }
    assert!(written.lock().is_empty());
    let reply = cluster.execute(leader, exec(watch, "SET k new"));
    assert_eq!(reply, Reply::NullArray);
}

#[test]
fn of_transactions_that_share_a_batch_only_the_first_to_write_commits() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, _) = cluster.leader_and_follower();
    cluster.ask(leader, "SET k same");
    let batch = [(); 2].map(|()| exec(cluster.watch(leader, "k"), "SET k same"));
    let executing = (cluster.node(leader)).execute(batch.into(), Consistency::default());
    let replies = cluster.runtime.block_on(executing);
    assert_eq!(replies, [Reply::Array(vec![Reply::OK]), Reply::NullArray]);
}

#[test]
fn a_change_of_leader_aborts_a_transaction() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    let watch = cluster.watch(follower, "k");
    cluster.kill(leader);
    let reply = cluster.execute(follower, exec(watch, "SET k 1"));
    assert_eq!(reply, Reply::NullArray);
}

#[test]
fn a_watch_lasts_as_long_as_the_node_of_its_client() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (_, follower) = cluster.leader_and_follower();
    let (watch, _orphan) = (cluster.watch(follower, "k"), cluster.watch(follower, "l"));
    cluster.pass(45_000);
    let reply = cluster.execute(follower, exec(watch, "SET k 1"));
    assert_eq!(reply, Reply::Array(vec![Reply::OK]));
    cluster.kill(follower);
    cluster.pass(40_000);
    assert_eq!(cluster.watched_keys(), 0);
}

#[test]
fn expiry_aborts_a_transaction_only_if_the_key_was_alive_at_watch() {
    for (mode, nodes) in [
        (Mode::Cluster, 1),
        (Mode::Cluster, 3),
        (Mode::Standalone, 3),
    ] {
        let cluster = Cluster::in_mode(mode, nodes, BALANCED);
        for place in 0..nodes {
            cluster.nodes().for_each(|node| node.remove_expired(false));
            cluster.ask(place, "SET k 1 PX 1000");
            let alive = cluster.watch(place, "k");
            cluster.pass(1_500);
            let expired = cluster.watch(place, "k");
            assert_eq!(cluster.node(place).keys_watched_by_clients(), 1);
            cluster.nodes().for_each(|node| node.remove_expired(true));
            cluster.pass(2_000);
            (0..nodes).for_each(|node| {
                assert_eq!(cluster.execute(node, command("DBSIZE")), Reply::Int(0))
            });
            let reply = cluster.execute(place, exec(expired, "DEL k"));
            assert_eq!(reply, Reply::Array(vec![Reply::Int(0)]), "{mode} {place}");
            assert_eq!(
                cluster.execute(place, exec(alive, "DEL k")),
                Reply::NullArray
            );
        }
    }
}
