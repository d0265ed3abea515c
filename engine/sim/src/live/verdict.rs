//! Runs the checkers on the history so far, at any time and without affecting the run.

use serde::Serialize;

use super::action::NodeNumber;
use super::leaderships::Leaderships;
use super::recorder::SlotHistory;
use super::ring::Ring;
use crate::checkers::{Key, Op, OpId, Value, Verdict as Linearizability, durability, linearizable};
use crate::machine::Machine;
use crate::requests::Decoder;
use trilith_cluster::ring::driver::RangeStatus;
use trilith_cluster::ring::{Quorum, RangeId};
use trilith_redis::command::Command;
use trilith_redis::slot::range_of_slot;
use trilith_store::sorted::SortedMap;

/// The maximum number of choices that the linearizability search may make for one slot.
const SEARCH_BUDGET: u64 = 200_000;
/// The maximum number of findings of each kind that a verdict lists.
const MAX_LISTED: usize = 20;

/// The result of [`Ring::check`].
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    /// The virtual time of the check.
    pub at_ms: f64,
    /// Whether N, W and R have ruled out lost writes and stale reads throughout the run.
    #[serde(rename = "promises")]
    pub has_guarantees: bool,
    /// The warning ([`Ring::risk_of`]) for the first action that exceeded the quorum's fault tolerance, if any.
    #[serde(rename = "paid")]
    pub accepted_risk: Option<String>,
    /// Whether no write was lost, no read was stale, and the history is linearizable.
    pub green: bool,
    /// Whether the history is linearizable; `None` if the search exceeded its budget.
    pub linearizable: Option<bool>,
    /// The total number of client requests.
    pub operations: u64,
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// Successful reads.
    #[serde(rename = "answered")]
    pub completed_reads: u64,
    /// Requests that were rejected and had no effect.
    #[serde(rename = "refused")]
    pub rejected: u64,
    /// Writes with an unknown outcome.
    pub unknown: u64,
    /// Requests that await a reply.
    pub open: u64,
    /// Acknowledged writes that were lost.
    pub lost: u64,
    /// Stale reads.
    pub stale: u64,
    /// Details of the first lost writes.
    pub lost_writes: Vec<Finding>,
    /// Details of the first stale reads.
    pub stale_reads: Vec<Finding>,
    /// Descriptions of other violations.
    pub violations: Vec<String>,
    /// Slots excluded from the checks, because a command that the checkers do not model wrote to them.
    #[serde(rename = "leftOut")]
    pub excluded_slots: u64,
}

/// One lost write or one stale read.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// The affected key.
    pub key: String,
    /// The range of the key.
    pub range: RangeId,
    /// The node that replied.
    pub node: NodeNumber,
    /// The virtual time at which the request was sent.
    #[serde(rename = "askedMs")]
    pub sent_ms: f64,
    /// The virtual time at which the reply arrived.
    #[serde(rename = "answeredMs")]
    pub replied_ms: f64,
    /// The value that was written or read.
    pub value: String,
    /// For a stale read, the expected value. For a lost write, the key's current value.
    #[serde(rename = "instead")]
    pub other_value: String,
    /// A one-sentence description.
    pub text: String,
}

/// The results of the last check of a slot.
#[derive(Default)]
pub(super) struct Findings {
    linearizability: Option<Linearizability>,
    stale: Vec<Finding>,
    /// Permanently lost writes, by operation.
    lost: SortedMap<OpId, Finding>,
    /// Writes that are currently missing, but that an unavailable replica may still have.
    missing: Vec<Finding>,
}

impl Ring {
    /// Checks the run so far, without affecting it.
    pub fn check(&mut self) -> Verdict {
        self.find_lost_writes();
        for (&number, slot) in &mut self.recorder.slots {
            if std::mem::take(&mut slot.is_dirty) {
                let linearizability = linearizable::check(&slot.history, SEARCH_BUDGET);
                slot.findings.linearizability = Some(linearizability);
                let stale = durability::stale_reads(&slot.history);
                let stale = stale.iter().map(|read| stale_read(slot, number, read));
                slot.findings.stale = stale.collect();
            }
        }
        self.summarize()
    }

    fn summarize(&self) -> Verdict {
        let counts = self.clients.counts;
        let mut verdict = Verdict {
            at_ms: self.cluster.now_us as f64 / 1000.0,
            has_guarantees: self.has_guarantees && self.accepted_risk.is_none(),
            accepted_risk: self.accepted_risk.clone(),
            linearizable: Some(true),
            operations: counts.sent,
            acknowledged: counts.acknowledged_writes,
            completed_reads: counts.completed_reads,
            rejected: counts.rejected,
            unknown: counts.unknown,
            open: self.clients.requests.in_flight.len() as u64,
            violations: self.cluster.invariants.violations().to_vec(),
            ..Verdict::default()
        };
        for slot in self.recorder.slots.values() {
            verdict.excluded_slots += u64::from(slot.is_excluded);
            let findings = &slot.findings;
            let lost = findings.lost.values().chain(&findings.missing);
            verdict.lost += lost.clone().count() as u64;
            verdict.stale += findings.stale.len() as u64;
            append_capped(&mut verdict.lost_writes, lost);
            append_capped(&mut verdict.stale_reads, findings.stale.iter());
            match &findings.linearizability {
                Some(Linearizability::Violation(violation)) => {
                    verdict.linearizable = Some(false);
                    if verdict.violations.len() < MAX_LISTED {
                        verdict.violations.push(violation.to_string());
                    }
                }
                Some(Linearizability::Undecided) if verdict.linearizable == Some(true) => {
                    verdict.linearizable = None;
                }
                _ => {}
            }
        }
        verdict.green = verdict.lost == 0 && verdict.stale == 0 && verdict.violations.is_empty();
        verdict
    }

    /// Checks for lost writes in the ranges whose leader has changed.
    fn find_lost_writes(&mut self) {
        if self.unverified_ranges.is_empty() {
            return;
        }
        let mut replicas: SortedMap<RangeId, Vec<_>> = SortedMap::new();
        for machine in &self.cluster.machines {
            for status in machine.node.iter().flat_map(|node| node.ranges()) {
                let of_range = replicas.entry(status.range).or_default();
                of_range.push((machine, status));
            }
        }
        self.unverified_ranges.retain(|&range| {
            let replicas = replicas.get(&range).map_or(&[][..], Vec::as_slice);
            let Some((leader, is_final)) = established_leader(replicas, &self.leaderships) else {
                return true;
            };
            for (&number, slot) in &mut self.recorder.slots {
                if RangeId::from(range_of_slot(number)) == range && !slot.is_excluded {
                    check_durability(slot, number, leader, is_final);
                }
            }
            !is_final
        });
    }
}

/// Returns the leader whose state is authoritative for the range, and whether all replicas have that state.
///
/// A leader qualifies if every running replica follows it, if these include enough voters to rule out a newer leader,
/// and if it has applied an entry of its own term.
fn established_leader<'a>(
    replicas: &[(&'a Machine, RangeStatus)],
    leaderships: &Leaderships,
) -> Option<(&'a Machine, bool)> {
    let statuses = replicas.iter();
    let leaders = statuses.filter(|(_, status)| status.role == "master");
    let (machine, leader) = leaders.max_by_key(|(_, status)| status.term)?;
    let (mut voters, mut are_equal) = (0, true);
    for (machine, status) in replicas {
        if status.term != leader.term || status.leader != leader.leader {
            return None;
        }
        voters += usize::from(machine.id.is_some_and(|node| leader.voters.contains(&node)));
        are_equal &= status.last == leader.last && status.applied == leader.last;
    }
    let quorum = Quorum::new(leader.n, leader.w, leader.r).ok()?;
    let is_established = voters >= usize::from(quorum.confirm_quorum())
        && leader.applied >= leaderships.term_start(leader.range, leader.term);
    is_established.then_some((machine, are_equal && voters == leader.voters.len()))
}

/// Compares a slot's history with the leader's state. Unless `is_final`, a missing write may still reappear.
fn check_durability(slot: &mut SlotHistory, number: u16, leader: &Machine, is_final: bool) {
    let mut current_values = SortedMap::new();
    for (key, name) in (0..).zip(&slot.keys.strings) {
        let reply = leader.read(&Command::Get(name.clone()));
        if let Some(value) = reply.and_then(|reply| slot.values.decode_get(key, &reply)) {
            current_values.insert(key, value);
        }
    }
    slot.findings.missing.clear();
    for write in durability::lost_writes(&slot.history, &current_values) {
        if slot.findings.lost.contains_key(&write.op) {
            continue;
        }
        let finding = lost_write(slot, number, &write, current_values.get(&write.key));
        if is_final {
            slot.findings.lost.insert(write.op, finding);
        } else {
            slot.findings.missing.push(finding);
        }
    }
}

/// Appends findings to a list, up to a length of [`MAX_LISTED`].
fn append_capped<'a>(into: &mut Vec<Finding>, from: impl Iterator<Item = &'a Finding>) {
    let remaining = MAX_LISTED.saturating_sub(into.len());
    into.extend(from.take(remaining).cloned());
}

fn new_finding(slot: &SlotHistory, number: u16, op: OpId, key: Key) -> Finding {
    let operation = slot.history.operations().get(op);
    let to_ms = |us: Option<u64>| us.map_or(0.0, |us| us as f64 / 1000.0);
    Finding {
        key: slot.keys.text(key.into()),
        range: RangeId::from(range_of_slot(number)),
        node: operation.map_or(0, |operation| operation.client),
        sent_ms: to_ms(operation.map(|operation| operation.invoked_at)),
        replied_ms: to_ms(operation.and_then(|operation| operation.returned_at)),
        ..Finding::default()
    }
}

fn lost_write(
    slot: &SlotHistory,
    number: u16,
    write: &durability::LostWrite,
    current: Option<&Option<Value>>,
) -> Finding {
    let mut finding = new_finding(slot, number, write.op, write.key);
    finding.value = value_text(slot, write.value.as_ref());
    finding.other_value = value_text(slot, current.and_then(Option::as_ref));
    let command = match write.value {
        Some(_) => format!("SET {} {}", finding.key, finding.value),
        None => format!("DEL {}", finding.key),
    };
    finding.text = format!(
        "{command} was acknowledged by node {} at {:.1} ms but is lost: {} now holds {}",
        finding.node, finding.replied_ms, finding.key, finding.other_value
    );
    finding
}

fn stale_read(slot: &SlotHistory, number: u16, read: &durability::StaleRead) -> Finding {
    let mut finding = new_finding(slot, number, read.op, read.key);
    finding.value = value_text(slot, read.observed.as_ref());
    let missed = slot.history.operations().get(read.missed);
    finding.other_value = missed.map_or_else(String::new, |missed| match &missed.op {
        Op::Set(_, value) => slot.values.text(*value),
        Op::Delete(_) => "nothing".to_owned(),
        _ => "a newer value that another client had read".to_owned(),
    });
    finding.text = format!(
        "GET {} on node {} at {:.1} ms is stale: it returned {}, but before the read began the key held {}",
        finding.key, finding.node, finding.replied_ms, finding.value, finding.other_value
    );
    finding
}

fn value_text(slot: &SlotHistory, value: Option<&Value>) -> String {
    match value {
        Some(Value::Register(number)) => slot.values.text(*number),
        _ => "nothing".to_owned(),
    }
}
