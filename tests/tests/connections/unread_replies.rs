//! Replies that a client does not read count towards the limits on its memory.

use trilith_tests::{Client, Reply};

use super::trial::{Trial, ask, await_that, info_number, say};

const MB: usize = 1 << 20;

/// Well above what the buffers of a loopback socket take.
const REPLY_MB: usize = 16;

fn fill(client: &mut Client, command: &[&str], megabytes: usize) {
    let value = "v".repeat(MB);
    for _ in 0..megabytes {
        client.call(&[command, &[value.as_str()]].concat()).unwrap();
    }
}

#[test]
fn every_kind_of_reply_counts_until_its_client_is_evicted() {
    let trial = Trial::new(&["--mode", "standalone"]);
    let admin = &mut trial.connect();
    fill(admin, &["XADD", "s", "*", "f"], REPLY_MB);
    let read = "XREADGROUP GROUP g c STREAMS s >";
    // Each of these replies is smaller than what is checked for, so those that wait behind the first have to count.
    let reads = "XREADGROUP GROUP g c COUNT 1 STREAMS s >\r\n".repeat(REPLY_MB);
    for requests in [
        read.to_owned(),
        read.replace("STREAMS", "BLOCK 0 STREAMS"),
        format!("MULTI\r\n{read}\r\nEXEC"),
        format!("MULTI\r\n{reads}XRANGE s - +\r\nEXEC"),
        format!(
            "EVAL \"return string.rep(string.rep('x', 4096), {})\" 0",
            REPLY_MB * MB / 4096
        ),
        reads,
    ] {
        say(admin, "CONFIG SET maxmemory-clients 0");
        say(admin, "CONFIG RESETSTAT");
        say(admin, "XGROUP DESTROY s g");
        say(admin, "XGROUP CREATE s g 0");
        let mut slow = trial.raw();
        slow.send(format!("{requests}\r\n"));
        await_that(&requests, || {
            info_number(admin, "mem_clients_normal") > 6 * MB as u64
        });
        await_that("CLIENT LIST", || {
            let list = say(admin, "CLIENT LIST");
            let mut sizes = list
                .split(' ')
                .filter_map(|field| field.strip_prefix("omem="));
            sizes.any(|bytes| bytes.parse::<usize>().unwrap() > 4 * MB)
        });
        say(admin, "CONFIG SET maxmemory-clients 4mb");
        await_that("the eviction", || {
            info_number(admin, "connected_clients") == 1
        });
        assert_eq!(info_number(admin, "evicted_clients"), 1, "{requests}");
        assert!(info_number(admin, "mem_clients_normal") < 2 * MB as u64);
    }
}

#[test]
fn the_unread_pages_of_a_streamed_reply_do_not_count() {
    let trial = Trial::new(&[]);
    let (admin, reader) = (&mut trial.connect(), &mut trial.connect());
    fill(admin, &["RPUSH", "list"], 2 * REPLY_MB);
    say(admin, "CONFIG SET maxmemory-clients 16mb");
    say(reader, "CLIENT SETNAME reader");
    reader.send(b"LRANGE list 0 -1\r\n").unwrap();
    await_that("a full socket", || {
        let list = say(admin, "CLIENT LIST");
        list.lines()
            .any(|line| line.contains("name=reader") && !line.contains(" omem=0 "))
    });
    assert!(matches!(reader.receive().unwrap(), Reply::Array(all) if all.len() == 2 * REPLY_MB));
    assert_eq!(
        ask(reader, "LLEN list"),
        Reply::Integer(2 * REPLY_MB as i64)
    );
    assert_eq!(info_number(admin, "evicted_clients"), 0);
}
