//! Every node acts as the same standalone Redis server.

use super::*;
use crate::support::TextExt;

const NODES: usize = 4;

#[test]
fn every_node_behaves_as_a_standalone_server() {
    let cluster = start(NODES);
    for node in 0..NODES {
        let client = &mut cluster.connect(node).unwrap();
        assert_eq!(mode_of(client), "standalone");
        assert!(text(client.execute("INFO cluster")).contains("cluster_enabled:0"));
        let disabled = Reply::Error("ERR This instance has cluster support disabled".into());
        assert_eq!(client.execute("CLUSTER SLOTS"), disabled);
        let role = vec![
            Reply::bulk("master"),
            Reply::Integer(0),
            Reply::Array(vec![]),
        ];
        assert_eq!(client.execute("ROLE"), Reply::Array(role));

        client.assert_ok("WATCH foo bar");
        client
            .run_all("MULTI; FLUSHDB; RPUSH foo x; RENAME foo bar; DBSIZE")
            .unwrap();
        let replies = vec![
            Reply::ok(),
            Reply::Integer(1),
            Reply::ok(),
            Reply::Integer(1),
        ];
        assert_eq!(client.execute("EXEC"), Reply::Array(replies));
        let script = "return redis.call('LMOVE', 'bar', 'baz', 'LEFT', 'LEFT')";
        let moved = client.call(&["EVAL", script, "0"]).unwrap();
        assert_eq!(moved, Reply::bulk("x"));
        assert_eq!(
            client.execute("COPY baz foo DB 1 REPLACE"),
            Reply::Integer(1)
        );

        let other = &mut cluster.connect((node + 1) % NODES).unwrap();
        let keyspace = text(other.execute("INFO keyspace"));
        keyspace.assert_contains(&["db0:keys=1,", "db1:keys=1,"]);
        other.execute("MULTI");
        other.execute("DBSIZE");
        assert_eq!(other.execute("EXEC"), Reply::Array(vec![Reply::Integer(1)]));
    }
}

#[test]
fn every_node_sends_its_clients_each_event_and_invalidation_once() {
    let cluster = start(NODES);
    let listen = |node| {
        let [mut subscriber, mut reader] = [(); 2].map(|()| cluster.connect(node).unwrap());
        let Reply::Integer(id) = subscriber.execute("CLIENT ID") else {
            panic!("no id");
        };
        subscriber.execute("SUBSCRIBE __keyevent@0__:set");
        subscriber.execute("SUBSCRIBE __redis__:invalidate");
        reader.execute("CONFIG SET notify-keyspace-events E$");
        reader.execute(&format!("CLIENT TRACKING ON REDIRECT {id}"));
        reader.execute("GET foo");
        (subscriber, reader)
    };
    let mut listeners: Vec<_> = (0..NODES).map(listen).collect();
    let writer = &mut cluster.connect(1).unwrap();
    for key in ["foo", "bar"] {
        writer.execute(&format!("SET {key} 1"));
    }
    for (subscriber, _) in &mut listeners {
        for expected in [
            Reply::Array(vec![Reply::bulk("foo")]),
            Reply::bulk("foo"),
            Reply::bulk("bar"),
        ] {
            let Reply::Array(message) = subscriber.receive().unwrap() else {
                panic!("not a message");
            };
            assert_eq!(message[2], expected);
        }
    }
}

#[test]
fn loaded_scripts_and_keyspace_event_settings_reach_every_node() {
    let cluster = start(NODES);
    let connect = |node| cluster.connect(node).unwrap();
    let digest = text(connect(1).call(&["SCRIPT", "LOAD", "return 7"]).unwrap());
    connect(2).execute("CONFIG SET notify-keyspace-events Ex");
    let evalsha = format!("EVALSHA {digest} 0");
    for client in &mut Vec::from_iter((0..NODES).map(connect)) {
        assert_eq!(client.execute(&evalsha), Reply::Integer(7));
        let setting = ["notify-keyspace-events", "xE"].map(Reply::bulk);
        let reply = client.execute("CONFIG GET notify-keyspace-events");
        assert_eq!(reply, Reply::Array(setting.into()));
    }
    connect(3).execute("SCRIPT FLUSH");
    for node in 0..NODES {
        let reply = connect(node).execute(&evalsha);
        assert!(matches!(reply, Reply::Error(text) if text.starts_with("NOSCRIPT")));
    }
}
