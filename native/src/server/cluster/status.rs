//! RING's answers as JSON. Ids are hexadecimal texts: a number of 64 bits does not survive every reader.

use serde::Serialize;
use trilith::ring::driver::{RangeStatus, View};
use trilith::ring::health::Condition;
use trilith::ring::meta::{ClusterMap, MemberInfo, MoveSettings};
use trilith::ring::placement::State;
use trilith::ring::{Mode, NodeId, Quorum, RangeId};

use super::{StorageFailure, Topology, short_id};
use crate::server::process::unix_time_us;
use crate::server::{Member, diagnosis::explain};

#[derive(Serialize)]
struct Status {
    me: String,
    /// The version of the map; 0 for none.
    version: u64,
    mode: Mode,
    quorum: Option<QuorumStatus>,
    moving: Option<MoveSettings>,
    members: Vec<MemberStatus>,
    progress: ProgressStatus,
    /// The setting of RING REPLACE-AFTER; 0 if it is off.
    replace_after_s: u64,
    #[serde(flatten)]
    findings: Findings,
    /// This node's clock, in milliseconds since the Unix epoch.
    clock_ms: u64,
}

/// What only the node that replies knows of its health.
#[derive(Default, Serialize)]
pub struct Findings {
    /// The name of its [`Condition`].
    condition: &'static str,
    /// The body of `/readyz`, if the node is not ready.
    not_ready: Option<String>,
    /// What keeps this node from taking writes.
    trouble: Option<StorageFailure>,
    /// What soon will, unless an operator acts.
    warning: Option<String>,
    /// The corruption that reads have found in this node's files.
    corruption: Option<String>,
}

impl Findings {
    pub fn of(member: &Member) -> Self {
        let diagnosis = member.check_health();
        let is_ready = diagnosis.condition == Condition::Ready;
        Self {
            condition: diagnosis.condition.name(),
            not_ready: (!is_ready).then(|| explain(&diagnosis, member)),
            trouble: member.trouble(),
            warning: member.warning(),
            corruption: member.corruption(),
        }
    }
}

#[derive(Serialize)]
struct QuorumStatus {
    n: u8,
    w: u8,
    r: u8,
}

#[derive(Serialize)]
struct MemberStatus {
    id: String,
    address: String,
    zone: String,
    weight: u32,
    state: &'static str,
    silent: bool,
    /// The condition that it last reported; null if it is silent or runs an older version.
    condition: Option<&'static str>,
    /// Whether it has failed repeatedly, and does not get its ranges back yet.
    on_probation: bool,
    /// Ranges that clients are sent to it for.
    #[serde(rename = "masters")]
    leaders: usize,
    /// Replicas that the map wants on it.
    copies: usize,
}

/// How far the ranges that this node leads are.
#[derive(Serialize)]
struct ProgressStatus {
    #[serde(rename = "mastered")]
    led: usize,
    in_place: usize,
    moving: usize,
    sent_bytes: u64,
}

#[derive(Serialize)]
struct RangeRow<'a> {
    range: RangeId,
    role: &'a str,
    #[serde(rename = "master")]
    leader: Option<String>,
    term: u64,
    last: u64,
    commit: u64,
    applied: u64,
    voters: Vec<String>,
    learners: Vec<String>,
    n: u8,
    w: u8,
    r: u8,
    writes: u64,
    reads: u64,
}

/// RING STATUS.
pub fn status(view: &View, topology: &Topology<'_>, findings: Findings) -> String {
    let map = view.map.as_ref();
    json(&Status {
        me: short_id(view.me),
        version: topology.version(),
        mode: topology.mode(),
        quorum: map.map(|map| quorum(map.quorum)),
        moving: map.map(|map| map.moving),
        members: map.map_or_else(Vec::new, |map| members(map, view, topology)),
        progress: ProgressStatus {
            led: view.progress.led,
            in_place: view.progress.in_place,
            moving: view.progress.moving,
            sent_bytes: view.progress.sent_bytes,
        },
        replace_after_s: map.map_or(0, |map| map.replacements.after_ms / 1000),
        findings,
        clock_ms: u64::try_from(unix_time_us() / 1000).unwrap_or(0),
    })
}

fn quorum(quorum: Quorum) -> QuorumStatus {
    QuorumStatus {
        n: quorum.replicas(),
        w: quorum.acknowledge(),
        r: quorum.read(),
    }
}

fn members(map: &ClusterMap, view: &View, topology: &Topology<'_>) -> Vec<MemberStatus> {
    let leaders = |node: NodeId| {
        let ranges = 0..map.mode.range_count();
        ranges
            .filter(|&range| topology.leader_of_range(range) == node)
            .count()
    };
    let copies = |node: NodeId| {
        let ranges = map.mode.ranges();
        ranges
            .filter(|&range| map.target_placement(range).0.contains(&node))
            .count()
    };
    let member = |(&node, info): (&NodeId, &MemberInfo)| MemberStatus {
        id: short_id(node),
        address: topology.known_address(node),
        zone: info.zone.clone(),
        weight: info.weight,
        state: match info.state {
            State::Joining => "joining",
            State::Active => "active",
            State::Draining => "draining",
        },
        silent: topology.is_silent(node),
        condition: view.conditions.get(&node).map(|condition| condition.name()),
        on_probation: view.on_probation.contains(&node),
        leaders: leaders(node),
        copies: copies(node),
    };
    map.members.iter().map(member).collect()
}

/// RING RANGES.
pub fn ranges(ranges: &[RangeStatus]) -> String {
    let ids = |nodes: &[NodeId]| nodes.iter().copied().map(short_id).collect();
    let rows: Vec<_> = ranges
        .iter()
        .map(|range| RangeRow {
            range: range.range,
            role: &range.role,
            leader: range.leader.map(short_id),
            term: range.term,
            last: range.last,
            commit: range.commit,
            applied: range.applied,
            voters: ids(&range.voters),
            learners: ids(&range.learners),
            n: range.n,
            w: range.w,
            r: range.r,
            writes: range.writes,
            reads: range.reads,
        })
        .collect();
    json(&rows)
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("texts, numbers and lists of them are JSON")
}
