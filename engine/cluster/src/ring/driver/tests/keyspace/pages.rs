//! Paged replies, including nested replies and replies from other nodes.

use trilith_redis::command::{Encoder, Protocol, ReplyStream};

use crate::ring::driver::tests::*;

impl Cluster {
    fn run_paged(&self, index: usize, text: &str) -> Reply {
        let future = self.node(index).execute(vec![request(text)], streaming());
        let reply = self.block_on(future).remove(0);
        assert!(reply.has_long(), "{text}");
        reply
    }

    /// Streams a reply to its end, and returns the bytes that a client would receive.
    fn stream_reply(&self, reply: &Reply) -> trilith_store::Result<Vec<u8>> {
        let (mut stream, mut bytes) = (ReplyStream::new(reply.clone()), Vec::new());
        while !stream.is_done() {
            self.block_on(stream.write_some(&mut Encoder::new(&mut bytes, Protocol::Resp2)))?;
        }
        Ok(bytes)
    }
}

/// Starts two nodes, only one of which stores the test keys. Returns the cluster and that node.
fn populated_cluster() -> (Cluster, usize) {
    let (cluster, value) = (Cluster::new(2, (1, 1, 1)), "v".repeat(10_000));
    for _ in 0..6 {
        let elements = expand(0..100, &format!("#{value}"));
        cluster.query(0, &format!("RPUSH {{k}}list {elements}"));
        let adds = expand(0..100, &format!("XADD {{k}}stream * f {value};"));
        cluster.execute(0, request(&format!("{adds} SETRANGE {{k}} 5000000 x")));
    }
    let leader = cluster.leader_of(range_of_key("k"));
    (cluster, leader)
}

#[test]
fn paged_replies_equal_whole_ones_on_every_node() {
    let (cluster, _) = populated_cluster();
    for text in [
        "MGET {k} {k}none",
        "XREAD STREAMS {k}stream {k}stream 0 0",
        "LLEN {k}list; LRANGE {k}list 0 -1; GETRANGE {k} 7 -1",
        "LSET {k}list 550 during; LRANGE {k}list 0 -1; LSET {k}list 550 after",
    ] {
        let mut whole = Vec::new();
        cluster.execute(0, request(text)).encode(&mut whole);
        for index in 0..2 {
            let reply = cluster.run_paged(index, text);
            assert!(cluster.stream_reply(&reply).unwrap() == whole, "{text}");
        }
    }
}

#[test]
fn a_slow_client_gets_its_reply_unless_the_serving_node_restarts() {
    let (mut cluster, leader) = populated_cluster();
    let lost = cluster.run_paged(1 - leader, "LRANGE {k}list 0 -1");
    let slow = cluster.run_paged(1 - leader, "LRANGE {k}list 0 -1; DEL {k}list");
    cluster.sleep_ms(40_000);
    assert!(cluster.stream_reply(&slow).unwrap().len() > 6_000_000);
    cluster.restart(leader);
    assert!(cluster.stream_reply(&lost).is_err());
}

#[test]
fn large_pops_return_the_removed_elements_in_pages() {
    let (cluster, _) = populated_cluster();
    let pair = format!("# #{}", "m".repeat(10_000));
    for round in 0..12 {
        let pairs = expand(100 * round..100 * round + 100, &pair);
        cluster.query(0, &format!("ZADD {{k}}z {pairs}"));
    }
    for (index, pop, read) in [
        (0, "LPOP {k}list 550", "LRANGE {k}list 0 549"),
        (0, "ZPOPMIN {k}z 550", "ZRANGE {k}z 0 549 WITHSCORES"),
        (1, "ZPOPMAX {k}z 550", "ZREVRANGE {k}z 0 549 WITHSCORES"),
    ] {
        let (expected, reply) = (cluster.query(0, read), cluster.run_paged(index, pop));
        // Garbage collection frees the elements before they are sent.
        cluster.sleep_ms(2_000);
        let bytes = |reply| cluster.stream_reply(reply).unwrap();
        assert!(bytes(&reply) == bytes(&expected), "{pop}");
    }
    let sizes = cluster.query_text(0, "LLEN {k}list; ZCARD {k}z");
    assert_eq!(sizes, "[:50 :100]");
}

#[test]
fn a_large_spop_returns_exactly_the_members_that_it_removes() {
    let cluster = Cluster::standalone(3);
    cluster.use_tiny_limits();
    cluster.query(0, &format!("SADD s {}", expand(0..3000, "#")));
    let mut seen = std::collections::BTreeSet::new();
    for (index, total) in [(0, 1100), (1, 2200), (2, 3000)] {
        let reply = cluster.run_paged(index, "SPOP s 1100");
        let text = String::from_utf8(cluster.stream_reply(&reply).unwrap()).unwrap();
        seen.extend(text.lines().filter_map(|line| line.parse::<u64>().ok()));
        assert_eq!(seen.len() as i64, total);
        assert_eq!(cluster.query(0, "SCARD s"), Reply::Int(3000 - total));
    }
    assert_eq!(cluster.count_chunked_values(0), 0);
}

#[test]
fn shutdown_waits_for_replies_that_other_nodes_are_streaming() {
    let (cluster, leader) = populated_cluster();
    let reply = cluster.run_paged(1 - leader, "LPOP {k}list 600");
    let node = cluster.node(leader).clone();
    let close = async move { node.close().await.unwrap() };
    cluster.runtime.spawn(Work::Archive, close);
    cluster.sleep_ms(6_000);
    assert!(cluster.stream_reply(&reply).unwrap().len() > 6_000_000);
}

#[test]
fn pages_stay_small_among_elements_far_above_the_mean_size() {
    let (cluster, value) = (Cluster::new(1, (1, 1, 1)), "v".repeat(200_000));
    for (add, reads) in [
        ("RPUSH l #@", ["LRANGE l -60 -1", "RPOP l 60"]),
        ("ZADD z # #@", ["ZRANGE z -60 -1", "ZREVRANGE z 0 59"]),
        ("XADD x # f #@", ["XRANGE x 1000 +", "XREVRANGE x + 1000"]),
    ] {
        let adds = expand(1..1000, &add.replace('@', ";"));
        let key = add.split(' ').nth(1).unwrap();
        cluster.execute(0, request(&format!("{adds} GET l{{{key}}}")));
        for number in 1000..1060 {
            cluster.query(0, &expand(number..number + 1, &add.replace('@', &value)));
        }
        let Reply::Array(mut expected) = cluster.query(0, reads[0]) else {
            panic!("{add}")
        };
        for read in reads {
            let Reply::Long(long) = cluster.run_paged(0, read) else {
                panic!("{read}")
            };
            let next_page = || cluster.block_on(long.next()).unwrap();
            let pages = Vec::from_iter(std::iter::from_fn(next_page));
            assert!(pages.iter().all(|page| page.len() < 30), "{read}");
            assert!(pages.concat() == expected, "{read}");
            expected.reverse();
        }
    }
}

#[test]
fn small_replies_of_a_transaction_may_add_up_to_more_than_its_quota() {
    let (cluster, _) = populated_cluster();
    let reads = expand(0..700, "LRANGE {k}list 10 14; GETRANGE {k} 0 #;");
    let encoded = |lines: &str| {
        let mut bytes = Vec::new();
        for line in lines.split("; ") {
            cluster.query(0, line).encode(&mut bytes);
        }
        bytes
    };
    let first = encoded(reads.trim_end_matches(';'));
    assert!(first.len() > 32 << 20);
    for last in [
        "LRANGE {k}list 0 -1; GET {k}none; GET {k}list",
        "LSET {k}list 10 new; LINDEX {k}list 10; STRLEN {k}",
    ] {
        let (old, mut replies) = (cluster.query(0, "LINDEX {k}list 10"), Vec::new());
        let Reply::Bulk(old) = old else {
            panic!("{old:?}")
        };
        let reset = || cluster.query(0, &format!("LSET {{k}}list 10 {}", old.escape_ascii()));
        for index in 0..2 {
            replies.push(cluster.run_paged(index, &format!("{reads} {last}")));
            reset();
        }
        let expected = [&b"*1403\r\n"[..], &first, &encoded(last)].concat();
        cluster.query(0, "LSET {k}list 10 later");
        for reply in &replies {
            assert!(cluster.stream_reply(reply).unwrap() == expected, "{last}");
        }
        reset();
    }
}

#[test]
fn a_large_pop_succeeds_after_pushes_in_the_same_pipeline() {
    let cluster = Cluster::new(1, (1, 1, 1));
    let push = command(&format!("RPUSH l {}", expand(0..10, &"v".repeat(100_000))));
    let mut batch = vec![push; 40];
    batch.extend(["LPOP l 399", "LLEN l"].map(command));
    let replies = cluster.block_on(cluster.node(0).execute(batch, streaming()));
    assert!(cluster.stream_reply(&replies[40]).unwrap().len() > 39_900_000);
    assert_eq!(replies[41], Reply::Int(1));
}

/// Starts a standalone cluster with the key `pad`. Also returns enough reads of that key to exceed the quota.
fn cluster_with_pad_key() -> (Cluster, String) {
    let cluster = Cluster::standalone(3);
    cluster.query(0, &format!("SET pad {}", "v".repeat(60_000)));
    (cluster, expand(0..600, "GET pad;"))
}

#[test]
fn an_oversized_deferred_read_reports_that_its_transaction_took_effect() {
    let (cluster, reads) = cluster_with_pad_key();
    let text = format!("{reads} INCR n; MGET {}", expand(0..600, "pad"));
    let reply = cluster.run_paged(0, &text);
    let bytes = cluster.stream_reply(&reply).unwrap();
    assert!(bytes.ends_with(b"has taken effect; read less at a time\r\n"));
    assert_eq!(cluster.query(0, "GET n"), bulk("1"));
}

#[test]
fn pages_of_deferred_reads_are_limited_by_bytes_read() {
    let (cluster, reads) = cluster_with_pad_key();
    for index in 0..3 {
        let text = format!("{reads} {} DBSIZE", expand(0..1000, "GETRANGE pad 1 2;"));
        let Reply::Array(replies) = cluster.run_paged(index, &text) else {
            panic!("no array")
        };
        let [.., Reply::Long(long), Reply::Int(1)] = &replies[..] else {
            panic!("not deferred")
        };
        let pages = std::iter::from_fn(|| cluster.block_on(long.next()).unwrap());
        assert!(pages.map(|page| page.len()).max().unwrap() < 50);
    }
}
