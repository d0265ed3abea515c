//! `WATCH` through leaders and followers.

use crate::ring::driver::tests::*;
use trilith_redis::command::WatchResult;

impl Cluster {
    fn watch(&self, index: usize, key: &str) -> WatchResult {
        let future = self.node(index).watch_keys(0, vec![key.to_owned().into()]);
        self.block_on(future).unwrap().pop().unwrap()
    }

    fn watched_key_count(&self) -> usize {
        self.nodes().map(Node::watched_keys).sum()
    }
}

fn exec(watch: WatchResult, line: &str) -> Command {
    let transaction = Transaction::new(watch.keys, vec![command(line)]);
    let transaction = transaction.with_registrations(vec![watch.registration]);
    Command::Exec(transaction.into())
}

#[test]
fn an_aba_change_of_a_watched_key_aborts_a_transaction_on_any_node() {
    for (mode, nodes) in [
        (Mode::Cluster, 1),
        (Mode::Cluster, 4),
        (Mode::Standalone, 1),
        (Mode::Standalone, 3),
    ] {
        let cluster = Cluster::in_mode(mode, nodes, MAJORITY);
        for (index, line) in (0..nodes).flat_map(|index| [(index, "DEL k"), (index, "EXISTS k")]) {
            let other = (index + 1) % nodes;
            let watch = cluster.watch(index, "k");
            cluster.run(other, &["SET k 1", "DEL k"]);
            let reply = cluster.execute(index, exec(watch, line));
            assert_eq!(reply, Reply::NullArray, "{mode} {index} {line}");

            let watch = cluster.watch(index, "k");
            cluster.run(other, &["SET {k}other 1", "DEL k"]);
            cluster.execute(other, command("SET k 1").in_database(1));
            let reply = cluster.execute(index, exec(watch, line));
            assert_eq!(reply, Reply::Array(vec![Reply::Int(0)]), "{mode} {index}");
        }
        cluster.sleep_ms(100);
        assert_eq!(cluster.watched_key_count(), 0);
    }
}

#[test]
fn a_write_that_is_logged_and_not_yet_applied_aborts_a_transaction() {
    let cluster = Cluster::standalone(3);
    let (leader, _) = cluster.leader_and_follower();
    cluster.query(leader, "SET k same");
    let watch = cluster.watch(leader, "k");
    let write_replies = cluster.spawn_client(leader, vec![vec![command("SET k same")]]);
    let last_index = cluster.range(leader, 0).unwrap().last;
    while cluster.range(leader, 0).unwrap().last == last_index {
        cluster.block_on(cluster.runtime.let_others_go());
    }
    assert!(write_replies.lock().is_empty());
    let reply = cluster.execute(leader, exec(watch, "SET k new"));
    assert_eq!(reply, Reply::NullArray);
}

#[test]
fn only_the_first_of_conflicting_transactions_in_a_batch_commits() {
    let cluster = Cluster::standalone(3);
    let (leader, _) = cluster.leader_and_follower();
    cluster.query(leader, "SET k same");
    let batch = [(); 2].map(|()| exec(cluster.watch(leader, "k"), "SET k same"));
    let replies = cluster.execute_batch(leader, batch.into());
    assert_eq!(replies, [Reply::Array(vec![Reply::OK]), Reply::NullArray]);
}

#[test]
fn a_change_of_leader_aborts_a_transaction() {
    let mut cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    let watch = cluster.watch(follower, "k");
    cluster.kill(leader);
    let reply = cluster.execute(follower, exec(watch, "SET k 1"));
    assert_eq!(reply, Reply::NullArray);
}

#[test]
fn a_watch_lease_is_renewed_until_the_client_node_dies() {
    let mut cluster = Cluster::standalone(3);
    let (_, follower) = cluster.leader_and_follower();
    let (watch, _orphan) = (cluster.watch(follower, "k"), cluster.watch(follower, "l"));
    cluster.sleep_ms(45_000);
    let reply = cluster.execute(follower, exec(watch, "SET k 1"));
    assert_eq!(reply, Reply::Array(vec![Reply::OK]));
    cluster.kill(follower);
    cluster.sleep_ms(40_000);
    assert_eq!(cluster.watched_key_count(), 0);
}

#[test]
fn expiry_aborts_a_transaction_only_if_the_key_was_alive_at_watch() {
    for (mode, nodes) in [
        (Mode::Cluster, 1),
        (Mode::Cluster, 3),
        (Mode::Standalone, 3),
    ] {
        let cluster = Cluster::in_mode(mode, nodes, MAJORITY);
        for index in 0..nodes {
            cluster.set_active_expiry(false);
            cluster.query(index, "SET k 1 PX 1000");
            let alive = cluster.watch(index, "k");
            cluster.sleep_ms(1_500);
            let expired = cluster.watch(index, "k");
            assert_eq!(cluster.node(index).keys_watched_by_clients(), 1);
            cluster.set_active_expiry(true);
            cluster.sleep_ms(2_000);
            for node in 0..nodes {
                assert_eq!(cluster.query(node, "DBSIZE"), Reply::Int(0));
            }
            let reply = cluster.execute(index, exec(expired, "DEL k"));
            assert_eq!(reply, Reply::Array(vec![Reply::Int(0)]), "{mode} {index}");
            let reply = cluster.execute(index, exec(alive, "DEL k"));
            assert_eq!(reply, Reply::NullArray);
        }
    }
}
