//! Atomic operations appear atomic to other clients and after `kill -9`, even across slots.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use trilith_tests::{Client, Reply, Server, ServerOptions};

/// Keys in five different slots.
const KEYS: [&str; 5] = ["apple", "banana", "cherry", "date", "elder"];

fn number(reply: &Reply) -> i64 {
    match reply {
        Reply::Integer(number) => *number,
        Reply::Bulk(text) => std::str::from_utf8(text).unwrap().parse().unwrap(),
        other => panic!("{other:?}"),
    }
}

fn numbers(reply: Reply) -> Vec<i64> {
    match reply {
        Reply::Array(items) => items.iter().map(number).collect(),
        other => panic!("{other:?}"),
    }
}

fn mget(client: &mut Client) -> io::Result<Reply> {
    client.call(&[&["MGET"][..], &KEYS].concat())
}

fn mset(value: usize) -> Vec<String> {
    let pairs = KEYS
        .iter()
        .flat_map(|&key| [key.to_owned(), value.to_string()]);
    ["MSET".to_owned()].into_iter().chain(pairs).collect()
}

fn start() -> (tempfile::TempDir, Server) {
    let directory = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let server = options.start(&directory.path().join("store")).unwrap();
    (directory, server)
}

#[test]
fn fifty_concurrent_clients_lose_no_increment() {
    const CLIENTS: usize = 50;
    const INCREMENTS_PER_CLIENT: usize = 400;
    let (_directory, server) = start();
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let server = &server;
            scope.spawn(move || {
                let mut connection = server.connect().unwrap();
                for _ in 0..INCREMENTS_PER_CLIENT / 4 {
                    // As a single command, in a pipeline, and in transactions on one slot and on two.
                    let own_key = format!("own {client}");
                    connection.call(&["INCR", "counter"]).unwrap();
                    let pipeline = [
                        vec!["INCR", "counter"],
                        vec!["MULTI"],
                        vec!["INCR", "counter"],
                        vec!["EXEC"],
                        vec!["MULTI"],
                        vec!["INCR", "counter"],
                        vec!["INCR", &own_key],
                        vec!["EXEC"],
                    ];
                    let replies = connection.pipeline(&pipeline).unwrap();
                    assert!(matches!(replies[7], Reply::Array(_)), "{replies:?}");
                }
            });
        }
    });
    let counter = server.connect().unwrap().call(&["GET", "counter"]).unwrap();
    assert_eq!(number(&counter), (CLIENTS * INCREMENTS_PER_CLIENT) as i64);
}

/// Transfers one unit between two accounts. Returns false if another client modified either.
fn transfer(client: &mut Client, from: &str, to: &str) -> io::Result<bool> {
    client.call(&["WATCH", from, to])?;
    let balances = [client.call(&["GET", from])?, client.call(&["GET", to])?];
    let [debited, credited] = [number(&balances[0]) - 1, number(&balances[1]) + 1];
    let (debited, credited) = (debited.to_string(), credited.to_string());
    let transaction = [
        vec!["MULTI"],
        vec!["SET", from, &debited],
        vec!["SET", to, &credited],
        vec!["EXEC"],
    ];
    let replies = client.pipeline(&transaction)?;
    Ok(match &replies[3] {
        Reply::Nil => false,
        Reply::Array(_) => true,
        other => panic!("{other:?}"),
    })
}

#[test]
fn concurrent_transfers_preserve_the_total_balance() {
    const INITIAL_BALANCE: i64 = 100;
    let (_directory, server) = start();
    let initial = mset(INITIAL_BALANCE as usize);
    server.connect().unwrap().call(&initial).unwrap();
    let deadline = Instant::now() + Duration::from_secs(3);
    thread::scope(|scope| {
        for client in 0..6 {
            let server = &server;
            scope.spawn(move || {
                let mut connection = server.connect().unwrap();
                let (mut done, mut tries) = (0, client);
                while Instant::now() < deadline {
                    let (from, to) = (KEYS[tries % 5], KEYS[(tries * 3 + 1) % 5]);
                    tries += 1;
                    if from != to {
                        done += usize::from(transfer(&mut connection, from, to).unwrap());
                    }
                }
                assert!(done > 0, "a client completed no transfer");
            });
        }
        scope.spawn(|| {
            let mut connection = server.connect().unwrap();
            while Instant::now() < deadline {
                let balances = numbers(mget(&mut connection).unwrap());
                let total: i64 = balances.iter().sum();
                assert_eq!(total, 5 * INITIAL_BALANCE, "{balances:?}");
            }
        });
    });
}

/// Asserts that all keys have the same value, and returns it.
fn common_value(client: &mut Client) -> i64 {
    let values = numbers(mget(client).unwrap());
    assert!(values.iter().all(|&n| n == values[0]), "{values:?}");
    values[0]
}

#[test]
fn no_reader_sees_a_partial_mset() {
    let (_directory, server) = start();
    server.connect().unwrap().call(&mset(0)).unwrap();
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let mut connection = server.connect().unwrap();
                let mut last = 0;
                while !stop.load(SeqCst) {
                    let value = common_value(&mut connection);
                    assert!(value >= last, "{value} after {last}");
                    // Later single-key reads may return newer values, but never older ones.
                    for key in KEYS {
                        let current = number(&connection.call(&["GET", key]).unwrap());
                        assert!(current >= value, "{key} is {current} after {value}");
                        last = last.max(current);
                    }
                }
            });
        }
        let mut writer = server.connect().unwrap();
        let deadline = Instant::now() + Duration::from_secs(3);
        for value in 1.. {
            assert_eq!(writer.call(&mset(value)).unwrap(), Reply::ok());
            if Instant::now() > deadline {
                break;
            }
        }
        stop.store(true, SeqCst);
    });
}

#[test]
fn a_multi_slot_write_is_atomic_across_kill_9() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("store");
    let options = ServerOptions::default().appendfsync("no");
    let mut acknowledged = 0;
    for round in 0..5 {
        let server = options.start(&data).unwrap();
        let mut client = server.connect().unwrap();
        if round > 0 {
            let value = common_value(&mut client);
            assert!(value as usize >= acknowledged, "{value}");
        }
        // Ensure that every round has an acknowledged write, however busy the machine is.
        acknowledged += 1;
        assert_eq!(client.call(&mset(acknowledged)).unwrap(), Reply::ok());
        let writer = thread::spawn(move || {
            // Write until the connection breaks. The outcome of the last write is unknown.
            (acknowledged + 1..)
                .take_while(|&value| matches!(client.call(&mset(value)), Ok(Reply::Simple(_))))
                .last()
        });
        thread::sleep(Duration::from_millis(300 + 70 * round));
        server.kill().unwrap();
        acknowledged = writer.join().unwrap().unwrap_or(acknowledged);
    }
}
