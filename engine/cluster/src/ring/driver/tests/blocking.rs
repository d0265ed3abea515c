//! Blocking commands.

use super::*;
use trilith_redis::command::testing::format_reply;
use trilith_store::signal::Signal;

/// A client that has sent a blocking command.
#[derive(Default)]
pub(super) struct Blocked {
    reply: Mutex<Option<Reply>>,
    cancel: Mutex<Option<Reply>>,
    cancelled: Signal,
}

impl Blocked {
    fn cancel(&self) {
        *self.cancel.lock() = Some(Reply::error("UNBLOCKED"));
        self.cancelled.notify();
    }

    pub(super) fn state(&self) -> String {
        self.reply
            .lock()
            .as_ref()
            .map_or("waits".to_owned(), format_reply)
    }
}

impl Cluster {
    pub(super) fn block(&self, place: usize, line: &str) -> Arc<Blocked> {
        self.block_on_command(place, command(line))
    }

    fn block_on_command(&self, place: usize, command: Command) -> Arc<Blocked> {
        let blocked = self.send_blocking(place, command);
        // Past the one poll that follows an arrival: from here on, only a wake-up helps.
        self.pass(150);
        blocked
    }

    fn send_blocking(&self, place: usize, command: Command) -> Arc<Blocked> {
        assert!(command.may_block());
        let blocked = Arc::<Blocked>::default();
        let (node, client) = (self.node(place).clone(), Arc::clone(&blocked));
        self.machines[place].process.spawn(Work::Ring, async move {
            let cancel = client.cancelled.wait(|| client.cancel.lock().take());
            let reply = node
                .execute_blocking(command, Consistency::default(), cancel)
                .await;
            *client.reply.lock() = Some(reply);
        });
        blocked
    }

    /// Runs commands, and lets woken clients have their turn.
    fn write(&self, lines: &[&str]) {
        let replies = self.run(0, lines);
        assert!(!replies.iter().any(Reply::is_error), "{replies:?}");
        self.pass(5);
    }
}

fn alone() -> Cluster {
    let cluster = Cluster::founded((1, 1, 1), 1);
    cluster.pass(1_000);
    cluster
}

#[test]
fn clients_are_served_in_the_order_of_their_arrival() {
    let cluster = alone();
    let lines = [
        "BLPOP other k k 0",
        "BRPOP k 0",
        "BLMPOP 0 2 other k LEFT COUNT 2",
        "BRPOPLPUSH k next 0",
    ];
    let clients = lines.map(|line| cluster.block(0, line));
    let chained = cluster.block(0, "BLMOVE next last LEFT LEFT 0");
    assert_eq!(cluster.node(0).blocked_stats().keys, 3);
    cluster.write(&["RPUSH k a b c d"]);
    let states = clients.each_ref().map(|client| client.state());
    assert_eq!(states, ["[$k $a]", "[$k $d]", "[$k [$b $c]]", "waits"]);
    cluster.write(&["RPUSH k e"]);
    assert_eq!([clients[3].state(), chained.state()], ["$e", "$e"]);
    assert_eq!(cluster.node(0).blocked_stats().keys, 0);
}

#[test]
fn a_client_of_several_keys_gets_one_element() {
    let cluster = alone();
    let (both, second) = (
        cluster.block(0, "BLPOP a b 0"),
        cluster.block(0, "BLPOP b 0"),
    );
    cluster.write(&["RPUSH a 1", "RPUSH b 2"]);
    assert_eq!([both.state(), second.state()], ["[$a $1]", "[$b $2]"]);
}

#[test]
fn a_retry_does_not_change_the_order_in_which_keys_are_served() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    let (leader, follower) = cluster.leader_and_follower();
    // A client's arrival schedules a retry of its keys in sorted order. Some delays make the push coincide with it.
    for delay_ms in 10..150 {
        let client = cluster.send_blocking(follower, command("BLPOP b a 0"));
        cluster.pass(delay_ms);
        cluster.execute(leader, request("RPUSH b 1; RPUSH a 2"));
        cluster.pass(150);
        assert_eq!(client.state(), "[$b $1]", "after {delay_ms} ms");
        cluster.ask(leader, "DEL a");
    }
}

#[test]
fn other_types_and_databases_do_not_end_a_wait() {
    let cluster = alone();
    let elsewhere = cluster.block_on_command(0, command("BLPOP b 0").in_database(1));
    let (list, sorted) = (
        cluster.block(0, "BLPOP a b 0"),
        cluster.block(0, "BZPOPMIN a 0"),
    );
    cluster.write(&["SET a text"]);
    assert!(
        cluster
            .block(0, "BLPOP a 0")
            .state()
            .starts_with("-WRONGTYPE")
    );
    cluster.write(&["FLUSHALL", "ZADD a 1 m 2 n"]);
    assert!(sorted.state().starts_with("[$a $m "));
    assert_eq!(list.state(), "waits");
    cluster.write(&["RPUSH c 1 2", "RENAME c b"]);
    assert_eq!([list.state(), elsewhere.state()], ["[$b $1]", "waits"]);
    cluster.write(&["MOVE b 1"]);
    assert_eq!(elsewhere.state(), "[$b $2]");
}

#[test]
fn a_destination_of_another_type_leaves_the_element_to_the_next_client() {
    let cluster = alone();
    cluster.write(&["SET text v"]);
    let (first, second) = (
        cluster.block(0, "BRPOPLPUSH k text 0"),
        cluster.block(0, "BLPOP k 0"),
    );
    cluster.write(&["RPUSH k a"]);
    assert!(first.state().starts_with("-WRONGTYPE"));
    assert_eq!(second.state(), "[$k $a]");
}

#[test]
fn the_deadline_stays_however_often_a_client_is_woken() {
    let cluster = alone();
    let client = cluster.block(0, "BLPOP k 0.5");
    for _ in 0..4 {
        assert_eq!(client.state(), "waits");
        cluster.write(&["SET k v", "DEL k"]);
        cluster.pass(90);
    }
    assert_eq!(*client.reply.lock(), Some(Reply::NullArray));
}

#[test]
fn a_node_that_closes_answers_its_clients() {
    let cluster = alone();
    let clients = ["BLPOP k 0", "XREAD BLOCK 0 STREAMS s $"].map(|line| cluster.block(0, line));
    cluster.runtime.block_on(cluster.node(0).close()).unwrap();
    cluster.pass(5);
    assert!(
        clients
            .iter()
            .all(|client| client.state().starts_with("-CLUSTERDOWN"))
    );
}

#[test]
fn an_entry_goes_to_every_reader_and_to_one_consumer_of_each_group() {
    let cluster = alone();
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
    let clients = clients.map(|line| cluster.block(0, line));
    cluster.write(&["XADD s 2 f new"]);
    let entry = format_reply(&cluster.ask(0, "XREAD STREAMS s 1"));
    let states = clients.each_ref().map(|client| client.state());
    assert_eq!(states, ["waits", &entry, &entry, &entry, "waits", &entry]);
    cluster.write(&["XGROUP DESTROY s g"]);
    assert!(
        clients[4]
            .state()
            .starts_with("-NOGROUP No such key 's' or consumer group 'g'")
    );
    let last = cluster.block(0, "XREADGROUP GROUP streams c BLOCK 0 STREAMS s >");
    cluster.write(&["DEL s"]);
    assert!(last.state().starts_with("-NOGROUP No such key 's'"));
    assert_eq!(clients[0].state(), "waits");
}

#[test]
fn a_blocked_claim_is_served_once_an_entry_is_idle_and_logs_nothing_meanwhile() {
    let cluster = Cluster::of(4, BALANCED);
    cluster.write(&[
        "XADD s 1 f deleted",
        "XADD s 2 f v",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g first STREAMS s >",
        "XCLAIM s g first 0 1 TIME 0",
        "XDEL s 1",
    ]);
    let clients = [0, 1, 2, 3]
        .map(|node| cluster.block(node, "XREADGROUP GROUP g c CLAIM 10000 BLOCK 0 STREAMS s >"));
    let served = |id| {
        clients
            .iter()
            .filter(|client| client.state().contains(id))
            .count()
    };
    let range = range_of_key("s");
    let last = || cluster.range(cluster.leader_of(range), range).unwrap().last;
    let before = last();
    cluster.pass(1000);
    assert_eq!((served("$2-0"), last()), (0, before));
    for count in [1, 2] {
        cluster.pass(10_000);
        assert_eq!(served("$2-0"), count);
    }
    cluster.write(&["XADD s 3 f v"]);
    cluster.pass(150);
    assert_eq!(served("[$3-0 [$f $v] :0 :0]"), 1);
}

#[test]
fn clients_wait_at_any_node_and_log_nothing_meanwhile() {
    let cluster = Cluster::of(4, BALANCED);
    assert!(
        cluster
            .block(0, "BLPOP a b 0")
            .state()
            .starts_with("-CROSSSLOT")
    );
    cluster.write(&["XGROUP CREATE {k}s g $ MKSTREAM"]);
    let everywhere = |line| [0, 1, 2, 3].map(|place| cluster.block(place, line));
    let consumers = everywhere("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS {k}s >");
    let last = || {
        cluster
            .range(cluster.leader_of(range_of_key("k")), range_of_key("k"))
            .unwrap()
            .last
    };
    let before = last();
    let poppers = everywhere("BLPOP k 0");
    assert_eq!(last(), before);
    cluster.write(&["XADD {k}s * f v"; 4]);
    cluster.write(&["RPUSH k 1 2 3 4"]);
    cluster.pass(150);
    let mut popped = poppers.map(|client| client.state());
    popped.sort();
    assert_eq!(popped, ["[$k $1]", "[$k $2]", "[$k $3]", "[$k $4]"]);
    assert!(
        consumers
            .iter()
            .all(|client| client.state().contains("[$f $v]"))
    );
}

#[test]
fn a_cancelled_client_gets_the_element_of_a_pop_that_is_under_way() {
    let cluster = Cluster::of(3, BALANCED);
    let leader = cluster.leader_of(range_of_key("k"));
    let mut outcomes = Vec::new();
    for delay_ms in 0..8 {
        let client = cluster.block(leader, "BLPOP k 0");
        cluster.ask(leader, "RPUSH k a");
        cluster.pass(delay_ms);
        let was_waiting = client.state() == "waits";
        client.cancel();
        cluster.pass(20);
        let is_left = cluster.ask(leader, "DEL k") == Reply::Int(1);
        assert_eq!(
            client.state(),
            if is_left { "-UNBLOCKED" } else { "[$k $a]" }
        );
        outcomes.push((was_waiting, is_left));
    }
    assert!(
        outcomes.contains(&(true, true)) && outcomes.contains(&(true, false)),
        "{outcomes:?}"
    );
}

/// Denies once it is set, and does not cancel the wait.
#[derive(Debug, Default)]
struct Revocable(Mutex<Option<&'static str>>);

impl crate::ring::driver::Permit for Revocable {
    fn denial(&self) -> Option<Reply> {
        self.0.lock().map(Reply::error)
    }
}

#[test]
fn an_element_passes_over_a_client_whose_permit_was_revoked() {
    let cluster = alone();
    let (permit, revoked) = (Arc::<Revocable>::default(), Arc::<Blocked>::default());
    let (node, held, client) = (
        cluster.node(0).clone(),
        Arc::clone(&permit),
        Arc::clone(&revoked),
    );
    cluster.machines[0].process.spawn(Work::Ring, async move {
        let (pop, how) = (command("BLPOP q 0"), Consistency::default());
        let reply = node
            .execute_blocking_with(pop, how, held, std::future::pending())
            .await;
        *client.reply.lock() = Some(reply);
    });
    cluster.pass(150);
    let next = cluster.block(0, "BLPOP q 0");
    *permit.0.lock() = Some("NOPERM");
    cluster.write(&["RPUSH q job"]);
    assert_eq!(*revoked.reply.lock(), Some(Reply::error("NOPERM")));
    let served = Reply::Array(vec![bulk("q"), bulk("job")]);
    assert_eq!(*next.reply.lock(), Some(served));
}
