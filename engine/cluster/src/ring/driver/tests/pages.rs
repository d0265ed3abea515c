//! Replies that are read in pages: nested in others, and from other nodes.

use trilith_redis::command::{Encoder, Protocol};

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
        let ((parts, rest), mut bytes) = (reply.split_at_long(Protocol::Resp2), Vec::new());
        for (before, long) in parts {
            bytes.extend(before);
            let out = &mut Encoder::new(&mut bytes, Protocol::Resp2);
            long.header(out);
            while let Some(page) = self.runtime.block_on(long.next())? {
                long.write(&page, out);
            }
            long.end(out);
        }
        Ok([bytes, rest].concat())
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
