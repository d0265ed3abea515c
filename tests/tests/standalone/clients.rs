//! Every node acts as the same standalone Redis server.

use super::*;

const NODES: usize = 4;

#[test]
fn every_node_answers_as_a_standalone_server() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = start(directory.path(), NODES);
    for node in 0..NODES {
        let client = &mut cluster.connect(node).unwrap();
        assert_eq!(mode_of(client), "standalone");
        assert!(text(ask(client, "INFO cluster")).contains("cluster_enabled:0"));
        let disabled = Reply::Error("ERR This instance has cluster support disabled".into());
        assert_eq!(ask(client, "CLUSTER SLOTS"), disabled);
        let role = vec![
            Reply::bulk("master"),
            Reply::Integer(0),
            Reply::Array(vec![]),
        ];
        assert_eq!(ask(client, "ROLE"), Reply::Array(role));

        assert_eq!(ask(client, "WATCH foo bar"), Reply::ok());
        for line in [
            "MULTI",
            "FLUSHDB",
            "RPUSH foo x",
            "RENAME foo bar",
            "DBSIZE",
        ] {
            ask(client, line);
        }
        let replies = vec![
            Reply::ok(),
            Reply::Integer(1),
            Reply::ok(),
            Reply::Integer(1),
        ];
        assert_eq!(ask(client, "EXEC"), Reply::Array(replies));
        let script = "return redis.call('LMOVE', 'bar', 'baz', 'LEFT', 'LEFT')";
        assert_eq!(
            client.call(&["EVAL", script, "0"]).unwrap(),
            Reply::bulk("x")
        );
        assert_eq!(ask(client, "COPY baz foo DB 1 REPLACE"), Reply::Integer(1));

        let other = &mut cluster.connect((node + 1) % NODES).unwrap();
        let keyspace = text(ask(other, "INFO keyspace"));
        assert!(
            keyspace.contains("db0:keys=1,") && keyspace.contains("db1:keys=1,"),
            "{keyspace}"
        );
        ask(other, "MULTI");
        ask(other, "DBSIZE");
        assert_eq!(ask(other, "EXEC"), Reply::Array(vec![Reply::Integer(1)]));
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
        let Reply::Integer(id) = ask(&mut subscriber, "CLIENT ID") else {
            panic!("no id");
        };
        ask(&mut subscriber, "SUBSCRIBE __keyevent@0__:set");
        ask(&mut subscriber, "SUBSCRIBE __redis__:invalidate");
        ask(&mut reader, "CONFIG SET notify-keyspace-events E$");
        ask(&mut reader, &format!("CLIENT TRACKING ON REDIRECT {id}"));
        ask(&mut reader, "GET foo");
        (subscriber, reader)
    };
    let mut listeners: Vec<_> = (0..NODES).map(listen).collect();
    let writer = &mut cluster.connect(1).unwrap();
    for key in ["foo", "bar"] {
        ask(writer, &format!("SET {key} 1"));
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
fn loaded_scripts_and_the_choice_of_keyspace_events_reach_every_node() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = start(directory.path(), NODES);
    let connect = |node| cluster.connect(node).unwrap();
    let digest = text(connect(1).call(&["SCRIPT", "LOAD", "return 7"]).unwrap());
    ask(&mut connect(2), "CONFIG SET notify-keyspace-events Ex");
    let run = format!("EVALSHA {digest} 0");
    for client in &mut Vec::from_iter((0..NODES).map(connect)) {
        assert_eq!(ask(client, &run), Reply::Integer(7));
        let setting = ["notify-keyspace-events", "xE"].map(Reply::bulk);
        let shown = ask(client, "CONFIG GET notify-keyspace-events");
        assert_eq!(shown, Reply::Array(setting.into()));
    }
    ask(&mut connect(3), "SCRIPT FLUSH");
    for node in 0..NODES {
        let reply = ask(&mut connect(node), &run);
        assert!(matches!(reply, Reply::Error(text) if text.starts_with("NOSCRIPT")));
    }
}
