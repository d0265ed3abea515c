//! Targets for what a node or a tool reads besides data: the cluster's state, settings, backups, and a source to follow.

use std::sync::LazyLock;

use bytes::Bytes;
use trilith::archive::aof;
use trilith::command::{Reply, parse};
use trilith::db::{Content, Entry};
use trilith::restore::to_client_form;
use trilith::ring::Quorum;
use trilith::ring::driver;
use trilith::ring::membership::Configuration;
use trilith::ring::meta::{ClusterMap, Proposal, apply_entry, decode_map, encode_map};
use trilith::ring::{Mode, NodeId};
use trilith_frontend::{live_settings, scripting};
use trilith_server::archive::backup_fuzz;
use trilith_server::resp::read_reply;
use trilith_server::{bus, files, operate, server};

use crate::input::split_first_byte;
use crate::peers;

/// The map of a cluster with so many members.
pub fn map(members: u64) -> ClusterMap {
    let address = |id: u64| format!("127.0.0.{id}:6379");
    let mut map = ClusterMap::single_node(NodeId(1), address(1), "here".into(), Quorum::SINGLE);
    for id in 2..=members {
        let join = Proposal::join(NodeId(id), address(id), "there".into());
        map.apply(&join).expect("the node is new");
    }
    map
}

/// By the first byte the cluster's map, a proposal to change it, the map as JSON, a range's configuration, the news in
/// a heartbeat, a published message, or a payload within a packet.
pub fn cluster(data: &[u8]) -> bool {
    let (how, data) = split_first_byte(data);
    match how % 13 {
        0 => decode_map(data).ok().flatten().inspect(survives).is_some(),
        1 => proposal(data),
        2 => serde_json::from_slice(data).inspect(survives).is_ok(),
        3 => Configuration::decode(data).is_ok(),
        4 => bus::fuzz::is_gossip(data),
        5 => bus::fuzz::is_message(data),
        6 => peers::call(data),
        7 => driver::fuzz::is_valid_job_result(data),
        8 => peers::watch_result(data),
        9 => scripting::fuzz::decodes_effects(data),
        10 => peers::broadcasts(data),
        11 => peers::paged_reply(data),
        _ => driver::fuzz::is_valid_snapshot_part(data),
    }
}

fn survives(map: &ClusterMap) {
    let again = decode_map(&encode_map(map)).expect("what was encoded decodes");
    assert_eq!(again.as_ref(), Some(map));
}

fn proposal(data: &[u8]) -> bool {
    static BEFORE: LazyLock<[Bytes; 2]> = LazyLock::new(|| {
        [
            encode_map(&map(3)),
            encode_map(&map(3).with_mode(Mode::Standalone)),
        ]
    });
    let entry = Entry {
        term: 1,
        index: 2,
        time_ms: 0,
        seed: 0,
        content: Content::Command(Bytes::copy_from_slice(data)),
    };
    BEFORE.iter().all(|before| {
        let (after, reply) = apply_entry(Some(before.clone()), &entry).expect("no entry fails");
        decode_map(&after).expect("an entry leaves a sound map");
        reply != Reply::error("ERR malformed change to the cluster map")
    })
}

/// By the first byte a configuration file, the value of a setting, the file LOCK.node, an ACL file, or a pinned
/// certificate.
pub fn settings(data: &[u8]) -> bool {
    let (how, data) = split_first_byte(data);
    let text = String::from_utf8_lossy(data);
    match how % 5 {
        0 => server::fuzz::config_file(&text),
        1 => server::fuzz::value(&text) | live_settings::fuzz::check_value(&text),
        2 => files::fuzz::lock_note(&text),
        3 => server::fuzz::acl_file(&text),
        _ => operate::fuzz::certificate(data),
    }
}

/// By the first byte a backup's manifest, the list of an unfinished backup, or what a node reports about a range.
pub fn backup(data: &[u8]) -> bool {
    let (how, data) = split_first_byte(data);
    match how % 3 {
        0 => backup_fuzz::manifest(data),
        1 => backup_fuzz::journal(data),
        _ => backup_fuzz::header(data),
    }
}

/// By the first byte the state file of `trilith follow`, the beginning of a replication, or its stream, whose commands
/// are prepared as there.
pub fn follow(data: &[u8]) -> bool {
    let (how, mut data) = split_first_byte(data);
    if how % 4 == 0 {
        return trilith_server::follow::fuzz::state(data);
    }
    if how % 4 == 2 {
        let piece_bytes = 1 << (how / 8 % 16);
        return trilith_server::follow::fuzz::handshake(data, piece_bytes, how & 4 != 0);
    }
    let mut understood = false;
    while let Ok(Some((message, len))) = read_reply(data) {
        assert!(
            matches!(read_reply(&data[..len - 1]), Ok(None)),
            "a message that is cut short is incomplete"
        );
        data = &data[len..];
        let Reply::Array(items) = message else {
            continue;
        };
        let words = items.into_iter().filter_map(|item| match item {
            Reply::Bulk(word) => Some(word),
            _ => None,
        });
        let mut command = aof::Command {
            offset: 0,
            args: words.collect(),
            long_value: None,
        };
        if !command.args.is_empty() {
            to_client_form(&mut command);
            understood |= parse(&mut command.args).is_ok();
        }
    }
    understood
}
