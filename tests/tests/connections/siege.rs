//! Everything that a hostile client can think of at once, and what fuzzers thought of: others are served as before.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use trilith::command::Command;
use trilith_fuzz::replay;
use trilith_tests::Reply;
use trilith_tests::client::encode;

use super::hostile::resident_mib;
use super::neighbour::Neighbour;
use super::trial::{Trial, say};

/// How long a connection may take to end once its client has said its last word.
const PATIENCE: Duration = Duration::from_secs(10);

/// Attackers rest in between: it is the server that is asked to keep up, and not the machine.
const REST: Duration = Duration::from_millis(3);

/// Memory for the store, and for all that clients have sent and not read: the budgets of [`besieged`].
const BUDGETS_MIB: u64 = 64 + 32;

/// What a server takes besides.
const REST_MIB: u64 = 96;

/// Has attackers end when it is dropped, which it is too when a test has failed.
struct Siege<'a>(&'a AtomicBool);

impl Drop for Siege<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

fn besieged() -> Trial {
    let trial = Trial::new(&["--maxmemory-clients", "32mb", "--write-timeout", "2"]);
    // The corpora know this one too.
    assert_eq!(
        say(&mut trial.connect(), "ACL SETUSER default -shutdown"),
        "OK"
    );
    trial
}

/// Sends pieces and what nobody expects, the end; and hears the server out, which then has to end the connection.
fn throw(server: SocketAddr, pieces: &[&[u8]]) -> Vec<u8> {
    let mut stream = TcpStream::connect(server).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    for piece in pieces {
        // It may have heard enough already.
        let _sent = stream.write_all(piece);
    }
    let _closed = stream.shutdown(Shutdown::Write);
    let mut told = Vec::new();
    if let Err(error) = stream.read_to_end(&mut told) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{error}");
    }
    told
}

#[test]
fn what_fuzzers_have_found_is_answered_or_refused_and_others_notice_nothing() {
    let trial = besieged();
    let server = trial.server.address();
    let mut neighbour = Neighbour::new(&trial);
    let is_over = AtomicBool::new(false);
    scope(|scope| {
        scope.spawn(|| {
            // As often as it takes the neighbour to see what it does to it.
            while !is_over.load(Relaxed) {
                replay("resp", |input| {
                    let (cut, bytes) = input.split_first().unwrap_or((&0, input));
                    let (first, second) = bytes.split_at(bytes.len().min((*cut).into()));
                    throw(server, &[first, second]);
                    true
                });
                replay("command_decode", |input| {
                    throw(server, &[input]);
                    // As the command that it stands for it has to be understood, whatever comes of it.
                    let Ok(command) = Command::decode(input) else {
                        return false;
                    };
                    assert_ne!(throw(server, &[&encode(&command.to_args())]), b"");
                    true
                });
            }
        });
        let _siege = Siege(&is_over);
        neighbour.is_undisturbed();
    });
    assert!(resident_mib(&trial) < BUDGETS_MIB + REST_MIB);
}

/// One way to do harm, done once. What it holds on to is let go of when it is done again.
type Attack = fn(&mut TcpStream);

static ATTACKS: [(&str, Attack); 5] = [
    ("half a word, letter by letter", |stream| {
        for letter in b"*3\r\n$3\r\nSET\r\n$9" {
            let _sent = stream.write_all(&[*letter]);
            sleep(REST);
        }
    }),
    ("a gigabyte announced", |stream| {
        let _sent = stream.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1073741824\r\n");
    }),
    ("half a gigabyte begun", |stream| {
        let _sent = stream.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870912\r\n");
        let _sent = stream.write_all(&[b'x'; 100_000]);
    }),
    ("lists within lists", |stream| {
        let _sent = stream.write_all("*1\r\n".repeat(100_000).as_bytes());
    }),
    ("much asked for and nothing read", |stream| {
        let _sent = stream.write_all("GET large\r\n".repeat(1_000).as_bytes());
    }),
];

/// How many connections each attacker holds open.
const HELD: usize = 20;

#[test]
fn all_attacks_at_once_take_no_more_than_their_budget_and_nobodys_time() {
    let trial = besieged();
    let server = trial.server.address();
    let value = vec![b'v'; 1 << 20];
    let set = [b"SET".as_slice(), b"large", &value];
    assert_eq!(trial.connect().call(&set).unwrap(), Reply::ok());
    let mut neighbour = Neighbour::new(&trial);
    let is_over = AtomicBool::new(false);
    let counts = [const { AtomicU64::new(0) }; ATTACKS.len()];
    let most_mib = scope(|scope| {
        for ((_, attack), count) in ATTACKS.iter().zip(&counts) {
            let is_over = &is_over;
            scope.spawn(move || {
                let mut held = Vec::new();
                while !is_over.load(Relaxed) {
                    let mut stream = TcpStream::connect(server).unwrap();
                    stream.set_write_timeout(Some(REST)).unwrap();
                    attack(&mut stream);
                    count.fetch_add(1, Relaxed);
                    held.push(stream);
                    if held.len() > HELD {
                        held.remove(0);
                    }
                    sleep(REST);
                }
            });
        }
        let _siege = Siege(&is_over);
        let mut most_mib = 0;
        for _ in 0..5 {
            neighbour.is_undisturbed();
            most_mib = most_mib.max(resident_mib(&trial));
        }
        most_mib
    });
    for ((name, _), count) in ATTACKS.iter().zip(&counts) {
        println!("{name}: {} times", count.load(Relaxed));
        assert!(count.load(Relaxed) > 0, "{name}");
    }
    println!("{most_mib} MiB at most");
    assert!(most_mib < BUDGETS_MIB + REST_MIB, "{most_mib} MiB");
}
