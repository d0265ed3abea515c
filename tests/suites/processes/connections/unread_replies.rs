//! Replies that a client does not read count towards the limits on its memory.

use trilith_tests::{Client, Reply};

use super::fixture::{Fixture, wait_for};
use crate::support::ClientExt;

const MB: usize = 1 << 20;

/// Much larger than the buffers of a loopback socket.
const REPLY_MB: usize = 16;

fn fill(client: &mut Client, command: &[&str], megabytes: usize) {
    let value = "v".repeat(MB);
    for _ in 0..megabytes {
        client.call(&[command, &[value.as_str()]].concat()).unwrap();
    }
}

#[test]
fn every_kind_of_reply_counts_until_its_client_is_evicted() {
    let fixture = Fixture::new(&["--mode", "standalone"]);
    let admin = &mut fixture.connect();
    fill(admin, &["XADD", "s", "*", "f"], REPLY_MB);
    let read = "XREADGROUP GROUP g c STREAMS s >";
    // Each of these replies is below the asserted size, so the test passes only if all queued replies are counted.
    let reads = "XREADGROUP GROUP g c COUNT 1 STREAMS s >\r\n".repeat(REPLY_MB);
    let pages = REPLY_MB * MB / 4096;
    for requests in [
        read.to_owned(),
        read.replace("STREAMS", "BLOCK 0 STREAMS"),
        format!("MULTI\r\n{read}\r\nEXEC"),
        format!("MULTI\r\n{reads}XRANGE s - +\r\nEXEC"),
        format!("EVAL \"return string.rep(string.rep('x', 4096), {pages})\" 0"),
        reads,
    ] {
        admin.query("CONFIG SET maxmemory-clients 0");
        admin.query("CONFIG RESETSTAT");
        admin.query("XGROUP DESTROY s g");
        admin.query("XGROUP CREATE s g 0");
        let mut slow = fixture.raw();
        slow.send(format!("{requests}\r\n"));
        wait_for(&requests, || {
            admin.info_number("mem_clients_normal") > 6 * MB as u64
        });
        wait_for("CLIENT LIST", || {
            let list = admin.query("CLIENT LIST");
            let fields = list.split(' ');
            let mut sizes = fields.filter_map(|field| field.strip_prefix("omem="));
            sizes.any(|bytes| bytes.parse::<usize>().unwrap() > 4 * MB)
        });
        admin.query("CONFIG SET maxmemory-clients 4mb");
        wait_for("the eviction", || {
            admin.info_number("connected_clients") == 1
        });
        assert_eq!(admin.info_number("evicted_clients"), 1, "{requests}");
        assert!(admin.info_number("mem_clients_normal") < 2 * MB as u64);
    }
}

#[test]
fn the_unread_pages_of_a_streamed_reply_do_not_count() {
    let fixture = Fixture::new(&[]);
    let (admin, reader) = (&mut fixture.connect(), &mut fixture.connect());
    fill(admin, &["RPUSH", "list"], 2 * REPLY_MB);
    admin.query("CONFIG SET maxmemory-clients 16mb");
    reader.query("CLIENT SETNAME reader");
    reader.send(b"LRANGE list 0 -1\r\n").unwrap();
    wait_for("a full socket", || {
        let list = admin.query("CLIENT LIST");
        list.lines()
            .any(|line| line.contains("name=reader") && !line.contains(" omem=0 "))
    });
    let reply = reader.receive().unwrap();
    assert!(matches!(reply, Reply::Array(items) if items.len() == 2 * REPLY_MB));
    let length = reader.execute("LLEN list");
    assert_eq!(length, Reply::Integer(2 * REPLY_MB as i64));
    assert_eq!(admin.info_number("evicted_clients"), 0);
}
