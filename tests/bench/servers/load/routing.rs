//! Maps keys to ranges, and reads the ranges' leaders from `CLUSTER SLOTS` and `MOVED`.

use std::io;
use std::net::SocketAddr;

use trilith_redis::slot::{self, range_of_slot, slot_of};
use trilith_tests::{Client, Reply};

const RANGE_COUNT: usize = slot::RANGE_COUNT as usize;

/// The command after which a node treats a connection as cluster-aware.
pub const CLUSTER_SLOTS: [&str; 2] = ["CLUSTER", "SLOTS"];

pub fn range_of_key(key: &[u8]) -> usize {
    usize::from(range_of_slot(slot_of(key)))
}

/// Returns the first key of the form `PREFIX:NUMBER` that is in `range`, or `None` for the meta range.
pub fn key_in_range(prefix: &str, range: usize) -> Option<Vec<u8>> {
    let mut keys = (0_u64..).map(|number| format!("{prefix}:{number}").into_bytes());
    (range < RANGE_COUNT).then(|| keys.find(|key| range_of_key(key) == range))?
}

/// Returns the address of each range's leader.
pub fn fetch_leaders(client: &mut Client) -> io::Result<Vec<SocketAddr>> {
    let reply = client.call(&CLUSTER_SLOTS)?;
    let malformed = || io::Error::other(format!("unreadable CLUSTER SLOTS: {reply:?}"));
    let Reply::Array(entries) = &reply else {
        return Err(malformed());
    };
    let mut leaders = vec![None; RANGE_COUNT];
    for entry in entries {
        let (first, last, address) = parse_slot_range(entry).ok_or_else(malformed)?;
        for slot in first..=last {
            leaders[usize::from(range_of_slot(slot))] = Some(address);
        }
    }
    Option::from_iter(leaders).ok_or_else(malformed)
}

fn parse_slot_range(entry: &Reply) -> Option<(u16, u16, SocketAddr)> {
    use Reply::{Array, Bulk, Integer};
    if let Array(fields) = entry
        && let [Integer(first), Integer(last), Array(node), ..] = &fields[..]
        && let [Bulk(host), Integer(port), ..] = &node[..]
    {
        let [first, last, port] = [first, last, port].map(|&number| u16::try_from(number).ok());
        let host = str::from_utf8(host).ok()?.parse().ok()?;
        return Some((first?, last?, SocketAddr::new(host, port?)));
    }
    None
}

/// Returns the target address of a `MOVED` error.
pub fn moved_to(error: &str) -> Option<SocketAddr> {
    let (_slot, address) = error.strip_prefix("MOVED ")?.split_once(' ')?;
    address.parse().ok()
}
