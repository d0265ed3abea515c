//! Blocking commands.

use crate::ring::driver::tests::*;
use trilith_store::signal::Signal;

/// A client that has sent a blocking command.
#[derive(Default)]
pub(crate) struct BlockedClient {
    reply: Mutex<Option<Reply>>,
    cancel_reply: Mutex<Option<Reply>>,
    cancelled: Signal,
}

impl BlockedClient {
    fn cancel(&self) {
        *self.cancel_reply.lock() = Some(Reply::error("UNBLOCKED"));
        self.cancelled.notify();
    }

    pub(crate) fn status(&self) -> String {
        let reply = self.reply.lock();
        reply.as_ref().map_or("waits".to_owned(), format_reply)
    }
}

impl Cluster {
    pub(crate) fn start_blocked_client(&self, index: usize, line: &str) -> Arc<BlockedClient> {
        self.start_blocked_command(index, command(line))
    }

    fn start_blocked_command(&self, index: usize, command: Command) -> Arc<BlockedClient> {
        let blocked = self.send_blocking(index, command);
        // Wait out the one retry that follows a client's arrival, so that only a wake-up can serve the client.
        self.sleep_ms(150);
        blocked
    }

    fn send_blocking(&self, index: usize, command: Command) -> Arc<BlockedClient> {
        assert!(command.may_block());
        let blocked = Arc::<BlockedClient>::default();
        let (node, client) = (self.node(index).clone(), Arc::clone(&blocked));
        self.machines[index].process.spawn(Work::Ring, async move {
            let cancel = client.cancelled.wait(|| client.cancel_reply.lock().take());
            let reply = node
                .execute_blocking(command, Consistency::default(), cancel)
                .await;
            *client.reply.lock() = Some(reply);
        });
        blocked
    }

    /// Runs commands on node 0, and gives the woken clients time to run.
    fn write(&self, lines: &[&str]) {
        let replies = self.run(0, lines);
        assert!(!replies.iter().any(Reply::is_error), "{replies:?}");
        self.sleep_ms(5);
    }
}

fn single_node() -> Cluster {
    let cluster = Cluster::single_node((1, 1, 1), 1);
    cluster.sleep_ms(1_000);
    cluster
}

#[test]
fn a_pop_skips_the_queues_only_for_an_element_that_nobody_waits_for() {
    let cluster = single_node();
    let is_likely_to_pop = |line| {
        cluster
            .node(0)
            .should_try_pop(&command(line), &CommandBatch::default())
    };
    cluster.write(&["RPUSH full job", "ZADD ranked 1 job", "XADD events 1 f v"]);
    assert!(is_likely_to_pop("BLPOP empty full 0") && is_likely_to_pop("BZPOPMIN ranked 0"));
    for line in [
        "BLPOP empty 0",
        "BLPOP ranked 0",
        "XREAD BLOCK 0 STREAMS events 0",
    ] {
        assert!(!is_likely_to_pop(line), "{line}");
    }
    let _waiting = cluster.start_blocked_client(0, "BLPOP empty 0");
    assert!(!is_likely_to_pop("BLPOP empty full 0") && is_likely_to_pop("BLPOP full 0"));
}

/// A read that is piggybacked on the pop would fail if this node stopped applying, although the pop had taken its element.
#[test]
fn a_pop_joins_only_a_batch_of_writes_to_its_range() {
    let cluster = single_node();
    cluster.write(&["RPUSH q job"]);
    for (earlier, may_join) in [
        ("SET {q}k v", true),
        ("GET {q}k", false),
        ("SET other v", false),
    ] {
        let batch = CommandBatch::from_iter([command(earlier)]);
        let joins = cluster
            .node(0)
            .should_try_pop(&command("BLPOP q 0"), &batch);
        assert_eq!(joins, may_join, "{earlier}");
    }
}

#[test]
fn clients_are_served_in_arrival_order() {
    let cluster = single_node();
    let lines = [
        "BLPOP other k k 0",
        "BRPOP k 0",
        "BLMPOP 0 2 other k LEFT COUNT 2",
        "BRPOPLPUSH k next 0",
    ];
    let clients = lines.map(|line| cluster.start_blocked_client(0, line));
    let chained = cluster.start_blocked_client(0, "BLMOVE next last LEFT LEFT 0");
    assert_eq!(cluster.node(0).blocked_stats().keys, 3);
    cluster.write(&["RPUSH k a b c d"]);
    let statuses = clients.each_ref().map(|client| client.status());
    assert_eq!(statuses, ["[$k $a]", "[$k $d]", "[$k [$b $c]]", "waits"]);
    cluster.write(&["RPUSH k e"]);
    assert_eq!([clients[3].status(), chained.status()], ["$e", "$e"]);
    assert_eq!(cluster.node(0).blocked_stats().keys, 0);
}

#[test]
fn a_client_blocked_on_several_keys_gets_one_element() {
    let cluster = single_node();
    let both = cluster.start_blocked_client(0, "BLPOP a b 0");
    let second = cluster.start_blocked_client(0, "BLPOP b 0");
    cluster.write(&["RPUSH a 1", "RPUSH b 2"]);
    assert_eq!([both.status(), second.status()], ["[$a $1]", "[$b $2]"]);
}

#[test]
fn a_retry_does_not_change_the_order_in_which_keys_are_served() {
    let cluster = Cluster::standalone(3);
    let (leader, follower) = cluster.leader_and_follower();
    // A client's arrival schedules a retry of its keys in sorted order. Some delays make the push coincide with that
    // retry.
    for delay_ms in 10..150 {
        let client = cluster.send_blocking(follower, command("BLPOP b a 0"));
        cluster.sleep_ms(delay_ms);
        cluster.execute(leader, request("RPUSH b 1; RPUSH a 2"));
        cluster.sleep_ms(150);
        assert_eq!(client.status(), "[$b $1]", "after {delay_ms} ms");
        cluster.query(leader, "DEL a");
    }
}

#[test]
fn keys_of_other_types_or_databases_do_not_unblock_a_client() {
    let cluster = single_node();
    let other_db = cluster.start_blocked_command(0, command("BLPOP b 0").in_database(1));
    let list = cluster.start_blocked_client(0, "BLPOP a b 0");
    let zset = cluster.start_blocked_client(0, "BZPOPMIN a 0");
    cluster.write(&["SET a text"]);
    let late = cluster.start_blocked_client(0, "BLPOP a 0");
    assert!(late.status().starts_with("-WRONGTYPE"));
    cluster.write(&["FLUSHALL", "ZADD a 1 m 2 n"]);
    assert!(zset.status().starts_with("[$a $m "));
    assert_eq!(list.status(), "waits");
    cluster.write(&["RPUSH c 1 2", "RENAME c b"]);
    assert_eq!([list.status(), other_db.status()], ["[$b $1]", "waits"]);
    cluster.write(&["MOVE b 1"]);
    assert_eq!(other_db.status(), "[$b $2]");
}

#[test]
fn a_wrong_type_destination_leaves_the_element_for_the_next_client() {
    let cluster = single_node();
    cluster.write(&["SET text v"]);
    let first = cluster.start_blocked_client(0, "BRPOPLPUSH k text 0");
    let second = cluster.start_blocked_client(0, "BLPOP k 0");
    cluster.write(&["RPUSH k a"]);
    assert!(first.status().starts_with("-WRONGTYPE"));
    assert_eq!(second.status(), "[$k $a]");
}

#[test]
fn wakeups_do_not_extend_the_timeout() {
    let cluster = single_node();
    let client = cluster.start_blocked_client(0, "BLPOP k 0.5");
    for _ in 0..4 {
        assert_eq!(client.status(), "waits");
        cluster.write(&["SET k v", "DEL k"]);
        cluster.sleep_ms(90);
    }
    assert_eq!(*client.reply.lock(), Some(Reply::NullArray));
}

#[test]
fn closing_a_node_unblocks_its_clients_with_clusterdown() {
    let cluster = single_node();
    let clients = ["BLPOP k 0", "XREAD BLOCK 0 STREAMS s $"]
        .map(|line| cluster.start_blocked_client(0, line));
    cluster.block_on(cluster.node(0).close()).unwrap();
    cluster.sleep_ms(5);
    for client in &clients {
        assert!(client.status().starts_with("-CLUSTERDOWN"));
    }
}

#[test]
fn a_stream_entry_is_delivered_to_every_reader_and_one_consumer_per_group() {
    let cluster = single_node();
    cluster.write(&[
        "XADD s 1 f old",
        "XGROUP CREATE s g $",
        "XGROUP CREATE s streams $",
    ]);
    assert!(!command("XREAD STREAMS block 0").may_block());
    let clients = [
        "XREAD BLOCK 0 STREAMS s 9",
        "XREAD BLOCK 0 STREAMS absent s $ $",
        "XREAD COUNT 5 BLOCK 0 STREAMS s 1",
        "XREADGROUP GROUP g one BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP g two BLOCK 0 STREAMS s >",
        "XREADGROUP NOACK GROUP streams block BLOCK 0 STREAMS s >",
    ];
    let clients = clients.map(|line| cluster.start_blocked_client(0, line));
    cluster.write(&["XADD s 2 f new"]);
    let entry = cluster.query_text(0, "XREAD STREAMS s 1");
    let statuses = clients.each_ref().map(|client| client.status());
    assert_eq!(statuses, ["waits", &entry, &entry, &entry, "waits", &entry]);
    cluster.write(&["XGROUP DESTROY s g"]);
    let no_group = "-NOGROUP No such key 's' or consumer group 'g'";
    assert!(clients[4].status().starts_with(no_group));
    let last = cluster.start_blocked_client(0, "XREADGROUP GROUP streams c BLOCK 0 STREAMS s >");
    cluster.write(&["DEL s"]);
    assert!(last.status().starts_with("-NOGROUP No such key 's'"));
    assert_eq!(clients[0].status(), "waits");
}

#[test]
fn a_blocked_claim_is_served_once_an_entry_is_idle_and_logs_nothing_meanwhile() {
    let cluster = Cluster::new(4, MAJORITY);
    cluster.write(&[
        "XADD s 1 f deleted",
        "XADD s 2 f v",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g first STREAMS s >",
        "XCLAIM s g first 0 1 TIME 0",
        "XDEL s 1",
    ]);
    let claim = "XREADGROUP GROUP g c CLAIM 10000 BLOCK 0 STREAMS s >";
    let clients = [0, 1, 2, 3].map(|node| cluster.start_blocked_client(node, claim));
    let served_count = |id| {
        let statuses = clients.iter().map(|client| client.status());
        statuses.filter(|status| status.contains(id)).count()
    };
    let last_index = || cluster.range_at_leader(range_of_key("s")).last;
    let before = last_index();
    cluster.sleep_ms(1000);
    assert_eq!((served_count("$2-0"), last_index()), (0, before));
    for count in [1, 2] {
        cluster.sleep_ms(10_000);
        assert_eq!(served_count("$2-0"), count);
    }
    cluster.write(&["XADD s 3 f v"]);
    cluster.sleep_ms(150);
    assert_eq!(served_count("[$3-0 [$f $v] :0 :0]"), 1);
}

#[test]
fn clients_block_on_any_node_without_appending_to_the_log() {
    let cluster = Cluster::new(4, MAJORITY);
    let cross_slot = cluster.start_blocked_client(0, "BLPOP a b 0");
    assert!(cross_slot.status().starts_with("-CROSSSLOT"));
    cluster.write(&["XGROUP CREATE {k}s g $ MKSTREAM"]);
    let block_on_all = |line| [0, 1, 2, 3].map(|index| cluster.start_blocked_client(index, line));
    let consumers = block_on_all("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS {k}s >");
    let last_index = || cluster.range_at_leader(range_of_key("k")).last;
    let before = last_index();
    let pop_clients = block_on_all("BLPOP k 0");
    assert_eq!(last_index(), before);
    cluster.write(&["XADD {k}s * f v"; 4]);
    cluster.write(&["RPUSH k 1 2 3 4"]);
    cluster.sleep_ms(150);
    let mut popped = pop_clients.map(|client| client.status());
    popped.sort();
    assert_eq!(popped, ["[$k $1]", "[$k $2]", "[$k $3]", "[$k $4]"]);
    for client in &consumers {
        assert!(client.status().contains("[$f $v]"));
    }
}

#[test]
fn a_cancelled_client_gets_the_element_of_an_in_flight_pop() {
    let cluster = Cluster::new(3, MAJORITY);
    let leader = cluster.leader_of(range_of_key("k"));
    let mut outcomes = Vec::new();
    for delay_ms in 0..8 {
        let client = cluster.start_blocked_client(leader, "BLPOP k 0");
        cluster.query(leader, "RPUSH k a");
        cluster.sleep_ms(delay_ms);
        let was_waiting = client.status() == "waits";
        client.cancel();
        cluster.sleep_ms(20);
        let remains = cluster.query(leader, "DEL k") == Reply::Int(1);
        let expected = if remains { "-UNBLOCKED" } else { "[$k $a]" };
        assert_eq!(client.status(), expected);
        outcomes.push((was_waiting, remains));
    }
    assert!(
        outcomes.contains(&(true, true)) && outcomes.contains(&(true, false)),
        "{outcomes:?}"
    );
}

/// A permission check that denies access once its error is set, without cancelling the wait.
#[derive(Debug, Default)]
struct RevocablePermission(Mutex<Option<&'static str>>);

impl crate::ring::driver::PermissionCheck for RevocablePermission {
    fn denial(&self) -> Option<Reply> {
        self.0.lock().map(Reply::error)
    }
}

#[test]
fn a_client_whose_permission_was_revoked_is_skipped() {
    let cluster = single_node();
    let permission_check = Arc::<RevocablePermission>::default();
    let revoked = Arc::<BlockedClient>::default();
    let (client_check, client) = (Arc::clone(&permission_check), Arc::clone(&revoked));
    let node = cluster.node(0).clone();
    cluster.machines[0].process.spawn(Work::Ring, async move {
        let (pop, consistency) = (command("BLPOP q 0"), Consistency::default());
        let reply = node
            .execute_blocking_with(pop, consistency, client_check, std::future::pending())
            .await;
        *client.reply.lock() = Some(reply);
    });
    cluster.sleep_ms(150);
    let next = cluster.start_blocked_client(0, "BLPOP q 0");
    *permission_check.0.lock() = Some("NOPERM");
    cluster.write(&["RPUSH q job"]);
    assert_eq!(*revoked.reply.lock(), Some(Reply::error("NOPERM")));
    let expected = Reply::Array(vec![bulk("q"), bulk("job")]);
    assert_eq!(*next.reply.lock(), Some(expected));
}
