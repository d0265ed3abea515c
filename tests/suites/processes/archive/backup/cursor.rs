//! The `RING BACKUP` protocol.

use std::io;

use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_tests::{Client, Reply, Server};

use super::TIMEOUT;
use crate::support::{TextExt, wait_until};

/// The limit on concurrent backup cursors per node.
const MAX_OPEN_CURSORS: usize = 16;

fn open(client: &mut Client, range: &str) -> io::Result<Reply> {
    client.call(&["RING", "BACKUP", "OPEN", range])
}

fn next(client: &mut Client) -> io::Result<Vec<Reply>> {
    match client.call(&["RING", "BACKUP", "NEXT"])? {
        Reply::Array(items) => Ok(items),
        other => Err(io::Error::other(format!("{other:?}"))),
    }
}

#[test]
fn a_connection_reads_one_range_to_its_end() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let server = Server::start(&root.path().join("data"))?;
    let mut client = server.connect()?;
    let range = range_of_slot(slot_of(b"{k}")).to_string();
    let large = vec![b'v'; 300 << 10];
    for n in 0..3 {
        let key = format!("{{k}}{n}").into_bytes();
        client.call(&[b"SET".to_vec(), key, large.clone()])?;
    }
    let Reply::Bulk(header) = open(&mut client, &range)? else {
        panic!("OPEN returned no header");
    };
    let header: serde_json::Value = serde_json::from_slice(&header)?;
    assert_eq!(header["keys"], 3);
    assert_eq!(header["index"], header["changed"]["index"]);
    assert_eq!(next(&mut client)?.len(), 3, "a large value fills a reply");
    // The cursor does not see later writes, and the connection still serves other commands.
    client.call(&["SET", "{k}3", "late"])?;
    let mut remaining = 0;
    loop {
        let items = next(&mut client)?;
        if items.is_empty() {
            break;
        }
        remaining += items.len() / 3;
    }
    assert_eq!(remaining, 2);
    assert!(next(&mut client).is_err(), "the cursor is exhausted");
    assert!(matches!(open(&mut client, "meta")?, Reply::Error(_)));
    Ok(())
}

#[test]
fn open_cursors_are_limited_and_close_with_their_connection() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let server = Server::start(&root.path().join("data"))?;
    let mut clients = Vec::new();
    for range in 0..MAX_OPEN_CURSORS {
        let mut client = server.connect()?;
        let reply = open(&mut client, &range.to_string())?;
        assert!(matches!(reply, Reply::Bulk(_)), "{reply:?}");
        clients.push(client);
    }
    let mut extra_client = server.connect()?;
    let Reply::Error(error) = open(&mut extra_client, "0")? else {
        panic!("the cursor limit was not enforced");
    };
    error.assert_contains(&["already has the maximum"]);
    // Opening another range closes the connection's previous cursor.
    assert!(matches!(open(&mut clients[0], "99")?, Reply::Bulk(_)));
    drop(clients.pop());
    wait_until("a free cursor", TIMEOUT, || {
        matches!(open(&mut extra_client, "0"), Ok(Reply::Bulk(_)))
    });
    Ok(())
}
