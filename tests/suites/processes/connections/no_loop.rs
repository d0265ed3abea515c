//! CLIENT TRACKING with NOLOOP: a client is notified of every change but its own.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use trilith_tests::{Client, ClusterOptions, ServerOptions};

use super::fixture::Fixture;
use crate::support::{ClientExt, RawClient, TempCluster};

/// Commands that write the key `k`, one for each way in which a write reaches the log.
const WRITES: [&str; 9] = [
    "SET k 1",
    "INCR k",
    "MULTI\r\nINCR k\r\nEXEC",
    "WATCH w\r\nMULTI\r\nINCR k\r\nEXEC",
    "EVAL \"redis.call('INCR', KEYS[1])\" 1 k",
    "MULTI\r\nEVAL \"redis.call('INCR', KEYS[1])\" 1 k\r\nEXEC",
    "MULTI\r\nKEYS none\r\nINCR k\r\nEXEC",
    "MSET k 1 other 2",
    "RENAME k other",
];

struct TrackingClient {
    stream: BufReader<TcpStream>,
    /// The number of invalidations of `k` received.
    invalidation_count: usize,
}

impl TrackingClient {
    fn new(address: SocketAddr, options: &str) -> Self {
        let mut raw = RawClient::resp3(address);
        raw.send(format!("CLIENT TRACKING ON {options}\r\n"));
        raw.expect("+OK\r\n");
        let mut this = Self {
            stream: BufReader::new(raw.0),
            invalidation_count: 0,
        };
        // A follower may still be applying earlier writes.
        this.take_count(&mut Client::connect(address).unwrap());
        this
    }

    /// Reads up to the line `last`, counting invalidations.
    fn read_until(&mut self, last: &str) {
        let mut lines = (&mut self.stream).lines().map(Result::unwrap);
        loop {
            let mut line = lines.next().unwrap();
            assert!(!line.starts_with('-'), "{line}");
            if line == "invalidate" {
                line = lines.nth(2).unwrap();
                self.invalidation_count += usize::from(line == "k");
            }
            if line == last {
                return;
            }
        }
    }

    fn run(&mut self, commands: &str) {
        let request = format!("{commands}\r\nPING\r\n");
        self.stream.get_mut().write_all(request.as_bytes()).unwrap();
        self.read_until("+PONG");
    }

    /// Returns the number of invalidations since the last call. They arrive in log order, so waiting for a marker key's
    /// invalidation collects them all.
    fn take_count(&mut self, writer: &mut Client) -> usize {
        static NEXT_MARKER: AtomicU32 = AtomicU32::new(0);
        let marker = format!("{{k}}{}", NEXT_MARKER.fetch_add(1, Relaxed));
        self.run(&format!("GET {marker}"));
        writer.assert_ok(&format!("SET {marker} 1"));
        self.read_until(&marker);
        std::mem::take(&mut self.invalidation_count)
    }
}

fn check_writer_is_not_notified(addresses: [SocketAddr; 2]) {
    let writer = &mut Client::connect(addresses[0]).unwrap();
    for options in ["NOLOOP", "BCAST NOLOOP"] {
        let [mut author, mut other] =
            addresses.map(|address| TrackingClient::new(address, options));
        author.run("EXISTS k");
        for write in WRITES.iter().chain(&["RPUSH k 1 2", "BLPOP k 0"]) {
            other.run("EXISTS k");
            author.run(write);
            let counts = (author.take_count(writer), other.take_count(writer));
            assert_eq!(counts, (0, 1), "{options}: {write}");
        }
        // The client's own writes have not stopped the tracking of the key.
        other.run("SET k 1");
        assert_eq!(author.take_count(writer), 1, "{options}");
        // Expiry does not count as the client's own change, even if the client set the TTL.
        author.run("EXISTS k\r\nPEXPIRE k 1");
        if author.invalidation_count == 0 {
            author.read_until("k");
        }
        other.take_count(writer);
    }
}

/// Checks that NOLOOP identifies the writer even if several clients' writes are applied together or share a log entry.
fn check_concurrent_write_attribution(addresses: [SocketAddr; 3]) {
    let writer = &mut Client::connect(addresses[0]).unwrap();
    let options = ["BCAST NOLOOP", "BCAST NOLOOP", "BCAST"];
    let mut trackers = [0, 1, 2].map(|index| TrackingClient::new(addresses[index], options[index]));
    std::thread::scope(|scope| {
        for (tracker, rounds) in trackers.iter_mut().zip([10, 20, 40]) {
            scope.spawn(move || (0..rounds).for_each(|_| tracker.run(&WRITES[..6].join("\r\n"))));
        }
    });
    let counts = trackers.map(|mut tracker| tracker.take_count(writer));
    assert_eq!(counts, [6 * 60, 6 * 50, 6 * 70]);
}

#[test]
fn noloop_works_on_a_single_node() {
    let fixture = Fixture::new(&["--mode", "cluster"]);
    check_writer_is_not_notified([fixture.server.address(); 2]);
    check_concurrent_write_attribution([fixture.server.address(); 3]);
}

#[test]
fn noloop_works_through_the_leader_and_followers() {
    let server = ServerOptions::default().appendfsync("no").arguments([
        "--memory",
        "64mb",
        "--mode",
        "standalone",
    ]);
    let cluster = TempCluster::start(ClusterOptions::default().server(server));
    cluster.await_converged(Duration::from_secs(60)).unwrap();
    let [a, b, c] = [0, 1, 2].map(|node| cluster.address(node));
    for pair in [[a, b], [b, c], [c, a]] {
        check_writer_is_not_notified(pair);
    }
    check_concurrent_write_attribution([a, b, c]);
}
