//! Strong reads in cluster mode, whose ranges share one confirmation of leadership.

use crate::ring::driver::tests::*;
use crate::ring::mux::PeerMessage;

/// A key of each of `count` ranges that node 0 leads, with the value `old`.
fn keys_led_by_first_node(cluster: &Cluster, count: usize) -> Vec<String> {
    let mut keys = BTreeMap::new();
    for key in (0..).map(|number| format!("key{number}")) {
        let range = Mode::Cluster.range_of(key.as_bytes());
        if cluster.node(0).leads(range) {
            keys.insert(range, key);
        }
        if keys.len() == count {
            break;
        }
    }
    let keys = Vec::from_iter(keys.into_values());
    for key in &keys {
        cluster.query(0, &format!("SET {key} old"));
    }
    keys
}

fn gets(keys: &[String]) -> Vec<String> {
    keys.iter().map(|key| format!("GET {key}")).collect()
}

#[test]
fn reads_of_many_ranges_send_one_query_to_one_peer() {
    let cluster = Cluster::new(3, MAJORITY);
    let keys = keys_led_by_first_node(&cluster, 16);
    // Until the next heartbeats, the writes distort the followers' response times.
    cluster.sleep_ms(520);
    let queries = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&queries);
    cluster.network.set_tap(move |packet| {
        for message in &packet.messages {
            if let PeerMessage::ConfirmLeader { claims, .. } = message {
                seen.lock().push(claims.len());
            }
        }
    });
    let replies = cluster.run(0, &gets(&keys));
    assert!(replies.iter().all(|reply| format_reply(reply) == "$old"));
    let queries = queries.lock();
    assert_eq!(queries.iter().sum::<usize>(), keys.len());
    assert!(queries.len() <= cluster.node(0).inner.shards.count());
}

#[test]
fn reads_avoid_a_peer_that_has_stopped_responding() {
    for silent in [1, 2] {
        let cluster = Cluster::new(3, MAJORITY);
        let keys = keys_led_by_first_node(&cluster, 4);
        let silent = cluster.node(silent).id();
        cluster.network.set_tap(move |packet| {
            let is_lost = packet.from == silent;
            packet.messages.retain(|_| !is_lost);
        });
        for max_ms in [200, 20, 20] {
            let start = cluster.runtime.now();
            let replies = cluster.run(0, &gets(&keys));
            assert!(!replies.iter().any(Reply::is_error), "{replies:?}");
            let elapsed_ms = (cluster.runtime.now() - start).as_millis();
            assert!(elapsed_ms < max_ms, "{elapsed_ms} ms");
            cluster.sleep_ms(150);
        }
    }
}

#[test]
fn a_deposed_leader_gets_no_confirmation() {
    let cluster = Cluster::new(3, MAJORITY);
    let key = keys_led_by_first_node(&cluster, 1).remove(0);
    let (range, deposed) = (Mode::Cluster.range_of(key.as_bytes()), cluster.node(0).id());
    let successor = cluster.node(1).id();
    // The leader learns nothing from the replicas of its successor's term.
    cluster.network.set_tap(move |packet| {
        let is_news = |message: &PeerMessage| match message {
            PeerMessage::Replica(message) => message.range == range,
            _ => false,
        };
        let is_deaf = packet.to == deposed;
        (packet.messages).retain(|message| !(is_deaf && is_news(message)));
    });
    cluster.node(0).hand_over(range, Some(successor));
    cluster.wait_until("a successor", |cluster| cluster.node(1).leads(range));
    assert_eq!(cluster.query(1, &format!("SET {key} new")), Reply::OK);
    assert!(cluster.node(0).leads(range));
    assert_eq!(cluster.query_text(0, &format!("GET {key}")), "$new");
}
