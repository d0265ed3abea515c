//! Clients that know the cluster's map, on the machine that publishes the nodes' ports.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use trilith_tests::{Client, Reply, skip};

const KEYS: usize = 200;

/// Writes by way of each node in turn, and goes where it is sent, as every library does. All that names a node has to
/// name it by one of these addresses.
pub fn follows_every_redirect(published: [SocketAddr; 3]) {
    let mut told = BTreeSet::new();
    for at in published {
        let mut client = Client::connect(at).unwrap();
        let maps = ["SLOTS", "SHARDS", "NODES"].map(|map| client.call(&["CLUSTER", map]).unwrap());
        for map in maps {
            let map = text(&map);
            let is_named = |node: &SocketAddr| map.contains(&node.port().to_string());
            assert!(published.iter().all(is_named), "{map}");
            assert!(map.contains("127.0.0.1") && !map.contains("node-"), "{map}");
        }
        for key in 0..KEYS {
            let set = ["SET".to_owned(), format!("key:{key}"), at.to_string()];
            match client.call(&set).unwrap() {
                Reply::Error(moved) => {
                    let address = moved.rsplit(' ').next().unwrap().parse().unwrap();
                    assert!(published.contains(&address), "{moved}");
                    let there = Client::connect(address).unwrap().call(&set).unwrap();
                    assert_eq!(there, Reply::ok(), "{moved}");
                    told.insert(address);
                }
                other => assert_eq!(other, Reply::ok()),
            }
        }
    }
    assert!(told.into_iter().eq(published));
}

/// All that a reply says.
fn text(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => text.clone(),
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Nil => String::new(),
        Reply::Array(replies) => replies.iter().map(text).collect::<Vec<_>>().join(" "),
    }
}

/// The same with `redis-cli -c`, where it is installed. Each of its connections asks for the map before it is redirected.
pub fn redis_cli_follows(published: [SocketAddr; 3]) {
    for at in published {
        let started = Command::new("redis-cli")
            .args(["-c", "-p", &at.port().to_string()])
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
        assert!(published.contains(&to) && to != at, "{output}");
        let last = published[2].to_string();
        let values = output.lines().filter(|line| line.trim_matches('"') == last);
        assert_eq!(values.count(), KEYS, "{output}");
    }
}
