//! Tests of the RING command.

use serde_json::json;
use trilith::{Error, ErrorKind};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::RangeStatus;
use trilith_cluster::ring::meta::{MoveSettings, Proposal};

use super::*;
use crate::server::cluster::ring_command::{Operation, failure_reply, parse_operation};
use crate::server::cluster::status;

/// Parses and validates a RING subcommand on node A.
fn ring(view: &View, line: &str) -> Result<Operation, String> {
    ring_with(view, &replicas(), line)
}

fn ring_with(view: &View, replicas: &[RangeStatus], line: &str) -> Result<Operation, String> {
    let name = line.split(' ').next().unwrap().to_lowercase();
    let rewriter = HostRewriter::default();
    let topology = Topology::new(view, ADDRESS, &rewriter);
    parse_operation(&name, &split(line)[1..], view, &topology, replicas).map_err(error)
}

#[test]
fn ring_status_is_a_json_object() {
    let view = without_c(contiguous());
    let rewriter = HostRewriter::default();
    let topology = Topology::new(&view, ADDRESS, &rewriter);
    let status = status::status(&view, &topology, status::NodeHealth::default());
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["me"], "00000000000000a1");
    assert_eq!(status["version"], 3);
    assert_eq!(status["quorum"], json!({"n": 3, "w": 2, "r": 2}));
    let moving = json!({"paused": false, "bytes_per_second": 64 << 20, "at_once": 4});
    assert_eq!(status["moving"], moving);
    assert_eq!(
        status["members"][2],
        json!({
            "id": "00000000000000c3", "address": "127.0.0.1:7002", "zone": "west", "weight": 1,
            "state": "active", "silent": true, "condition": null, "on_probation": false,
            "masters": 64, "copies": 256
        })
    );
    let progress = json!({"mastered": 0, "in_place": 0, "moving": 0, "sent_bytes": 0});
    assert_eq!(status["progress"], progress);
}

#[test]
fn ring_ranges_encodes_ids_as_strings() {
    let ranges = status::ranges(&replicas());
    let ranges: serde_json::Value = serde_json::from_str(&ranges).unwrap();
    assert_eq!(
        ranges[1],
        json!({
            "range": 2, "role": "voter", "master": "00000000000000c3", "term": 3, "last": 9, "commit": 8,
            "applied": 7, "voters": ["00000000000000a1", "00000000000000b2", "00000000000000c3"],
            "learners": [], "n": 3, "w": 2, "r": 2, "writes": 5, "reads": 6
        })
    );
}

#[test]
fn ring_subcommands_become_proposals() {
    let view = without_c(interleaved());
    let current = MoveSettings::default();
    let paused = MoveSettings {
        paused: true,
        ..current
    };
    let throttled = MoveSettings {
        bytes_per_second: 1000,
        max_concurrent: 2,
        ..current
    };
    let quorum = Quorum::new(3, 3, 1).unwrap();
    for (line, proposal) in [
        ("DRAIN 00000000000000b2", Proposal::Drain(B)),
        ("DRAIN 127.0.0.1:7001", Proposal::Drain(B)),
        (&format!("REMOVE {C_ID}"), Proposal::Remove(C)),
        ("QUORUM 3 3 1", Proposal::Quorum(quorum)),
        ("MOVING PAUSE", Proposal::MoveSettings(paused)),
        ("MOVING RATE 1000 2", Proposal::MoveSettings(throttled)),
    ] {
        assert_eq!(ring(&view, line).unwrap(), Operation::Propose(proposal));
    }
}

#[test]
fn ring_rejections_include_a_remedy() {
    for (line, hint) in [
        ("DRAIN 00000000000000dd", "RING STATUS"),
        ("DRAIN b2", "RING STATUS"),
        ("REMOVE 00000000000000b2", "RING DRAIN it first"),
        ("QUORUM 3 4 1", "between 1 and N"),
        ("MOVING RATE 0 1", "PAUSE"),
        ("MOVING FASTER", "syntax"),
        ("TRANSFER 256", "0 to 255"),
        ("TRANSFER 2", "node 00000000000000c3 at 127.0.0.1:7002"),
        ("RECOVER 9", "RING RANGES"),
    ] {
        let text = ring(&interleaved(), line).unwrap_err();
        assert!(text.contains(hint), "{line}: {text}");
    }
}

#[test]
fn the_last_active_member_cannot_be_drained() {
    let mut view = interleaved();
    let map = view.map.as_mut().unwrap();
    map.apply(&Proposal::Drain(B)).unwrap();
    map.apply(&Proposal::Drain(C)).unwrap();
    let text = ring(&view, "DRAIN 00000000000000a1").unwrap_err();
    assert!(text.contains("--join"), "{text}");
}

#[test]
fn transfer_and_recover_become_local_operations() {
    let view = interleaved();
    let to_c = "TRANSFER 0 00000000000000c3";
    for (line, expected) in [
        ("TRANSFER 0", Operation::Transfer(0, None)),
        (to_c, Operation::Transfer(0, Some(C))),
        ("RECOVER 2", Operation::Recover(2)),
        ("RECOVER 9 ANEW", Operation::Recreate(9)),
    ] {
        assert_eq!(ring(&view, line), Ok(expected), "{line}");
    }
    let mut replicas = replicas();
    replicas[0].voters = vec![A, B];
    let text = ring_with(&view, &replicas, to_c).unwrap_err();
    assert!(text.contains("choose one of"), "{text}");
}

#[test]
fn an_uncertain_outcome_is_reported_as_unknown() {
    for (kind, code) in [
        (ErrorKind::Unknown, "UNKNOWN "),
        (ErrorKind::Invalid, "ERR "),
        (ErrorKind::Failed, "ERR nothing was changed"),
    ] {
        let cause = Error::new(kind, "changing the map", "no quorum");
        let text = error(failure_reply(&cause));
        assert!(text.starts_with(code), "{text}");
    }
}
