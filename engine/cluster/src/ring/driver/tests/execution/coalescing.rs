//! Plain commands that share a job with scripts, and reads that precede a write: they share a round, but not a fate.

use crate::ring::driver::tests::*;
use crate::ring::effect::Outcome;
use crate::ring::mux::PeerMessage;

fn roles(cluster: &Cluster) -> [usize; 2] {
    cluster.leader_and_follower().into()
}

#[test]
fn coalesced_commands_keep_their_order_and_their_own_errors() {
    let cluster = Cluster::standalone(3);
    for index in roles(&cluster) {
        let lines = [
            "SET n 1",
            "EVAL INCR n",
            "LPUSH n wrong",
            "GET n",
            "EVAL INCR n",
            "INCR n; GET n",
            "DEL n",
        ];
        let wrong_type = format_reply(&Reply::WRONG_TYPE);
        let expected = ["+OK", ":2", &wrong_type, "$2", ":3", "[:4 $4]", ":1"];
        assert_eq!(cluster.run_pipeline(index, &lines), expected);
    }
}

#[test]
fn a_slow_script_or_a_long_reply_ends_the_round() {
    let cluster = Cluster::standalone(3);
    cluster.query(0, &format!("RPUSH long{}", " element".repeat(20_000)));
    for index in roles(&cluster) {
        let lines = [
            "SET n 1",
            "EVAL INCR n; SLOW",
            "INCR n",
            "LRANGE long 0 -1",
            "INCR n",
            "EVAL GET n",
        ];
        let replies = cluster.execute_batch(index, cluster.pipeline(index, &lines));
        assert_eq!(replies[..3], [Reply::OK, Reply::Int(2), Reply::Int(3)]);
        assert!(matches!(&replies[3], Reply::Array(all) if all.len() == 20_000));
        assert_eq!(replies[4..], [Reply::Int(4), bulk("4")]);
    }
}

#[test]
fn reads_succeed_while_the_writes_around_them_are_rejected() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, (3, 3, 1));
    cluster.query(0, "SET k old");
    let [leader, follower] = roles(&cluster);
    cluster.kill(3 - leader - follower);
    cluster.sleep_ms(1_000);
    for index in [leader, follower] {
        for write in ["SET k new", "EVAL SET k new"] {
            let replies = cluster.run_pipeline(index, &["GET k", write, "GET k"]);
            assert_eq!([&replies[0], &replies[2]], ["$old"; 2], "{write}");
            assert!(replies[1].contains("NOREPLICAS"), "{replies:?}");
        }
    }
}

#[test]
fn a_read_before_a_write_sees_the_state_before_it() {
    let cluster = Cluster::standalone(3);
    let push = format!("RPUSH long{}", " element".repeat(20_000));
    for index in roles(&cluster) {
        cluster.run(index, &["SET k old", &push]);
        let replies = cluster.run(
            index,
            &[
                "LRANGE long 0 -1",
                "GET k",
                "SET k new",
                "DEL long",
                "GET k",
            ],
        );
        assert!(matches!(&replies[0], Reply::Array(all) if all.len() == 20_000));
        assert_eq!(
            replies[1..],
            [bulk("old"), Reply::OK, Reply::Int(1), bulk("new")]
        );
    }
}

#[test]
fn concurrent_reads_before_writes_each_see_their_own_position() {
    let cluster = Cluster::standalone(3);
    cluster.query(0, "SET n 0");
    let batches = || vec![vec![command("GET n"), command("INCR n")]; 20];
    let clients = Vec::from_iter((0..9).map(|n| cluster.spawn_client(n % 3, batches())));
    cluster.await_replies(&clients, 40);
    for client in clients {
        for pair in client.lock().chunks(2) {
            let Reply::Int(after) = pair[1] else {
                panic!("{pair:?}")
            };
            assert_eq!(pair[0], bulk(&(after - 1).to_string()));
        }
    }
}

#[test]
fn a_coalesced_read_is_not_logged_and_fails_if_the_response_is_lost() {
    let cluster = Cluster::standalone(3);
    let [leader, follower] = roles(&cluster);
    cluster.query(leader, "SETRANGE large 1999 x");
    cluster.sleep_ms(200);
    let bystander = cluster.node(3 - leader - follower).id();
    let logged_bytes = Arc::new(Mutex::new(0));
    let counter = Arc::clone(&logged_bytes);
    cluster.network.set_tap(move |packet| {
        if packet.to == bystander {
            *counter.lock() += packet
                .messages
                .iter()
                .map(PeerMessage::data_bytes)
                .sum::<usize>();
        }
        let is_result = |message: &PeerMessage| {
            matches!(
                message,
                PeerMessage::Response {
                    outcome: Outcome::CallResult(_),
                    ..
                }
            )
        };
        packet.messages.retain(|message| !is_result(message));
    });
    let replies = cluster.run_pipeline(follower, &["INCR n", "GET large", "EVAL INCR n"]);
    assert_eq!([&replies[0], &replies[2]], [":1", ":2"]);
    assert!(replies[1].contains("TRYAGAIN"), "{replies:?}");
    assert!((1..2_000).contains(&*logged_bytes.lock()));
}

/// With R = 1, a leader serves reads without a confirmation.
#[test]
fn a_deposed_leader_does_not_answer_a_coalesced_write_that_changes_nothing_there() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, (3, 2, 1));
    let [leader, follower] = roles(&cluster);
    cluster.query(leader, "SET k old");
    let (deposed, successor) = (cluster.node(leader).id(), cluster.node(follower).id());
    cluster.network.set_tap(move |packet| {
        let is_news = |message: &PeerMessage| matches!(message, PeerMessage::Replica(_));
        let is_deaf = packet.to == deposed;
        (packet.messages).retain(|message| !(is_deaf && is_news(message)));
    });
    cluster.node(leader).hand_over(0, Some(successor));
    cluster.wait_until("a successor", |cluster| cluster.node(follower).leads(0));
    assert_eq!(cluster.query(follower, "SET new 1"), Reply::OK);
    assert!(cluster.node(leader).leads(0));
    let replies = cluster.run_pipeline(leader, &["DEL new", "EVAL GET k"]);
    assert_ne!(replies[0], ":0");
}
