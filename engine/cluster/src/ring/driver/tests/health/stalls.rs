//! A stalled disk is treated as failed (rule 16).

use super::*;
use trilith_store::storage::faulty::OpKind;

const STALL_TIMEOUT_MS: u64 = 5_000;

impl Cluster {
    fn led_range_count(&self, index: usize) -> usize {
        self.node(index).view().progress.led
    }
}

/// Stalls the leader's disk reads while its WAL keeps working. Returns whether another node runs a script within 10 s.
fn survives_hung_reads(mode: Mode, mutation: Option<Mutation>) -> bool {
    let mut cluster = Cluster::start_ready(mode, 3, mutation);
    cluster.store_cold_key(0);
    cluster.await_all_ready();
    cluster.sleep_ms(3_000);
    let [leader, follower, _] = cluster.key_leader_and_followers();
    cluster.stall_reads(leader);
    cluster.spawn_client(leader, vec![vec![command("APPEND {n}cold !")]]);
    cluster.sleep_ms(100);
    assert!(!cluster.machines[leader].storage.held().is_empty());
    // A plain write would be acknowledged once the follower applies it, but a script needs the leader's state.
    let script = cluster.script(follower, "SET n written");
    let replies = cluster.spawn_client(follower, vec![vec![script]; 3]);
    cluster.sleep_ms(10_000);
    !replies.lock().iter().all(Reply::is_error)
}

#[test]
fn a_leader_whose_reads_hang_is_replaced() {
    for mode in MODES {
        assert!(survives_hung_reads(mode, None), "{mode:?}");
    }
    let mutation = Some(Mutation::IgnoreStall);
    assert!(!survives_hung_reads(Mode::Standalone, mutation));
}

#[test]
fn a_leader_whose_disk_hangs_gives_up_all_ranges_and_recovers_by_itself() {
    let triggers = [When::kind(OpKind::SettleSynced), When::any()];
    let cases = MODES.map(|mode| triggers.clone().map(|trigger| (mode, trigger)));
    for (mode, trigger) in cases.into_iter().flatten() {
        let cluster = Cluster::start_ready(mode, 3, None);
        let [leader, follower, _] = cluster.key_leader_and_followers();
        cluster.hang_disk(leader, trigger);
        cluster.spawn_client(leader, vec![vec![command("SET n first")]]);
        cluster.await_condition(leader, Condition::Stalled);
        assert!(
            cluster.acknowledges_write_within(follower, 4_000),
            "{mode:?}"
        );
        cluster.wait_until("the stalled node leads no range", |_| {
            cluster.led_range_count(leader) == 0
        });
        assert_eq!(cluster.condition(follower), Condition::Ready);

        cluster.release_disk(leader);
        cluster.await_all_ready();
        cluster.wait_until("the old leader leads again", |_| {
            cluster.key_leader_and_followers()[0] == leader
        });
        assert_eq!(cluster.query(leader, "GET n"), bulk("written"));
    }
}

#[test]
fn a_follower_whose_disk_hangs_is_not_ready_and_causes_no_leader_change() {
    let cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [leader, follower, other] = cluster.key_leader_and_followers();
    let term = || cluster.range(leader, 0).unwrap().term;
    let before = term();
    cluster.hang_disk(follower, When::any());
    assert_eq!(cluster.query(other, "SET n v"), Reply::OK);
    cluster.await_condition(follower, Condition::Stalled);
    cluster.sleep_ms(30_000);
    let id = cluster.node(follower).id();
    let reported = cluster.node(leader).view().conditions.get(&id).copied();
    assert_eq!(reported, Some(Condition::Stalled));
    assert_eq!(cluster.query(follower, "GET n"), bulk("v"));
    cluster.release_disk(follower);
    cluster.await_all_ready();
    assert_eq!(term(), before);
}

#[test]
fn a_leader_keeps_leading_if_every_disk_has_stalled() {
    let cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [leader, follower, _] = cluster.key_leader_and_followers();
    (0..3).for_each(|index| cluster.hang_disk(index, When::kind(OpKind::SettleSynced)));
    assert_eq!(cluster.query(follower, "SET n v"), Reply::OK);
    (0..3).for_each(|index| cluster.await_condition(index, Condition::Stalled));
    cluster.sleep_ms(2_000);
    assert_eq!(cluster.key_leader_and_followers()[0], leader);
    assert_eq!(cluster.query(follower, "GET n"), bulk("v"));
    (0..3).for_each(|index| cluster.release_disk(index));
    cluster.await_all_ready();
}

#[test]
fn a_single_node_reports_a_stall_and_completes_its_writes_afterwards() {
    let cluster = Cluster::start_ready(Mode::Standalone, 1, None);
    cluster.hang_disk(0, When::any());
    let replies = cluster.spawn_client(0, vec![vec![command("SET n v")]]);
    cluster.sleep_ms(STALL_TIMEOUT_MS - 500);
    assert_eq!(cluster.condition(0), Condition::Ready);
    cluster.sleep_ms(30_000);
    assert_eq!(cluster.condition(0), Condition::Stalled);
    cluster.release_disk(0);
    cluster.await_all_ready();
    cluster.sleep_ms(100);
    assert_eq!(*replies.lock(), [Reply::OK]);
}

#[test]
fn slow_fsyncs_cause_no_leader_change() {
    for mode in MODES {
        let cluster = Cluster::start_ready(mode, 3, None);
        let [leader, follower, _] = cluster.key_leader_and_followers();
        let range = cluster.test_key_range();
        let term = || cluster.range(follower, range).unwrap().term;
        let before = term();
        cluster.hang_disk(leader, When::kind(OpKind::SettleSynced));
        // Enough to rotate the WAL several times.
        let write = command(&format!("SET n {}", "v".repeat(100 << 10)));
        let replies = cluster.spawn_client(follower, vec![vec![write]; 6]);
        for _ in 0..12 {
            cluster.sleep_ms(3_000);
            assert_eq!(cluster.condition(leader), Condition::Ready);
            cluster.machines[leader].storage.release_all();
        }
        assert_eq!(term(), before, "{mode:?}");
        assert_eq!(*replies.lock(), vec![Reply::OK; 6], "{mode:?}");
    }
}

#[test]
fn a_process_pause_is_not_reported_as_a_disk_stall() {
    let cluster = Cluster::start_ready(Mode::Standalone, 1, None);
    cluster.hang_disk(0, When::any());
    cluster.spawn_client(0, vec![vec![command("SET n v")]]);
    cluster.sleep_ms(500);
    cluster.machines[0].process.pause();
    cluster.sleep_ms(4 * STALL_TIMEOUT_MS);
    cluster.machines[0].process.resume();
    cluster.sleep_ms(500);
    assert_eq!(cluster.condition(0), Condition::Ready);
}

#[test]
fn a_new_replica_logs_its_terms_in_order_if_the_leader_changes_while_it_is_created() {
    let mut cluster = Cluster::start_ready(Mode::Standalone, 3, None);
    let [_, successor, _] = cluster.key_leader_and_followers();
    cluster.join();
    cluster.hang_disk(3, When::any());
    cluster.wait_until("the new node has a replica", |cluster| {
        cluster.range(3, 0).is_some()
    });

    let (learner, delayed) = (cluster.node(3).id(), Arc::new(Mutex::new(Vec::new())));
    let packets = Arc::clone(&delayed);
    cluster.network.set_tap(move |packet| {
        if packet.to == learner {
            packets.lock().push(packet.clone());
            packet.to = BLACK_HOLE;
        }
    });
    let preferred = cluster.node(successor).id();
    cluster.propose(Proposal::PreferLeader(preferred));
    cluster.wait_until("the leader has changed", |cluster| {
        cluster.range(successor, 0).unwrap().leader == Some(preferred)
    });
    // The disk responds after the replica has moved to the new term, but before the resulting effects are executed.
    let packets = std::mem::take(&mut *delayed.lock());
    (packets.into_iter()).for_each(|packet| cluster.node(3).inner.receive(packet));
    cluster.release_disk(3);
    cluster.runtime.run_until_idle();

    cluster.heal_network();
    cluster.wait_until("the new replica has caught up", |cluster| {
        let last_index = |index| cluster.range(index, 0).unwrap().last;
        last_index(3) == last_index(successor)
    });
}
