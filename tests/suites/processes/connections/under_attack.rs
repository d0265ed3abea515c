//! Concurrent abusive clients and replayed fuzz corpora must not affect the latency of other clients.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use trilith_fuzz::replay;
use trilith_redis::command::Command;
use trilith_tests::Reply;
use trilith_tests::client::encode;

use super::fixture::Fixture;
use super::hostile::resident_mib;
use super::latency_probe::LatencyProbe;
use crate::support::{ClientExt, StopGuard};

/// The time within which the server must close a connection after the client's half-close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between attacks, so that the test loads the server without saturating the machine.
const ATTACK_INTERVAL: Duration = Duration::from_millis(3);

/// The store's memory budget plus the budget for client buffers, as set by [`start_with_limits`].
const BUDGETS_MIB: u64 = 64 + 32;

/// The server's memory use beyond its budgets.
const OVERHEAD_MIB: u64 = 96;

fn start_with_limits() -> Fixture {
    let fixture = Fixture::new(&["--maxmemory-clients", "32mb", "--write-timeout", "2"]);
    // The corpora contain SHUTDOWN.
    fixture.connect().assert_ok("ACL SETUSER default -shutdown");
    fixture
}

/// Sends the fragments, half-closes the connection, and returns the replies. The server must then close the connection.
fn send_and_close(server: SocketAddr, fragments: &[&[u8]]) -> Vec<u8> {
    let mut stream = TcpStream::connect(server).unwrap();
    stream.set_read_timeout(Some(CLOSE_TIMEOUT)).unwrap();
    for fragment in fragments {
        // The server may already have closed the connection.
        let _sent = stream.write_all(fragment);
    }
    let _closed = stream.shutdown(Shutdown::Write);
    let mut replies = Vec::new();
    if let Err(error) = stream.read_to_end(&mut replies) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{error}");
    }
    replies
}

#[test]
fn replaying_fuzz_corpora_does_not_affect_other_clients() {
    let fixture = start_with_limits();
    let server = fixture.server.address();
    let mut probe = LatencyProbe::new(&fixture);
    let stop = AtomicBool::new(false);
    scope(|scope| {
        scope.spawn(|| {
            // Repeat until the probe has finished measuring.
            while !stop.load(Relaxed) {
                replay("resp", |input| {
                    let (split, bytes) = input.split_first().unwrap_or((&0, input));
                    let (first, second) = bytes.split_at(bytes.len().min((*split).into()));
                    send_and_close(server, &[first, second]);
                    true
                });
                replay("command_decode", |input| {
                    send_and_close(server, &[input]);
                    // An input that decodes to a command must get a reply, even if it is an error.
                    let Ok(command) = Command::decode(input) else {
                        return false;
                    };
                    assert_ne!(send_and_close(server, &[&encode(&command.to_args())]), b"");
                    true
                });
            }
        });
        let _guard = StopGuard(&stop);
        probe.assert_unaffected();
    });
    assert!(resident_mib(&fixture) < BUDGETS_MIB + OVERHEAD_MIB);
}

/// One attack on a new connection. Its resources are released when later attacks displace that connection.
type Attack = fn(&mut TcpStream);

static ATTACKS: [(&str, Attack); 5] = [
    ("a partial request, byte by byte", |stream| {
        for byte in b"*3\r\n$3\r\nSET\r\n$9" {
            let _sent = stream.write_all(&[*byte]);
            sleep(ATTACK_INTERVAL);
        }
    }),
    ("a declared length of 1 GiB", |stream| {
        let _sent = stream.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1073741824\r\n");
    }),
    ("the start of a 512 MiB value", |stream| {
        let _sent = stream.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870912\r\n");
        let _sent = stream.write_all(&[b'x'; 100_000]);
    }),
    ("nested arrays", |stream| {
        let _sent = stream.write_all("*1\r\n".repeat(100_000).as_bytes());
    }),
    ("large replies that are never read", |stream| {
        let _sent = stream.write_all("GET large\r\n".repeat(1_000).as_bytes());
    }),
];

const CONNECTIONS_PER_ATTACKER: usize = 20;

#[test]
fn concurrent_attacks_stay_within_the_memory_budget_and_delay_no_client() {
    let fixture = start_with_limits();
    let server = fixture.server.address();
    let value = vec![b'v'; 1 << 20];
    let set = [b"SET".as_slice(), b"large", &value];
    assert_eq!(fixture.connect().call(&set).unwrap(), Reply::ok());
    let mut probe = LatencyProbe::new(&fixture);
    let stop = AtomicBool::new(false);
    let counts = [const { AtomicU64::new(0) }; ATTACKS.len()];
    let peak_mib = scope(|scope| {
        for ((_, attack), count) in ATTACKS.iter().zip(&counts) {
            let stop = &stop;
            scope.spawn(move || {
                let mut connections = Vec::new();
                while !stop.load(Relaxed) {
                    let mut stream = TcpStream::connect(server).unwrap();
                    stream.set_write_timeout(Some(ATTACK_INTERVAL)).unwrap();
                    attack(&mut stream);
                    count.fetch_add(1, Relaxed);
                    connections.push(stream);
                    if connections.len() > CONNECTIONS_PER_ATTACKER {
                        connections.remove(0);
                    }
                    sleep(ATTACK_INTERVAL);
                }
            });
        }
        let _guard = StopGuard(&stop);
        let mut peak_mib = 0;
        for _ in 0..5 {
            probe.assert_unaffected();
            peak_mib = peak_mib.max(resident_mib(&fixture));
        }
        peak_mib
    });
    for ((name, _), count) in ATTACKS.iter().zip(&counts) {
        println!("{name}: {} times", count.load(Relaxed));
        assert!(count.load(Relaxed) > 0, "{name}");
    }
    println!("{peak_mib} MiB at most");
    assert!(peak_mib < BUDGETS_MIB + OVERHEAD_MIB, "{peak_mib} MiB");
}
