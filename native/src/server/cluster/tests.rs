//! What clients and monitors are told by a node that is one of three.

mod addresses;
mod ring;

use trilith::command::Reply;
use trilith::command::testing::{parse, split_args as split};
use trilith::ring::driver::{Consistency, View};
use trilith::ring::{META, NodeId, RangeId};
use trilith::slot::{SLOTS, range_of_slot, slot_of};
use trilith_frontend::consistency::{self, Quorums};

use super::redirect::moved;
use super::testing::{
    A, ADDRESS, B, C, cluster, copy, error, in_blocks, interleaved, replicas, resp2, text,
};
use super::{Reached, Topology};
use crate::bus::{Link, LinkState};
use crate::server::member::Figures;
use crate::server::tests::{ask, config, expect, send, start};
use crate::server::{Stats, metrics};

const A_ID: &str = "00000000000000000000000000000000000000a1";
const B_ID: &str = "00000000000000000000000000000000000000b2";
const C_ID: &str = "00000000000000000000000000000000000000c3";

/// What SLOTS covers, slot by slot.
fn covered(slots: &Reply) -> Vec<(u16, String)> {
    let Reply::Array(rows) = slots else {
        panic!("not a list");
    };
    let mut covered = Vec::new();
    for row in rows {
        let Reply::Array(row) = row else {
            panic!("not a row");
        };
        let [Reply::Int(first), Reply::Int(last), Reply::Array(node)] = &row[..] else {
            panic!("not a run: {row:?}");
        };
        let [Reply::Bulk(host), Reply::Int(port), Reply::Bulk(id), _] = &node[..] else {
            panic!("not a node: {node:?}");
        };
        assert_eq!(id.len(), 40);
        let address = format!("{}:{port}", String::from_utf8_lossy(host));
        covered.extend((*first..=*last).map(|slot| (slot as u16, address.clone())));
    }
    covered
}

#[test]
fn the_bytes_of_slots_are_leaders_only_run_by_run() {
    let reply = cluster(&interleaved(), "slots");
    let mut expected = "*256\r\n".to_owned();
    for range in 0..256 {
        let (port, id) = [(7000, A_ID), (7001, B_ID), (7002, C_ID)][range % 3];
        let (first, last) = (range * 64, range * 64 + 63);
        expected += &format!(
            "*3\r\n:{first}\r\n:{last}\r\n*4\r\n$9\r\n127.0.0.1\r\n:{port}\r\n$40\r\n{id}\r\n*0\r\n"
        );
    }
    assert_eq!(resp2(&reply), expected);
}

#[test]
fn neighbours_of_one_leader_are_one_run() {
    let reply = cluster(&in_blocks(), "slots");
    let run = |first, last, port, id| {
        format!(
            "*3\r\n:{first}\r\n:{last}\r\n*4\r\n$9\r\n127.0.0.1\r\n:{port}\r\n$40\r\n{id}\r\n*0\r\n"
        )
    };
    let expected = [
        "*3\r\n".to_owned(),
        run(0, 8191, 7000, A_ID),
        run(8192, 12287, 7001, B_ID),
        run(12288, 16383, 7002, C_ID),
    ];
    assert_eq!(resp2(&reply), expected.concat());
}

#[test]
fn every_slot_is_covered_whatever_is_not_known() {
    let views = [
        interleaved(),
        // Before the first map.
        View {
            map: None,
            routes: Vec::new(),
            ..interleaved()
        },
        // A leader that is no member any more.
        View {
            routes: vec![NodeId(99); 256],
            ..interleaved()
        },
        // All other nodes are silent, and nothing is known of routes.
        View {
            routes: Vec::new(),
            unreachable: [B, C].into(),
            ..interleaved()
        },
        // A node that has been taken off the map.
        View {
            me: NodeId(7),
            ..interleaved()
        },
    ];
    for view in views {
        let slots = covered(&cluster(&view, "slots"));
        assert!((0..SLOTS).eq(slots.iter().map(|(slot, _)| *slot)));
        let addresses = ["127.0.0.1:7000", "127.0.0.1:7001", "127.0.0.1:7002"];
        assert!(
            slots
                .iter()
                .all(|(_, address)| addresses.contains(&&**address))
        );
        let nodes = text(cluster(&view, "nodes"));
        assert_eq!(nodes.matches("myself,").count(), 1, "{nodes}");
    }
}

#[test]
fn the_lines_of_nodes_name_slots_and_which_node_is_silent() {
    let view = View {
        unreachable: [C].into(),
        ..in_blocks()
    };
    assert_eq!(
        text(cluster(&view, "nodes")),
        format!(
            "{A_ID} 127.0.0.1:7000@17000 myself,master - 0 0 3 connected 0-8191\n\
             {B_ID} 127.0.0.1:7001@17001 master - 0 0 3 connected 8192-12287\n\
             {C_ID} 127.0.0.1:7002@17002 master,fail? - 0 0 3 disconnected 12288-16383\n"
        )
    );
    assert_eq!(text(cluster(&view, "myid")), A_ID);
}

#[test]
fn shards_are_one_a_node() {
    let reply = cluster(&in_blocks(), "shards");
    let shown = resp2(&reply);
    let first = format!(
        "*3\r\n*4\r\n$5\r\nslots\r\n*2\r\n:0\r\n:8191\r\n$5\r\nnodes\r\n*1\r\n*14\r\n$2\r\nid\r\n$40\r\n{A_ID}\r\n\
         $4\r\nport\r\n:7000\r\n$2\r\nip\r\n$9\r\n127.0.0.1\r\n$8\r\nendpoint\r\n$9\r\n127.0.0.1\r\n\
         $4\r\nrole\r\n$6\r\nmaster\r\n$18\r\nreplication-offset\r\n:0\r\n$6\r\nhealth\r\n$6\r\nonline\r\n"
    );
    assert!(shown.starts_with(&first), "{shown}");
}

#[test]
fn the_state_is_ok_even_with_a_silent_leader() {
    let view = View {
        unreachable: [C].into(),
        ..in_blocks()
    };
    let info = text(cluster(&view, "info"));
    assert!(info.starts_with("cluster_state:ok\r\n"), "{info}");
    for line in [
        "cluster_slots_assigned:16384",
        "cluster_slots_ok:12288",
        "cluster_slots_pfail:4096",
        "cluster_known_nodes:3",
        "cluster_size:3",
    ] {
        assert!(info.lines().any(|found| found == line), "{line}: {info}");
    }
}

#[test]
fn moved_says_for_every_slot_what_slots_says() {
    for view in [interleaved(), in_blocks()] {
        let reached = Reached::default();
        let topology = Topology::new(&view, "127.0.0.1:7000", &reached);
        let slots = covered(&cluster(&view, "slots"));
        for (slot, address) in slots {
            let endpoint = topology.endpoint(topology.leader(slot));
            assert_eq!(endpoint.to_string(), address);
        }
    }
}

/// A key of a slot that the node leads by this view.
fn key_of(node: NodeId, view: &View) -> String {
    let reached = Reached::default();
    let topology = Topology::new(view, "", &reached);
    let mut keys = (0..).map(|number| format!("key{number}"));
    keys.find(|key| topology.leader(slot_of(key.as_bytes())) == node)
        .unwrap()
}

/// What A answers in place of running a command, to a client that knows the map.
fn redirection(view: &View, line: &str, reads_replicas: bool, leads: &[RangeId]) -> Option<String> {
    let reached = Reached::default();
    let topology = Topology::new(view, ADDRESS, &reached);
    let leads = |range| leads.contains(&range);
    moved(&parse(line).unwrap(), &topology, reads_replicas, leads).map(error)
}

#[test]
fn keys_that_another_node_leads_are_moved() {
    let view = interleaved();
    let (own, other) = (key_of(A, &view), key_of(B, &view));
    let to_b = format!("MOVED {} 127.0.0.1:7001", slot_of(other.as_bytes()));
    let crossslot = "CROSSSLOT Keys in request don't hash to the same slot";
    for (line, expected) in [
        (format!("SET {own} 1"), None),
        ("DBSIZE".to_owned(), None),
        (format!("GET {other}"), Some(&*to_b)),
        (format!("DEL {other}"), Some(&*to_b)),
        (format!("MGET {own} {other}"), Some(crossslot)),
    ] {
        let found = redirection(&view, &line, false, &[]);
        assert_eq!(found.as_deref(), expected, "{line}");
    }
}

#[test]
fn a_node_that_has_just_taken_the_lead_serves_whatever_the_view_says() {
    let view = interleaved();
    let other = key_of(B, &view);
    let range = range_of_slot(slot_of(other.as_bytes())).into();
    let set = format!("SET {other} 1");
    assert_eq!(redirection(&view, &set, false, &[range]), None);
}

#[test]
fn a_node_that_only_guesses_at_the_leader_forwards() {
    let mut view = interleaved();
    let other = key_of(B, &view);
    view.has_leader[usize::from(range_of_slot(slot_of(other.as_bytes())))] = false;
    let set = format!("SET {other} 1");
    assert_eq!(redirection(&view, &set, false, &[]), None);
}

#[test]
fn readonly_lets_a_replica_answer_reads_and_moves_writes() {
    let view = interleaved();
    let other = key_of(C, &view);
    assert_eq!(redirection(&view, &format!("GET {other}"), true, &[]), None);
    assert!(redirection(&view, &format!("SET {other} 1"), true, &[]).is_some());
}

#[tokio::test]
async fn keys_of_several_slots_are_refused_to_clients_that_know_of_slots() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    // To ask about the cluster is not to know the map.
    send(&mut client, b"CLUSTER KEYSLOT a\r\nMSET a 1 b 2\r\n").await;
    expect(&mut client, ":15495\r\n+OK\r\n").await;
    let refused = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";
    for subcommand in ["SLOTS", "SHARDS", "NODES"] {
        ask(&mut client, &format!("CLUSTER {subcommand}")).await;
        send(&mut client, b"MSET {t}a 1 {t}b 2\r\nMSET a 1 b 2\r\n").await;
        expect(&mut client, &format!("+OK\r\n{refused}")).await;
        send(&mut client, b"RESET\r\nMSET a 1 b 2\r\n").await;
        expect(&mut client, "+RESET\r\n+OK\r\n").await;
    }
}

#[tokio::test]
async fn the_keys_of_a_slot_are_counted_and_listed() {
    let server = start(&[]).await;
    let client = &mut server.connect().await;
    assert_eq!(ask(client, "MSET {a}1 x {a}2 y b z").await, Reply::OK);
    let count = ask(client, "CLUSTER COUNTKEYSINSLOT 15495").await;
    assert_eq!(count, Reply::Int(2));
    let count = ask(client, "CLUSTER COUNTKEYSINSLOT 15494").await;
    assert_eq!(count, Reply::Int(0));
    let keys = resp2(&ask(client, "CLUSTER GETKEYSINSLOT 15495 1").await);
    assert!(keys.starts_with("*1\r\n$4\r\n{a}"), "{keys}");
    for line in ["CLUSTER COUNTKEYSINSLOT 16384", "CLUSTER COUNTKEYSINSLOT x"] {
        assert_eq!(error(ask(client, line).await), "ERR Invalid slot");
    }
}

#[test]
fn links_say_where_they_lead() {
    let link = |node, state| Link {
        node,
        state,
        ..Link::default()
    };
    let links = [link(B, LinkState::Connected), link(C, LinkState::default())];
    let shown = resp2(&super::answer::links(&links));
    let expected =
        format!("*1\r\n*12\r\n$9\r\ndirection\r\n$2\r\nto\r\n$4\r\nnode\r\n$40\r\n{B_ID}\r\n");
    assert!(shown.starts_with(&expected), "{shown}");
}

#[tokio::test]
async fn what_redis_cluster_is_operated_by_is_refused_with_what_to_do() {
    let server = start(&[]).await;
    let client = &mut server.connect().await;
    for (line, hint) in [
        ("CLUSTER MEET 127.0.0.1 7000", "--join"),
        ("CLUSTER RESET", "RING DRAIN"),
        ("CLUSTER ADDSLOTS 1", "RING TRANSFER"),
        ("CLUSTER FAILOVER", "RING TRANSFER"),
        ("CLUSTER REPLICATE x", "RING QUORUM"),
        ("CLUSTER NOPE", "Try CLUSTER HELP"),
        ("CLUSTER REPLICAS nobody", "Unknown node"),
        ("ASKING", "without ASKING"),
    ] {
        let text = error(ask(client, line).await);
        assert!(text.contains(hint), "{line}: {text}");
    }
    let none = cluster(&interleaved(), &format!("replicas {B_ID}"));
    assert_eq!(none, Reply::Array(Vec::new()));
    assert!(matches!(ask(client, "CLUSTER HELP").await, Reply::Array(_)));
}

#[tokio::test]
async fn hello_tells_of_the_cluster() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    send(&mut client, b"HELLO 2\r\n").await;
    expect(
        &mut client,
        "*14\r\n$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n$5\r\n8.4.0\r\n$5\r\nproto\r\n:2\r\n\
         $2\r\nid\r\n:1\r\n$4\r\nmode\r\n$7\r\ncluster\r\n$4\r\nrole\r\n$6\r\nmaster\r\n$7\r\nmodules\r\n*0\r\n",
    )
    .await;
    let info = text(ask(&mut client, "INFO replication cluster").await);
    let replication =
        "# Replication\r\nrole:master\r\nconnected_slaves:0\r\nmaster_repl_offset:0\r\nquorum_n:";
    assert!(info.starts_with(replication), "{info}");
    assert!(
        info.contains("\r\n\r\n# Cluster\r\ncluster_enabled:1\r\nmap_version:"),
        "{info}"
    );
}

#[test]
fn info_and_the_metrics_count_members_and_replicas() {
    let replicas = [replicas(), vec![copy(META, "master")]].concat();
    let figures = Figures::of(&interleaved(), &replicas, &[]);
    let fields = [figures.replication(), figures.cluster()].concat();
    let fields = fields.iter().map(|(name, value)| format!("{name}:{value}"));
    assert_eq!(
        fields.collect::<Vec<_>>().join(" "),
        "quorum_n:3 quorum_w:2 quorum_r:2 quorum_elect:2 quorum_commit:2 quorum_confirm:2 reads_are_strong:1 \
         writes_survive:1 ranges_held:2 ranges_mastered:1 ranges_learning:0 ranges_without_master:0 map_version:3 \
         semantics:5 members:3 members_silent:0 ranges_in_place:0 ranges_moving:0 snapshot_sent_bytes:0 links:0"
    );
    let shared = crate::server::shared::new_shared(config(&[]), 0);
    let page = metrics::metrics(&shared, &Stats::default(), &figures);
    for line in [
        "trilith_members 3",
        "trilith_ranges_mastered 1",
        "trilith_bus_out_bytes_total 0",
    ] {
        assert!(page.lines().any(|found| found == line), "{line}: {page}");
    }
}

fn consistency(arguments: &str, quorums: &mut Quorums) -> Reply {
    consistency::consistency(&split(arguments), quorums, &interleaved())
}

#[test]
fn a_connection_may_ask_for_more_copies_but_not_for_fewer() {
    let quorums = &mut Quorums::default();
    for line in ["R 2 W 3", "W 3"] {
        assert_eq!(consistency(line, quorums), Reply::OK, "{line}");
    }
    assert_eq!(
        resp2(&consistency("", quorums)),
        "*6\r\n$1\r\nw\r\n:3\r\n$1\r\nr\r\n:2\r\n$4\r\nweak\r\n:0\r\n"
    );
    assert_eq!(consistency("weak", quorums), Reply::OK);
    assert!(quorums.consistency.weak && quorums.consistency.w == 0);
    for line in ["W 1", "W 4", "R 0", "R", "W x", "R 3 WEAK", "DEFAULT W 2"] {
        assert!(consistency(line, quorums).is_error(), "{line}");
    }
    // What was refused has changed nothing.
    assert!(quorums.consistency.weak);
    assert_eq!(consistency("DEFAULT", quorums), Reply::OK);
    assert_eq!(quorums.consistency, Consistency::default());
}

#[test]
fn wait_answers_how_many_others_are_sure_to_have_what_was_written() {
    let (session, mut replicas) = (&mut Quorums::default(), replicas());
    let followers =
        |session: &_, replicas: &_| consistency::followers(session, &interleaved(), replicas);
    assert_eq!(followers(session, &replicas[..]), 1);
    // A range that is still to be replicated acknowledges by itself.
    replicas[1].w = 1;
    assert_eq!(followers(session, &replicas), 0);
    assert_eq!(consistency("W 3", session), Reply::OK);
    session.record_write();
    assert_eq!(followers(session, &replicas), 2);
    for line in ["x 0", "1 x", "1 -1"] {
        assert!(
            consistency::WaitRequest::parse(&split(line)).is_err(),
            "{line}"
        );
    }
}
