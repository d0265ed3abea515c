//! Cluster-aware clients on the host that publishes the nodes' ports.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use trilith_tests::{Client, Reply, skip};

use crate::support::{TextExt, render};

const KEYS: usize = 200;

/// Writes through each node in turn and follows MOVED, as client libraries do. Asserts that slot maps and redirects contain
/// only the `published` addresses.
pub fn check_redirects(published: [SocketAddr; 3]) {
    let mut targets = BTreeSet::new();
    for entry_node in published {
        let mut client = Client::connect(entry_node).unwrap();
        let maps = ["SLOTS", "SHARDS", "NODES"].map(|map| client.call(&["CLUSTER", map]).unwrap());
        for map in maps {
            let map = render(map);
            let is_named = |node: &SocketAddr| map.contains(&node.port().to_string());
            assert!(published.iter().all(is_named), "{map}");
            map.assert_contains(&["127.0.0.1"]);
            map.assert_lacks(&["node-"]);
        }
        for key in 0..KEYS {
            let (key, value) = (format!("key:{key}"), entry_node.to_string());
            let set = ["SET", &key, &value];
            match client.call(&set).unwrap() {
                Reply::Error(moved) => {
                    let address = moved.rsplit(' ').next().unwrap().parse().unwrap();
                    assert!(published.contains(&address), "{moved}");
                    let reply = Client::connect(address).unwrap().call(&set).unwrap();
                    assert_eq!(reply, Reply::ok(), "{moved}");
                    targets.insert(address);
                }
                other => assert_eq!(other, Reply::ok()),
            }
        }
    }
    assert!(targets.into_iter().eq(published));
}

/// Checks redirects with `redis-cli -c`, if installed. Each session first sends CLUSTER SLOTS, so that the node redirects
/// it.
pub fn check_redis_cli_redirects(published: [SocketAddr; 3]) {
    for entry_node in published {
        let started = Command::new("redis-cli")
            .args(["-c", "-p", &entry_node.port().to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let Ok(mut cli) = started else {
            return skip("redis-cli is not installed");
        };
        let gets = (0..KEYS).map(|key| format!("get key:{key}\n"));
        let commands = format!("cluster slots\n{}", gets.collect::<String>());
        let mut input = cli.stdin.take().unwrap();
        input.write_all(commands.as_bytes()).unwrap();
        drop(input);
        let output = cli.wait_with_output().unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        let redirected = output.split("located at ").skip(1);
        let mut redirected = redirected.map(|rest| rest.split_whitespace().next().unwrap());
        let to = redirected.next().unwrap().parse().unwrap();
        assert!(published.contains(&to) && to != entry_node, "{output}");
        let last = published[2].to_string();
        let values = output.lines().filter(|line| line.trim_matches('"') == last);
        assert_eq!(values.count(), KEYS, "{output}");
    }
}
