//! Leader leases on real processes.

use trilith_tests::client::encode;

use super::fixture::Nodes;
use super::*;
use crate::support::all_ok;

const KEYS: usize = 30;

fn write_all(nodes: &Nodes, node: usize, value: &str) {
    let set = |key| vec!["SET".to_owned(), format!("key:{key}"), value.to_owned()];
    let sets = Vec::from_iter((0..KEYS).map(set));
    wait_for("the writes", || {
        let replies = (nodes.connect(node)).and_then(|mut client| client.pipeline(&sets));
        replies.is_ok_and(|replies| all_ok(&replies))
    });
}

#[test]
fn a_frozen_leader_with_a_lease_serves_no_stale_read_when_it_resumes() {
    in_both_modes(|mode| {
        let nodes = Nodes::start(mode, 3);
        let output = nodes.run_cli(0, &["set", "--reads", "lease"]).unwrap();
        assert!(output.status.success(), "{output:?}");
        write_all(&nodes, 0, "old");
        let leader = (0..3).max_by_key(|&node| nodes.led_by(node).len()).unwrap();
        wait_for("leases", || {
            nodes.status(leader).unwrap()["reads"] == "lease"
        });
        let mut clients = Vec::from_iter((0..KEYS).map(|_| nodes.connect(leader).unwrap()));
        for client in &mut clients {
            client.call(&["PING"]).unwrap();
        }

        nodes.pause(leader).unwrap();
        write_all(&nodes, (leader + 1) % 3, "new");
        // The reads compete with the messages that tell the node of its successor.
        for (key, client) in clients.iter_mut().enumerate() {
            let get = encode(&["GET", &format!("key:{key}")]);
            client.send(&get).unwrap();
        }
        nodes.resume(leader).unwrap();
        for client in &mut clients {
            let reply = client.receive().unwrap();
            let is_error = matches!(reply, Reply::Error(_));
            assert!(reply == Reply::bulk("new") || is_error, "{reply:?}");
        }
    });
}
