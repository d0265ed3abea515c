//! A stalled disk is a failed disk (rule 16).

use super::*;
use trilith_store::storage::faulty::OpKind;

const STALL_TIMEOUT_MS: u64 = 5_000;

impl Cluster {
    fn led_ranges(&self, place: usize) -> usize {
        self.node(place).view().progress.led
    }
}

/// Hangs the reads of the leader, whose log goes on. Returns whether another node runs a script within 10 s.
fn survives_hung_reads(mode: Mode, mutation: Option<Mutation>) -> bool {
    let mut cluster = Cluster::ready(mode, 3, mutation);
    cluster.store_cold_key(0);
    cluster.await_all_ready();
    cluster.pass(3_000);
    let [leader, follower, _] = cluster.roles();
    cluster.hold_reads(leader);
    cluster.client(leader, vec![vec![command("APPEND {n}cold !")]]);
    cluster.pass(100);
    assert!(!cluster.machines[leader].storage.held().is_empty());
    // A plain write would be answered by its receipt, but a script needs the leader's state.
    let script = cluster.script(follower, "SET n written");
    let replies = cluster.client(follower, vec![vec![script]; 3]);
    cluster.pass(10_000);
    replies
        .lock()
        .iter()
        .any(|reply| !matches!(reply, Reply::Error(_)))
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
    let hangs = [When::kind(OpKind::SettleSynced), When::any()];
    for (mode, hang) in MODES
        .into_iter()
        .flat_map(|it| hangs.clone().map(|hang| (it, hang)))
    {
        let cluster = Cluster::ready(mode, 3, None);
        let [leader, follower, _] = cluster.roles();
        cluster.hang_disk(leader, hang);
        cluster.client(leader, vec![vec![command("SET n first")]]);
        cluster.await_condition(leader, Condition::Stalled);
        assert!(cluster.writes_within(follower, 4_000), "{mode:?}");
        cluster.await_that("it leads nothing", |it| it.led_ranges(leader) == 0);
        assert_eq!(cluster.condition(follower), Condition::Ready);

        cluster.release_disk(leader);
        cluster.await_all_ready();
        cluster.await_that("it leads again", |it| it.roles()[0] == leader);
        assert_eq!(cluster.ask(leader, "GET n"), bulk("written"));
    }
}

#[test]
fn a_follower_whose_disk_hangs_is_not_ready_and_disturbs_no_leader() {
    let cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [leader, follower, other] = cluster.roles();
    let term = || cluster.range(leader, 0).unwrap().term;
    let before = term();
    cluster.hang_disk(follower, When::any());
    assert_eq!(cluster.ask(other, "SET n v"), Reply::OK);
    cluster.await_condition(follower, Condition::Stalled);
    cluster.pass(30_000);
    let id = cluster.node(follower).id();
    let seen = cluster.node(leader).view().conditions.get(&id).copied();
    assert_eq!(seen, Some(Condition::Stalled));
    assert_eq!(cluster.ask(follower, "GET n"), bulk("v"));
    cluster.release_disk(follower);
    cluster.await_all_ready();
    assert_eq!(term(), before);
}

#[test]
fn a_leader_stays_if_every_disk_has_stalled() {
    let cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [leader, follower, _] = cluster.roles();
    (0..3).for_each(|place| cluster.hang_disk(place, When::kind(OpKind::SettleSynced)));
    assert_eq!(cluster.ask(follower, "SET n v"), Reply::OK);
    (0..3).for_each(|place| cluster.await_condition(place, Condition::Stalled));
    cluster.pass(2_000);
    assert_eq!(cluster.roles()[0], leader);
    assert_eq!(cluster.ask(follower, "GET n"), bulk("v"));
    (0..3).for_each(|place| cluster.release_disk(place));
    cluster.await_all_ready();
}

#[test]
fn a_single_node_reports_a_stall_and_completes_its_writes_afterwards() {
    let cluster = Cluster::ready(Mode::Standalone, 1, None);
    cluster.hang_disk(0, When::any());
    let replies = cluster.client(0, vec![vec![command("SET n v")]]);
    cluster.pass(STALL_TIMEOUT_MS - 500);
    assert_eq!(cluster.condition(0), Condition::Ready);
    cluster.pass(30_000);
    assert_eq!(cluster.condition(0), Condition::Stalled);
    cluster.release_disk(0);
    cluster.await_all_ready();
    cluster.pass(100);
    assert_eq!(*replies.lock(), [Reply::OK]);
}

#[test]
fn slow_syncs_change_no_leader() {
    for mode in MODES {
        let cluster = Cluster::ready(mode, 3, None);
        let [leader, follower, _] = cluster.roles();
        let term = || {
            cluster
                .range(follower, cluster.range_of_key())
                .unwrap()
                .term
        };
        let before = term();
        cluster.hang_disk(leader, When::kind(OpKind::SettleSynced));
        // Enough to rotate the WAL several times.
        let write = command(&format!("SET n {}", "v".repeat(100 << 10)));
        let replies = cluster.client(follower, vec![vec![write]; 6]);
        for _ in 0..12 {
            cluster.pass(3_000);
            assert_eq!(cluster.condition(leader), Condition::Ready);
            cluster.machines[leader].storage.release_all();
        }
        assert_eq!(term(), before, "{mode:?}");
        assert_eq!(*replies.lock(), vec![Reply::OK; 6], "{mode:?}");
    }
}

#[test]
fn a_suspended_process_does_not_blame_its_disk() {
    let cluster = Cluster::ready(Mode::Standalone, 1, None);
    cluster.hang_disk(0, When::any());
    cluster.client(0, vec![vec![command("SET n v")]]);
    cluster.pass(500);
    cluster.machines[0].process.pause();
    cluster.pass(4 * STALL_TIMEOUT_MS);
    cluster.machines[0].process.resume();
    cluster.pass(500);
    assert_eq!(cluster.condition(0), Condition::Ready);
}

#[test]
fn a_new_replica_logs_its_terms_in_order_if_the_leader_changes_while_it_is_created() {
    let mut cluster = Cluster::ready(Mode::Standalone, 3, None);
    let [_, successor, _] = cluster.roles();
    let contacts = vec![cluster.node(0).id()];
    cluster.add(Start::Join { contacts });
    cluster.hang_disk(3, When::any());
    cluster.await_that("it has a replica", |cluster| cluster.range(3, 0).is_some());

    let (learner, held) = (cluster.node(3).id(), Arc::new(Mutex::new(Vec::new())));
    let packets = Arc::clone(&held);
    cluster.wire.set_tap(move |packet| {
        if packet.to == learner {
            packets.lock().push(packet.clone());
            packet.to = NOWHERE;
        }
    });
    let preferred = cluster.node(successor).id();
    cluster.propose(Proposal::Prefer(preferred));
    cluster.await_that("the leader has changed", |cluster| {
        cluster.range(successor, 0).unwrap().leader == Some(preferred)
    });
    // The disk responds after the step into the new term, and before the effects of that step are carried out.
    let packets = std::mem::take(&mut *held.lock());
    (packets.into_iter()).for_each(|packet| cluster.node(3).parts.receive(packet));
    cluster.release_disk(3);
    cluster.runtime.run_until_idle();

    cluster.heal();
    cluster.await_that("it has caught up", |cluster| {
        let last = |place| cluster.range(place, 0).unwrap().last;
        last(3) == last(successor)
    });
}
