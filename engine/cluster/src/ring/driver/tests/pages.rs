//! Replies that are read in pages: nested in others, and from other nodes.

use trilith_redis::command::testing::format_reply;
use trilith_redis::command::{Encoder, Protocol, ReplyStream};

use super::builds::each;
use super::*;

impl Cluster {
    fn paged(&self, place: usize, text: &str) -> Reply {
        let how = Consistency {
            streams: true,
            ..Consistency::default()
        };
        let reply = self
            .runtime
            .block_on(self.node(place).execute(vec![request(text)], how))
            .remove(0);
        assert!(reply.has_long(), "{text}");
        reply
    }

    /// What a client receives.
    fn sent(&self, reply: &Reply) -> trilith_store::Result<Vec<u8>> {
        let (mut stream, mut bytes) = (ReplyStream::new(reply.clone()), Vec::new());
        while !stream.is_done() {
            self.runtime
                .block_on(stream.write_some(&mut Encoder::new(&mut bytes, Protocol::Resp2)))?;
        }
        Ok(bytes)
    }
}

/// Two nodes, of which only one has the keys. Returns that one too.
fn filled() -> (Cluster, usize) {
    let (cluster, value) = (Cluster::of(2, (1, 1, 1)), "v".repeat(10_000));
    for _ in 0..6 {
        cluster.ask(
            0,
            &format!("RPUSH {{k}}list {}", each(0..100, &format!("#{value}"))),
        );
        cluster.execute(
            0,
            request(&format!(
                "{} SETRANGE {{k}} 5000000 x",
                each(0..100, &format!("XADD {{k}}stream * f {value};"))
            )),
        );
    }
    let holder = cluster.leader_of(range_of_key("k"));
    (cluster, holder)
}

#[test]
fn paged_replies_equal_whole_ones_on_every_node() {
    let (cluster, _) = filled();
    for text in [
        "MGET {k} {k}none",
        "XREAD STREAMS {k}stream {k}stream 0 0",
        "LLEN {k}list; LRANGE {k}list 0 -1; GETRANGE {k} 7 -1",
        "LSET {k}list 550 during; LRANGE {k}list 0 -1; LSET {k}list 550 after",
    ] {
        let mut whole = Vec::new();
        cluster.execute(0, request(text)).encode(&mut whole);
        for place in 0..2 {
            assert!(
                cluster.sent(&cluster.paged(place, text)).unwrap() == whole,
                "{text}"
            );
        }
    }
}

#[test]
fn a_slow_client_gets_its_reply_unless_the_other_node_is_lost() {
    let (mut cluster, holder) = filled();
    let lost = cluster.paged(1 - holder, "LRANGE {k}list 0 -1");
    let slow = cluster.paged(1 - holder, "LRANGE {k}list 0 -1; DEL {k}list");
    cluster.pass(40_000);
    assert!(cluster.sent(&slow).unwrap().len() > 6_000_000);
    cluster.restart(holder);
    assert!(cluster.sent(&lost).is_err());
}

#[test]
fn large_pops_reply_in_pages_with_what_they_remove() {
    let (cluster, _) = filled();
    for round in 0..12 {
        cluster.ask(
            0,
            &format!(
                "ZADD {{k}}z {}",
                each(
                    100 * round..100 * round + 100,
                    &format!("# #{}", "m".repeat(10_000))
                )
            ),
        );
    }
    for (place, pop, read) in [
        (0, "LPOP {k}list 550", "LRANGE {k}list 0 549"),
        (0, "ZPOPMIN {k}z 550", "ZRANGE {k}z 0 549 WITHSCORES"),
        (1, "ZPOPMAX {k}z 550", "ZREVRANGE {k}z 0 549 WITHSCORES"),
    ] {
        let (expected, reply) = (cluster.ask(0, read), cluster.paged(place, pop));
        // The sweep frees the elements before they are sent.
        cluster.pass(2_000);
        assert!(
            cluster.sent(&reply).unwrap() == cluster.sent(&expected).unwrap(),
            "{pop}"
        );
    }
    assert_eq!(
        format_reply(&cluster.execute(0, request("LLEN {k}list; ZCARD {k}z"))),
        "[:50 :100]"
    );
}

#[test]
fn a_large_spop_returns_exactly_the_members_that_it_removes() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.use_tiny_limits();
    cluster.ask(0, &format!("SADD s {}", each(0..3000, "#")));
    let mut seen = std::collections::BTreeSet::new();
    for (place, total) in [(0, 1100), (1, 2200), (2, 3000)] {
        let sent = cluster.sent(&cluster.paged(place, "SPOP s 1100")).unwrap();
        seen.extend(
            str::from_utf8(&sent)
                .unwrap()
                .lines()
                .filter_map(|line| line.parse::<u64>().ok()),
        );
        assert_eq!(
            (seen.len() as i64, cluster.ask(0, "SCARD s")),
            (total, Reply::Int(3000 - total))
        );
    }
    assert_eq!(cluster.values_with_nodes(0), 0);
}

#[test]
fn a_node_that_shuts_down_finishes_the_replies_of_other_nodes() {
    let (cluster, holder) = filled();
    let reply = cluster.paged(1 - holder, "LPOP {k}list 600");
    let node = cluster.node(holder).clone();
    cluster
        .runtime
        .spawn(trilith_store::Work::Archive, async move {
            node.close().await.unwrap()
        });
    cluster.pass(6_000);
    assert!(cluster.sent(&reply).unwrap().len() > 6_000_000);
}

#[test]
fn pages_stay_small_among_elements_far_above_the_mean_size() {
    let (cluster, value) = (Cluster::of(1, (1, 1, 1)), "v".repeat(200_000));
    for (add, reads) in [
        ("RPUSH l #@", ["LRANGE l -60 -1", "RPOP l 60"]),
        ("ZADD z # #@", ["ZRANGE z -60 -1", "ZREVRANGE z 0 59"]),
        ("XADD x # f #@", ["XRANGE x 1000 +", "XREVRANGE x + 1000"]),
    ] {
        cluster.execute(
            0,
            request(&format!(
                "{} GET l{{{}}}",
                each(1..1000, &add.replace('@', ";")),
                add.split(' ').nth(1).unwrap()
            )),
        );
        for number in 1000..1060 {
            cluster.ask(0, &each(number..number + 1, &add.replace('@', &value)));
        }
        let Reply::Array(mut expected) = cluster.ask(0, reads[0]) else {
            panic!("{add}")
        };
        for read in reads {
            let Reply::Long(long) = cluster.paged(0, read) else {
                panic!("{read}")
            };
            let pages = Vec::from_iter(std::iter::from_fn(|| {
                cluster.runtime.block_on(long.next()).unwrap()
            }));
            assert!(
                pages.iter().all(|page| page.len() < 30) && pages.concat() == expected,
                "{read}"
            );
            expected.reverse();
        }
    }
}

#[test]
fn small_replies_of_a_transaction_may_add_up_to_more_than_its_quota() {
    let (cluster, _) = filled();
    let reads = each(0..700, "LRANGE {k}list 10 14; GETRANGE {k} 0 #;");
    let encoded = |lines: &str| {
        let mut bytes = Vec::new();
        lines
            .split("; ")
            .for_each(|line| cluster.ask(0, line).encode(&mut bytes));
        bytes
    };
    let first = encoded(reads.trim_end_matches(';'));
    assert!(first.len() > 32 << 20);
    for last in [
        "LRANGE {k}list 0 -1; GET {k}none; GET {k}list",
        "LSET {k}list 10 new; LINDEX {k}list 10; STRLEN {k}",
    ] {
        let (old, replies) = (cluster.ask(0, "LINDEX {k}list 10"), &mut Vec::new());
        let Reply::Bulk(old) = old else {
            panic!("{old:?}")
        };
        let reset = || cluster.ask(0, &format!("LSET {{k}}list 10 {}", old.escape_ascii()));
        for place in 0..2 {
            replies.push(cluster.paged(place, &format!("{reads} {last}")));
            reset();
        }
        let expected = [&b"*1403\r\n"[..], &first, &encoded(last)].concat();
        cluster.ask(0, "LSET {k}list 10 later");
        assert!(
            replies
                .iter()
                .all(|reply| cluster.sent(reply).unwrap() == expected),
            "{last}"
        );
        reset();
    }
}

#[test]
fn a_pop_succeeds_after_the_writes_before_it_have_made_it_large() {
    let cluster = Cluster::of(1, (1, 1, 1));
    let push = command(&format!("RPUSH l {}", each(0..10, &"v".repeat(100_000))));
    let mut batch = vec![push; 40];
    batch.extend(["LPOP l 399", "LLEN l"].map(command));
    let how = Consistency {
        streams: true,
        ..Consistency::default()
    };
    let replies = cluster
        .runtime
        .block_on(cluster.node(0).execute(batch, how));
    assert!(cluster.sent(&replies[40]).unwrap().len() > 39_900_000);
    assert_eq!(replies[41], Reply::Int(1));
}

/// A standalone cluster with the key `pad`, and reads of it that exceed the quota.
fn padded() -> (Cluster, String) {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.ask(0, &format!("SET pad {}", "v".repeat(60_000)));
    (cluster, each(0..600, "GET pad;"))
}

#[test]
fn a_deferred_read_that_is_too_large_does_not_deny_the_writes_of_its_transaction() {
    let (cluster, reads) = padded();
    let reply = cluster.paged(0, &format!("{reads} INCR n; MGET {}", each(0..600, "pad")));
    assert!(
        cluster
            .sent(&reply)
            .unwrap()
            .ends_with(b"has taken effect; read less at a time\r\n")
    );
    assert_eq!(cluster.ask(0, "GET n"), bulk("1"));
}

#[test]
fn pages_of_deferred_reads_are_limited_by_what_they_read() {
    let (cluster, reads) = padded();
    for place in 0..3 {
        let text = format!("{reads} {} DBSIZE", each(0..1000, "GETRANGE pad 1 2;"));
        let Reply::Array(replies) = cluster.paged(place, &text) else {
            panic!("no array")
        };
        let [.., Reply::Long(long), Reply::Int(1)] = &replies[..] else {
            panic!("not deferred")
        };
        let pages = std::iter::from_fn(|| cluster.runtime.block_on(long.next()).unwrap());
        assert!(pages.map(|page| page.len()).max().unwrap() < 50);
    }
}
