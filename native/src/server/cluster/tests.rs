//! Tests of the replies and metrics of one node in a three-node cluster.

mod addresses;
mod ring;

use trilith_cluster::ring::driver::{Consistency, View};
use trilith_cluster::ring::{META, NodeId, RangeId};
use trilith_frontend::consistency::{self, Quorums};
use trilith_redis::command::Reply;
use trilith_redis::command::testing::{parse, split_args as split};
use trilith_redis::slot::{SLOTS, range_of_slot, slot_of};

use super::redirect::moved;
use super::testing::{
    A, ADDRESS, B, C, cluster, contiguous, error, interleaved, replica, replicas, resp2, text,
};
use super::{HostRewriter, Topology};
use crate::server::Stats;
use crate::server::bus::{Link, LinkState};
use crate::server::http::metrics;
use crate::server::member::ClusterStats;
use crate::server::tests::{config, expect, query, send, start};

const A_ID: &str = "00000000000000000000000000000000000000a1";
const B_ID: &str = "00000000000000000000000000000000000000b2";
const C_ID: &str = "00000000000000000000000000000000000000c3";

/// Returns `view` with node C unreachable.
fn without_c(mut view: View) -> View {
    view.unreachable = [C].into();
    view
}

/// Encodes one row of the reply to CLUSTER SLOTS.
fn slot_row(first: usize, last: usize, port: u16, id: &str) -> String {
    format!(
        "*3\r\n:{first}\r\n:{last}\r\n*4\r\n$9\r\n127.0.0.1\r\n:{port}\r\n$40\r\n{id}\r\n*0\r\n"
    )
}

/// Expands a reply to CLUSTER SLOTS into the address of each slot.
fn slot_addresses(slots: &Reply) -> Vec<(u16, String)> {
    let Reply::Array(rows) = slots else {
        panic!("not an array");
    };
    let mut slot_addresses = Vec::new();
    for row in rows {
        let Reply::Array(row) = row else {
            panic!("not a row");
        };
        let [Reply::Int(first), Reply::Int(last), Reply::Array(node)] = &row[..] else {
            panic!("not a slot range: {row:?}");
        };
        let [Reply::Bulk(host), Reply::Int(port), Reply::Bulk(id), _] = &node[..] else {
            panic!("not a node: {node:?}");
        };
        assert_eq!(id.len(), 40);
        let address = format!("{}:{port}", String::from_utf8_lossy(host));
        slot_addresses.extend((*first..=*last).map(|slot| (slot as u16, address.clone())));
    }
    slot_addresses
}

#[test]
fn cluster_slots_lists_only_the_leader_of_each_slot_run() {
    let reply = cluster(&interleaved(), "slots");
    let mut expected = "*256\r\n".to_owned();
    for range in 0..256 {
        let (port, id) = [(7000, A_ID), (7001, B_ID), (7002, C_ID)][range % 3];
        expected += &slot_row(range * 64, range * 64 + 63, port, id);
    }
    assert_eq!(resp2(&reply), expected);
}

#[test]
fn adjacent_ranges_with_the_same_leader_are_merged() {
    let reply = cluster(&contiguous(), "slots");
    let expected = [
        "*3\r\n".to_owned(),
        slot_row(0, 8191, 7000, A_ID),
        slot_row(8192, 12287, 7001, B_ID),
        slot_row(12288, 16383, 7002, C_ID),
    ];
    assert_eq!(resp2(&reply), expected.concat());
}

#[test]
fn every_slot_is_covered_even_with_an_incomplete_view() {
    let views = [
        interleaved(),
        // The node has no cluster map yet.
        View {
            map: None,
            routes: Vec::new(),
            ..interleaved()
        },
        // The leader is no longer a member.
        View {
            routes: vec![NodeId(99); 256],
            ..interleaved()
        },
        // All other nodes are unreachable, and no routes are known.
        View {
            routes: Vec::new(),
            unreachable: [B, C].into(),
            ..interleaved()
        },
        // This node has been removed from the cluster map.
        View {
            me: NodeId(7),
            ..interleaved()
        },
    ];
    for view in views {
        let slots = slot_addresses(&cluster(&view, "slots"));
        assert!((0..SLOTS).eq(slots.iter().map(|(slot, _)| *slot)));
        let addresses = ["127.0.0.1:7000", "127.0.0.1:7001", "127.0.0.1:7002"];
        for (_, address) in &slots {
            assert!(addresses.contains(&address.as_str()));
        }
        let nodes = text(cluster(&view, "nodes"));
        assert_eq!(nodes.matches("myself,").count(), 1, "{nodes}");
    }
}

#[test]
fn cluster_nodes_lists_slots_and_flags_unreachable_nodes() {
    let view = without_c(contiguous());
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
fn cluster_shards_has_one_shard_per_node() {
    let reply = cluster(&contiguous(), "shards");
    let encoded = resp2(&reply);
    let first = format!(
        "*3\r\n*4\r\n$5\r\nslots\r\n*2\r\n:0\r\n:8191\r\n$5\r\nnodes\r\n*1\r\n*14\r\n$2\r\nid\r\n$40\r\n{A_ID}\r\n\
         $4\r\nport\r\n:7000\r\n$2\r\nip\r\n$9\r\n127.0.0.1\r\n$8\r\nendpoint\r\n$9\r\n127.0.0.1\r\n\
         $4\r\nrole\r\n$6\r\nmaster\r\n$18\r\nreplication-offset\r\n:0\r\n$6\r\nhealth\r\n$6\r\nonline\r\n"
    );
    assert!(encoded.starts_with(&first), "{encoded}");
}

#[test]
fn cluster_state_is_ok_even_with_an_unreachable_leader() {
    let info = text(cluster(&without_c(contiguous()), "info"));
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
fn moved_agrees_with_cluster_slots_for_every_slot() {
    for view in [interleaved(), contiguous()] {
        let rewriter = HostRewriter::default();
        let topology = Topology::new(&view, "127.0.0.1:7000", &rewriter);
        let slots = slot_addresses(&cluster(&view, "slots"));
        for (slot, address) in slots {
            let endpoint = topology.endpoint(topology.leader(slot));
            assert_eq!(endpoint.to_string(), address);
        }
    }
}

/// Returns a key in a slot that `node` leads according to `view`.
fn key_led_by(node: NodeId, view: &View) -> String {
    let rewriter = HostRewriter::default();
    let topology = Topology::new(view, "", &rewriter);
    let mut keys = (0..).map(|number| format!("key{number}"));
    keys.find(|key| topology.leader(slot_of(key.as_bytes())) == node)
        .unwrap()
}

/// Returns the redirection that node A sends to a cluster-aware client for a command, if any.
fn redirection(view: &View, line: &str, reads_replicas: bool, leads: &[RangeId]) -> Option<String> {
    let rewriter = HostRewriter::default();
    let topology = Topology::new(view, ADDRESS, &rewriter);
    let leads = |range| leads.contains(&range);
    moved(&parse(line).unwrap(), &topology, reads_replicas, leads).map(error)
}

#[test]
fn keys_led_by_another_node_are_redirected() {
    let view = interleaved();
    let (own, other) = (key_led_by(A, &view), key_led_by(B, &view));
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
fn a_new_leader_serves_despite_a_stale_view() {
    let view = interleaved();
    let other = key_led_by(B, &view);
    let range = range_of_slot(slot_of(other.as_bytes())).into();
    let set = format!("SET {other} 1");
    assert_eq!(redirection(&view, &set, false, &[range]), None);
}

#[test]
fn a_command_is_forwarded_if_the_leader_is_unconfirmed() {
    let mut view = interleaved();
    let other = key_led_by(B, &view);
    view.has_leader[usize::from(range_of_slot(slot_of(other.as_bytes())))] = false;
    let set = format!("SET {other} 1");
    assert_eq!(redirection(&view, &set, false, &[]), None);
}

#[test]
fn readonly_serves_reads_from_a_follower_and_redirects_writes() {
    let view = interleaved();
    let other = key_led_by(C, &view);
    assert_eq!(redirection(&view, &format!("GET {other}"), true, &[]), None);
    assert!(redirection(&view, &format!("SET {other} 1"), true, &[]).is_some());
}

#[tokio::test]
async fn cross_slot_commands_are_rejected_for_cluster_aware_clients() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    // CLUSTER KEYSLOT does not make a client cluster-aware.
    send(&mut client, b"CLUSTER KEYSLOT a\r\nMSET a 1 b 2\r\n").await;
    expect(&mut client, ":15495\r\n+OK\r\n").await;
    let crossslot = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";
    for subcommand in ["SLOTS", "SHARDS", "NODES"] {
        query(&mut client, &format!("CLUSTER {subcommand}")).await;
        send(&mut client, b"MSET {t}a 1 {t}b 2\r\nMSET a 1 b 2\r\n").await;
        expect(&mut client, &format!("+OK\r\n{crossslot}")).await;
        send(&mut client, b"RESET\r\nMSET a 1 b 2\r\n").await;
        expect(&mut client, "+RESET\r\n+OK\r\n").await;
    }
}

#[tokio::test]
async fn the_keys_of_a_slot_are_counted_and_listed() {
    let server = start(&[]).await;
    let client = &mut server.connect().await;
    assert_eq!(query(client, "MSET {a}1 x {a}2 y b z").await, Reply::OK);
    let count = query(client, "CLUSTER COUNTKEYSINSLOT 15495").await;
    assert_eq!(count, Reply::Int(2));
    let count = query(client, "CLUSTER COUNTKEYSINSLOT 15494").await;
    assert_eq!(count, Reply::Int(0));
    let keys = resp2(&query(client, "CLUSTER GETKEYSINSLOT 15495 1").await);
    assert!(keys.starts_with("*1\r\n$4\r\n{a}"), "{keys}");
    for line in ["CLUSTER COUNTKEYSINSLOT 16384", "CLUSTER COUNTKEYSINSLOT x"] {
        assert_eq!(error(query(client, line).await), "ERR Invalid slot");
    }
}

#[test]
fn cluster_links_lists_connected_peers() {
    let link = |node, state| Link {
        node,
        state,
        ..Link::default()
    };
    let links = [link(B, LinkState::Connected), link(C, LinkState::default())];
    let encoded = resp2(&super::commands::links(&links));
    let expected =
        format!("*1\r\n*12\r\n$9\r\ndirection\r\n$2\r\nto\r\n$4\r\nnode\r\n$40\r\n{B_ID}\r\n");
    assert!(encoded.starts_with(&expected), "{encoded}");
}

#[tokio::test]
async fn redis_cluster_admin_commands_are_rejected_with_a_remedy() {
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
        let text = error(query(client, line).await);
        assert!(text.contains(hint), "{line}: {text}");
    }
    let no_replicas = cluster(&interleaved(), &format!("replicas {B_ID}"));
    assert_eq!(no_replicas, Reply::Array(Vec::new()));
    let help = query(client, "CLUSTER HELP").await;
    assert!(matches!(help, Reply::Array(_)));
}

#[tokio::test]
async fn hello_and_info_report_cluster_mode() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    send(&mut client, b"HELLO 2\r\n").await;
    let hello = "*14\r\n$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n$5\r\n8.4.0\r\n$5\r\nproto\r\n:2\r\n\
                 $2\r\nid\r\n:1\r\n$4\r\nmode\r\n$7\r\ncluster\r\n$4\r\nrole\r\n$6\r\nmaster\r\n$7\r\nmodules\r\n*0\r\n";
    expect(&mut client, hello).await;
    let info = text(query(&mut client, "INFO replication cluster").await);
    let replication =
        "# Replication\r\nrole:master\r\nconnected_slaves:0\r\nmaster_repl_offset:0\r\nquorum_n:";
    assert!(info.starts_with(replication), "{info}");
    let cluster = "\r\n\r\n# Cluster\r\ncluster_enabled:1\r\nmap_version:";
    assert!(info.contains(cluster), "{info}");
}

#[test]
fn info_and_the_metrics_count_members_and_replicas() {
    let replicas = [replicas(), vec![replica(META, "master")]].concat();
    let stats = ClusterStats::new(&interleaved(), &replicas, &[]);
    let fields = [stats.replication_fields(), stats.cluster_fields()].concat();
    let fields = fields.iter().map(|(name, value)| format!("{name}:{value}"));
    assert_eq!(
        fields.collect::<Vec<_>>().join(" "),
        "quorum_n:3 quorum_w:2 quorum_r:2 quorum_elect:2 quorum_commit:2 quorum_confirm:2 reads_are_strong:1 \
         writes_survive:1 ranges_held:2 ranges_mastered:1 ranges_learning:0 ranges_without_master:0 map_version:3 \
         semantics:5 members:3 members_silent:0 ranges_in_place:0 ranges_moving:0 snapshot_sent_bytes:0 links:0"
    );
    let shared = crate::server::shared::new_shared(config(&[]), 0);
    let page = metrics::metrics(&shared, &Stats::default(), &stats);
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
fn a_connection_can_raise_its_quorums_but_not_lower_them() {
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
    // The rejected requests have changed nothing.
    assert!(quorums.consistency.weak);
    assert_eq!(consistency("DEFAULT", quorums), Reply::OK);
    assert_eq!(quorums.consistency, Consistency::default());
}

#[test]
fn wait_counts_the_followers_guaranteed_to_have_the_writes() {
    let (session, mut replicas) = (&mut Quorums::default(), replicas());
    let followers =
        |session: &_, replicas: &_| consistency::follower_count(session, &interleaved(), replicas);
    assert_eq!(followers(session, &replicas[..]), 1);
    // A range that is not replicated yet acknowledges writes without any follower.
    replicas[1].w = 1;
    assert_eq!(followers(session, &replicas), 0);
    assert_eq!(consistency("W 3", session), Reply::OK);
    session.record_write();
    assert_eq!(followers(session, &replicas), 2);
    for line in ["x 0", "1 x", "1 -1"] {
        let request = consistency::WaitRequest::parse(&split(line));
        assert!(request.is_err(), "{line}");
    }
}
