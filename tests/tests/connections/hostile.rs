//! Clients that mean harm, or do it: the server lives, its memory stays within bounds, and others are served.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use trilith_tests::{Reply, process};

use super::trial::{Trial, await_that, say};

/// Resident memory of the server, in MiB.
pub fn resident_mib(trial: &Trial) -> u64 {
    process::resident_bytes(trial.server.pid()).unwrap() >> 20
}

/// Others are served, and soon.
#[track_caller]
fn is_well(trial: &Trial) {
    let began = Instant::now();
    let mut client = trial.connect();
    assert_eq!(say(&mut client, "SET well yes"), "OK");
    assert_eq!(say(&mut client, "GET well"), "yes");
    assert!(
        began.elapsed() < Duration::from_secs(2),
        "{:?}",
        began.elapsed()
    );
}

#[test]
fn what_is_announced_takes_no_memory() {
    let trial = Trial::new(&[]);
    let before = resident_mib(&trial);
    let mut raws = Vec::new();
    for announced in [
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870912\r\nx",
        "*1048576\r\n",
        "*1048576\r\n$1\r\n",
        "*2\r\n$536870000\r\n",
    ] {
        for _ in 0..50 {
            let mut raw = trial.raw();
            raw.send(announced);
            raws.push(raw);
        }
    }
    is_well(&trial);
    assert!(
        resident_mib(&trial) < before + 64,
        "{} MiB",
        resident_mib(&trial)
    );
    let mut raw = trial.raw();
    raw.send("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1073741824\r\n");
    assert_eq!(raw.rest(), "-ERR Protocol error: invalid bulk length\r\n");
}

#[test]
fn lists_within_lists_are_refused_at_the_first() {
    let trial = Trial::new(&[]);
    let mut raw = trial.raw();
    // The rest may find the connection closed.
    let _sent = raw.0.write_all("*1\r\n".repeat(100_000).as_bytes());
    let told = raw.rest();
    assert!(
        told.is_empty() || told.starts_with("-ERR Protocol error: expected '$'"),
        "{told}"
    );
    is_well(&trial);
}

#[test]
fn many_clients_that_say_half_a_word_hinder_nobody() {
    let trial = Trial::new(&[]);
    let before = resident_mib(&trial);
    let mut slow: Vec<TcpStream> = (0..500)
        .map(|_| TcpStream::connect(trial.server.address()).unwrap())
        .collect();
    for letter in ["*", "3", "\r", "\n", "$"] {
        for stream in &mut slow {
            stream.write_all(letter.as_bytes()).unwrap();
        }
        is_well(&trial);
    }
    // Gone without a word, as when a cable is pulled.
    for stream in &slow {
        let _closed = stream.shutdown(std::net::Shutdown::Write);
    }
    await_that("the end of half-open connections", || {
        let info = say(&mut trial.connect(), "INFO clients");
        info.contains("connected_clients:1\r\n")
    });
    assert!(
        resident_mib(&trial) < before + 64,
        "{} MiB",
        resident_mib(&trial)
    );
}

#[test]
fn a_client_that_never_reads_is_cut_off() {
    let trial = Trial::new(&["--write-timeout", "1"]);
    let mut client = trial.connect();
    let value = vec![b'v'; 1 << 20];
    assert_eq!(
        client.call(&[b"SET".as_slice(), b"k", &value]).unwrap(),
        Reply::ok()
    );
    let before = resident_mib(&trial);
    let mut raws: Vec<_> = (0..5).map(|_| trial.raw()).collect();
    for raw in &mut raws {
        raw.send("GET k\r\n".repeat(2000));
    }
    is_well(&trial);
    assert!(
        resident_mib(&trial) < before + 64,
        "{} MiB",
        resident_mib(&trial)
    );
    await_that("the end of who never reads", || {
        let info = say(&mut client, "INFO clients");
        info.contains("connected_clients:1\r\n")
    });
}

#[test]
fn what_clients_send_and_do_not_finish_is_bounded_for_all_together() {
    let trial = Trial::new(&["--maxmemory-clients", "32mb"]);
    let before = resident_mib(&trial);
    let mut raws: Vec<_> = (0..20).map(|_| trial.raw()).collect();
    let piece = vec![b'x'; 1 << 20];
    for raw in &mut raws {
        raw.send("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$104857600\r\n");
    }
    for _ in 0..20 {
        for raw in &mut raws {
            // Some are cut off by now.
            let _sent = raw.0.write_all(&piece);
        }
        assert!(
            resident_mib(&trial) < before + 160,
            "{} MiB",
            resident_mib(&trial)
        );
    }
    is_well(&trial);
}

#[test]
fn a_subscriber_that_does_not_read_is_cut_off() {
    let trial = Trial::new(&["--pubsub-buffer-limit", "4mb"]);
    let mut subscriber = trial.raw();
    subscriber.send("SUBSCRIBE c\r\n");
    subscriber.expect("*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let before = resident_mib(&trial);
    let mut publisher = trial.connect();
    let message = "m".repeat(100_000);
    let line = format!("PUBLISH c {message}");
    await_that("the end of the subscriber", || {
        say(&mut publisher, &line) == "0"
    });
    assert!(
        resident_mib(&trial) < before + 64,
        "{} MiB",
        resident_mib(&trial)
    );
}

#[test]
fn places_come_back_after_a_flood_of_connections() {
    let trial = Trial::new(&["--maxclients", "100"]);
    for _ in 0..3 {
        let flood: Vec<_> = (0..300)
            .filter_map(|_| TcpStream::connect(trial.server.address()).ok())
            .collect();
        drop(flood);
    }
    await_that("a place", || {
        let pong = trial.connect().call(&["PING"]);
        pong.is_ok_and(|pong| pong == Reply::Simple("PONG".into()))
    });
}
