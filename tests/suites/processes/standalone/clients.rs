//! Every node acts as the same standalone Redis server.

use super::*;

const NODES: usize = 4;

#[test]
fn every_node_behaves_as_a_standalone_server() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = start(directory.path(), NODES);
    for node in 0..NODES {
        let client = &mut cluster.connect(node).unwrap();
        assert_eq!(mode_of(client), "standalone");
        assert!(text(call(client, "INFO cluster")).contains("cluster_enabled:0"));
        let disabled = Reply::Error("ERR This instance has cluster support disabled".into());
        assert_eq!(call(client, "CLUSTER SLOTS"), disabled);
        let role = vec![
            Reply::bulk("master"),
            Reply::Integer(0),
            Reply::Array(vec![]),
        ];
        assert_eq!(call(client, "ROLE"), Reply::Array(role));

        assert_eq!(call(client, "WATCH foo bar"), Reply::ok());
        for line in [
            "MULTI",
            "FLUSHDB",
            "RPUSH foo x",
            "RENAME foo bar",
            "DBSIZE",
        ] {
            call(client, line);
        }
        let replies = vec![
            Reply::ok(),
            Reply::Integer(1),
            Reply::ok(),
            Reply::Integer(1),
        ];
        assert_eq!(call(client, "EXEC"), Reply::Array(replies));
        let script = "return redis.call('LMOVE', 'bar', 'baz', 'LEFT', 'LEFT')";
        assert_eq!(
            client.call(&["EVAL", script, "0"]).unwrap(),
            Reply::bulk("x")
        );
        assert_eq!(call(client, "COPY baz foo DB 1 REPLACE"), Reply::Integer(1));

        let other = &mut cluster.connect((node + 1) % NODES).unwrap();
        let keyspace = text(call(other, "INFO keyspace"));
        assert!(
            keyspace.contains("db0:keys=1,") && keyspace.contains("db1:keys=1,"),
            "{keyspace}"
        );
        call(other, "MULTI");
        call(other, "DBSIZE");
        assert_eq!(call(other, "EXEC"), Reply::Array(vec![Reply::Integer(1)]));
    }
}

#[test]
fn every_node_sends_its_clients_each_event_and_invalidation_once() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = start(directory.path(), NODES);
    let listen = |node| {
        let (mut subscriber, mut reader) = (
            cluster.connect(node).unwrap(),
            cluster.connect(node).unwrap(),
        );
        let Reply::Integer(id) = call(&mut subscriber, "CLIENT ID") else {
            panic!("no id");
        };
        call(&mut subscriber, "SUBSCRIBE __keyevent@0__:set");
        call(&mut subscriber, "SUBSCRIBE __redis__:invalidate");
        call(&mut reader, "CONFIG SET notify-keyspace-events E$");
        call(&mut reader, &format!("CLIENT TRACKING ON REDIRECT {id}"));
        call(&mut reader, "GET foo");
        (subscriber, reader)
    };
    let mut listeners: Vec<_> = (0..NODES).map(listen).collect();
    let writer = &mut cluster.connect(1).unwrap();
    for key in ["foo", "bar"] {
        call(writer, &format!("SET {key} 1"));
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
    let directory = tempfile::tempdir().unwrap();
    let cluster = start(directory.path(), NODES);
    let connect = |node| cluster.connect(node).unwrap();
    let digest = text(connect(1).call(&["SCRIPT", "LOAD", "return 7"]).unwrap());
    call(&mut connect(2), "CONFIG SET notify-keyspace-events Ex");
    let evalsha = format!("EVALSHA {digest} 0");
    for client in &mut Vec::from_iter((0..NODES).map(connect)) {
        assert_eq!(call(client, &evalsha), Reply::Integer(7));
        let setting = ["notify-keyspace-events", "xE"].map(Reply::bulk);
        let reply = call(client, "CONFIG GET notify-keyspace-events");
        assert_eq!(reply, Reply::Array(setting.into()));
    }
    call(&mut connect(3), "SCRIPT FLUSH");
    for node in 0..NODES {
        let reply = call(&mut connect(node), &evalsha);
        assert!(matches!(reply, Reply::Error(text) if text.starts_with("NOSCRIPT")));
    }
}
