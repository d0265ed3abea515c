//! What takes effect together is seen together, by other clients and after `kill -9`, whatever slots its keys are in.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use trilith_tests::{Client, Reply, Server, ServerOptions};

/// In five slots.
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
    let words: Vec<&str> = ["MGET"].into_iter().chain(KEYS).collect();
    client.call(&words)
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
fn a_counter_that_fifty_clients_hammer_is_exact() {
    const CLIENTS: usize = 50;
    const EACH: usize = 400;
    let (_directory, server) = start();
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let server = &server;
            scope.spawn(move || {
                let mut connection = server.connect().unwrap();
                for _ in 0..EACH / 4 {
                    // By itself, in a pipeline, and in transactions of one slot and of two.
                    let own = format!("own {client}");
                    connection.call(&["INCR", "counter"]).unwrap();
                    let pipeline = [
                        vec!["INCR", "counter"],
                        vec!["MULTI"],
                        vec!["INCR", "counter"],
                        vec!["EXEC"],
                        vec!["MULTI"],
                        vec!["INCR", "counter"],
                        vec!["INCR", &own],
                        vec!["EXEC"],
                    ];
                    let replies = connection.pipeline(&pipeline).unwrap();
                    assert!(matches!(replies[7], Reply::Array(_)), "{replies:?}");
                }
            });
        }
    });
    let counter = server.connect().unwrap().call(&["GET", "counter"]).unwrap();
    assert_eq!(number(&counter), (CLIENTS * EACH) as i64);
}

/// Moves one from an account to another, if nobody has touched either.
fn transfer(client: &mut Client, from: &str, to: &str) -> io::Result<bool> {
    client.call(&["WATCH", from, to])?;
    let balances = [client.call(&["GET", from])?, client.call(&["GET", to])?];
    let [less, more] = [number(&balances[0]) - 1, number(&balances[1]) + 1];
    let (less, more) = (less.to_string(), more.to_string());
    let transaction = [
        vec!["MULTI"],
        vec!["SET", from, &less],
        vec!["SET", to, &more],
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
fn money_is_neither_made_nor_lost() {
    const EACH: i64 = 100;
    let (_directory, server) = start();
    server
        .connect()
        .unwrap()
        .call(&mset(EACH as usize))
        .unwrap();
    let ends = Instant::now() + Duration::from_secs(3);
    thread::scope(|scope| {
        for client in 0..6 {
            let server = &server;
            scope.spawn(move || {
                let mut connection = server.connect().unwrap();
                let (mut done, mut tries) = (0, client);
                while Instant::now() < ends {
                    let (from, to) = (KEYS[tries % 5], KEYS[(tries * 3 + 1) % 5]);
                    tries += 1;
                    if from != to {
                        done += usize::from(transfer(&mut connection, from, to).unwrap());
                    }
                }
                assert!(done > 0, "nobody gets nowhere");
            });
        }
        scope.spawn(|| {
            let mut connection = server.connect().unwrap();
            while Instant::now() < ends {
                let balances = numbers(mget(&mut connection).unwrap());
                assert_eq!(balances.iter().sum::<i64>(), 5 * EACH, "{balances:?}");
            }
        });
    });
}

#[test]
fn no_reader_sees_an_mset_in_part() {
    let (_directory, server) = start();
    server.connect().unwrap().call(&mset(0)).unwrap();
    let has_ended = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let mut connection = server.connect().unwrap();
                let mut last = 0;
                while !has_ended.load(SeqCst) {
                    let seen = numbers(mget(&mut connection).unwrap());
                    assert!(seen.iter().all(|&number| number == seen[0]), "{seen:?}");
                    assert!(seen[0] >= last, "{} after {last}", seen[0]);
                    // One after the other they may be newer, never older.
                    for key in KEYS {
                        let now = number(&connection.call(&["GET", key]).unwrap());
                        assert!(now >= seen[0], "{key} is {now} after {}", seen[0]);
                        last = last.max(now);
                    }
                }
            });
        }
        let mut writer = server.connect().unwrap();
        let ends = Instant::now() + Duration::from_secs(3);
        for value in 1.. {
            assert_eq!(writer.call(&mset(value)).unwrap(), Reply::ok());
            if Instant::now() > ends {
                break;
            }
        }
        has_ended.store(true, SeqCst);
    });
}

#[test]
fn after_kill_9_all_of_a_write_is_there_or_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("store");
    let options = ServerOptions::default().appendfsync("no");
    let mut acknowledged = 0;
    for round in 0..5 {
        let server = options.start(&data).unwrap();
        let mut client = server.connect().unwrap();
        if round > 0 {
            let seen = numbers(mget(&mut client).unwrap());
            assert!(seen.iter().all(|&number| number == seen[0]), "{seen:?}");
            assert!(seen[0] as usize >= acknowledged, "{seen:?}");
        }
        // However busy the machine is, every round has a write to lose.
        acknowledged += 1;
        assert_eq!(client.call(&mset(acknowledged)).unwrap(), Reply::ok());
        let writer = thread::spawn(move || {
            // Until the connection breaks; the last one may or may not be there.
            (acknowledged + 1..)
                .take_while(|&value| matches!(client.call(&mset(value)), Ok(Reply::Simple(_))))
                .last()
        });
        thread::sleep(Duration::from_millis(300 + 70 * round));
        server.kill().unwrap();
        acknowledged = writer.join().unwrap().unwrap_or(acknowledged);
    }
}
