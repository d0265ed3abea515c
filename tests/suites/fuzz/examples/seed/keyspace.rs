//! Records, DUMP payloads and the payloads of log entries.

use trilith_fuzz::keyspace::{COMMANDS, KEYSPACES, NOW_MS, parse_commands, range_of_k};
use trilith_redis::archive::rdb::library_items;
use trilith_redis::command::{Reply, command_payload, fuzz};

/// Returns seeds of each keyspace's first two and last two records, which include the key's record and the range's
/// metadata, and of two chunks.
pub fn records() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (keyspace_index, keyspace) in (0..).zip(&KEYSPACES[..2 * COMMANDS.len()]) {
        let mut keyspace = keyspace.clone();
        let records = fuzz::records(&mut keyspace);
        let last = records.len() - 1;
        let mut chosen = vec![0, last.min(1), last / 3, last / 2, last.max(1) - 1, last];
        chosen.sort_unstable();
        chosen.dedup();
        for at in chosen {
            seeds.push([&[keyspace_index, at as u8], &records[at][..]].concat());
        }
    }
    seeds
}

pub fn dump() -> Vec<Vec<u8>> {
    /// The RDB version and the checksum.
    const FOOTER_BYTES: usize = 10;
    let libraries = library_items(["#!lua name=a\n", "#!lua name=b\n"]);
    let mut seeds = vec![[&[0], &libraries[..]].concat()];
    let selectors = [1, 2].into_iter().cycle();
    for (selector, keyspace) in selectors.zip(&KEYSPACES[..2 * COMMANDS.len()]) {
        for command in parse_commands("DUMP k") {
            if let Reply::Bulk(payload) = keyspace.clone().run(&command, NOW_MS) {
                seeds.push([&[selector], &payload[..payload.len() - FOOTER_BYTES]].concat());
            }
        }
    }
    seeds
}

/// Returns payloads for a sample of each data type's commands. The other payloads have no public encoder, so they are
/// encoded as docs/internals/format.md describes.
pub fn payload() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (_, lines) in COMMANDS {
        let sample = parse_commands(lines).step_by(3);
        seeds.extend(sample.map(|command| command_payload(&command).to_vec()));
    }
    let [high, low] = range_of_k().to_be_bytes();
    let key = [4, high, low, 0, b'x'];
    let events = [&[10, low, high, b'$', 0, 0, 2][..], b"ev\x01x"].concat();
    let effects = [
        &[0][..],
        &key,
        &[1],
        &key,
        &[0, 5, 1, b'v'],
        &[2],
        &key,
        &key,
        &[3, 2, 0, 4],
        b"*0\r\n",
        &[4, 5],
        &events,
    ]
    .concat();
    let read_set = [&[22][..], &key, &[1], &[0; 16]].concat();
    let mut metered = vec![9, 64, 0, 64];
    parse_commands("SETBIT k 9 1").for_each(|command| command.encode(&mut metered));
    seeds.extend([
        metered,
        vec![11],
        vec![13, 64, 0, b'k'],
        vec![14, 0, 0, 7, 0, 1, 1, 1, b'n', 2, 0],
        b"\x03\x05\x01k\x06\x01x".to_vec(),
        b"\x05\x01\x05\x01k".to_vec(),
        vec![6, 0, 1, 4, 3, 1, 2, 3, 0, 2, 0, 1, 1],
        [&[7], &effects[..]].concat(),
        [&[8], &read_set[..], &effects].concat(),
    ]);
    seeds
}
