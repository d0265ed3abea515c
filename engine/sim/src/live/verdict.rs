//! The checkers' verdict on the run so far, at any moment and without disturbing the run.

use serde::Serialize;

use super::action::Number;
use super::leaderships::Leaderships;
use super::record::Slot;
use super::ring::Ring;
use crate::checkers::{Key, Op, OpId, Value, Verdict as Order, durability, linearizable};
use crate::machine::Machine;
use crate::requests::Decoder;
use trilith_cluster::ring::driver::RangeStatus;
use trilith_cluster::ring::{Quorum, RangeId};
use trilith_redis::command::Command;
use trilith_redis::slot::range_of_slot;
use trilith_store::sorted::SortedMap;

/// Choices that the search for an order may make for one slot.
const BUDGET: u64 = 200_000;
/// Lost writes and stale reads that are listed.
const MAX_LISTED: usize = 20;

/// See the module.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    /// When, in virtual milliseconds.
    pub at_ms: f64,
    /// Whether N, W and R promised, all the time, that no write is lost and no read is stale.
    pub promises: bool,
    /// The accepted actions that go beyond that promise ([`Ring::price`]), if any.
    pub paid: Option<String>,
    /// Whether no write was lost, no read was stale, and the history is linearizable.
    pub green: bool,
    /// Whether the history is linearizable; none if the search took too long.
    pub linearizable: Option<bool>,
    /// Requests of clients.
    pub operations: u64,
    /// Of these, writes that were acknowledged.
    pub acknowledged: u64,
    /// Reads that were answered.
    pub answered: u64,
    /// Requests that were refused: they had no effect.
    pub refused: u64,
    /// Writes whose outcome their clients do not know.
    pub unknown: u64,
    /// Requests that wait for an answer.
    pub open: u64,
    /// Acknowledged writes that are gone.
    pub lost: u64,
    /// Stale reads.
    pub stale: u64,
    /// The first of the lost writes.
    pub lost_writes: Vec<Finding>,
    /// The first of the stale reads.
    pub stale_reads: Vec<Finding>,
    /// Other violations, in words.
    pub violations: Vec<String>,
    /// Slots that were written to by commands which are not judged.
    pub left_out: u64,
}

/// One lost write or one stale read.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// The key.
    pub key: String,
    /// Its range.
    pub range: RangeId,
    /// The node that answered.
    pub node: Number,
    /// When the client asked, in virtual milliseconds.
    pub asked_ms: f64,
    /// When the answer came, in virtual milliseconds.
    pub answered_ms: f64,
    /// What was written, or read.
    pub value: String,
    /// What should have been read, or is there instead.
    pub instead: String,
    /// The finding in a sentence.
    pub text: String,
}

/// What the last check found in a slot.
#[derive(Default)]
pub(super) struct Findings {
    order: Option<Order>,
    stale: Vec<Finding>,
    /// Lost for good, by operation.
    lost: SortedMap<OpId, Finding>,
    /// Lost as things stand: a replica that is away may still have it.
    missing: Vec<Finding>,
}

impl Ring {
    /// Judges the run so far. Changes nothing about it.
    pub fn check(&mut self) -> Verdict {
        self.find_lost_writes();
        for (&number, slot) in &mut self.record.slots {
            if std::mem::take(&mut slot.is_dirty) {
                slot.findings.order = Some(linearizable::check(&slot.history, BUDGET));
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
            promises: self.has_promised && self.paid.is_none(),
            paid: self.paid.clone(),
            linearizable: Some(true),
            operations: counts.asked,
            acknowledged: counts.acknowledged,
            answered: counts.answered,
            refused: counts.refused,
            unknown: counts.unknown,
            open: self.clients.requests.open.len() as u64,
            violations: self.cluster.invariants.violations().to_vec(),
            ..Verdict::default()
        };
        for slot in self.record.slots.values() {
            verdict.left_out += u64::from(slot.is_excluded);
            let found = &slot.findings;
            let lost = found.lost.values().chain(&found.missing);
            verdict.lost += lost.clone().count() as u64;
            verdict.stale += found.stale.len() as u64;
            take(&mut verdict.lost_writes, lost);
            take(&mut verdict.stale_reads, found.stale.iter());
            match &found.order {
                Some(Order::Violation(violation)) => {
                    verdict.linearizable = Some(false);
                    if verdict.violations.len() < MAX_LISTED {
                        verdict.violations.push(violation.to_string());
                    }
                }
                Some(Order::Undecided) if verdict.linearizable == Some(true) => {
                    verdict.linearizable = None;
                }
                _ => {}
            }
        }
        verdict.green = verdict.lost == 0 && verdict.stale == 0 && verdict.violations.is_empty();
        verdict
    }

    /// Looks for lost writes in the ranges whose leader has changed.
    fn find_lost_writes(&mut self) {
        if self.unverified_ranges.is_empty() {
            return;
        }
        let mut replicas: SortedMap<RangeId, Vec<_>> = SortedMap::new();
        for machine in &self.cluster.machines {
            for status in machine.node.iter().flat_map(|node| node.ranges()) {
                replicas
                    .entry(status.range)
                    .or_default()
                    .push((machine, status));
            }
        }
        self.unverified_ranges.retain(|&range| {
            let replicas = replicas.get(&range).map_or(&[][..], Vec::as_slice);
            let Some((leader, is_final)) = established_leader(replicas, &self.leaderships) else {
                return true;
            };
            for (&number, slot) in &mut self.record.slots {
                if RangeId::from(range_of_slot(number)) == range && !slot.is_excluded {
                    check_durability(slot, number, leader, is_final);
                }
            }
            !is_final
        });
    }
}

/// Returns the machine whose state is that of the range, and whether all replicas have that state.
///
/// A leader qualifies if every running replica follows it, if these include enough voters to rule out a newer leader,
/// and if it has applied an entry of its own term.
fn established_leader<'a>(
    replicas: &[(&'a Machine, RangeStatus)],
    leaderships: &Leaderships,
) -> Option<(&'a Machine, bool)> {
    let leaders = replicas
        .iter()
        .filter(|(_, status)| status.role == "master");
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
    let is_established = voters >= usize::from(quorum.confirm())
        && leader.applied >= leaderships.began_at(leader.range, leader.term);
    is_established.then_some((machine, are_equal && voters == leader.voters.len()))
}

/// Compares a slot's history with the leader's state. Unless `is_final`, a missing write may still reappear.
fn check_durability(slot: &mut Slot, number: u16, leader: &Machine, is_final: bool) {
    let mut last = SortedMap::new();
    for (key, name) in (0..).zip(&slot.keys.strings) {
        let reply = leader.read(&Command::Get(name.clone()));
        if let Some(value) = reply.and_then(|reply| slot.values.decode_get(key, &reply)) {
            last.insert(key, value);
        }
    }
    slot.findings.missing.clear();
    for write in durability::lost_writes(&slot.history, &last) {
        if slot.findings.lost.contains_key(&write.op) {
            continue;
        }
        let finding = lost_write(slot, number, &write, last.get(&write.key));
        if is_final {
            slot.findings.lost.insert(write.op, finding);
        } else {
            slot.findings.missing.push(finding);
        }
    }
}

/// Takes findings up to the number that is listed.
fn take<'a>(into: &mut Vec<Finding>, from: impl Iterator<Item = &'a Finding>) {
    let room = MAX_LISTED.saturating_sub(into.len());
    into.extend(from.take(room).cloned());
}

fn finding(slot: &Slot, number: u16, op: OpId, key: Key) -> Finding {
    let operation = slot.history.operations().get(op);
    let of = |us: Option<u64>| us.map_or(0.0, |us| us as f64 / 1000.0);
    Finding {
        key: slot.keys.text(key.into()),
        range: RangeId::from(range_of_slot(number)),
        node: operation.map_or(0, |operation| operation.client),
        asked_ms: of(operation.map(|operation| operation.invoked_at)),
        answered_ms: of(operation.and_then(|operation| operation.returned_at)),
        ..Finding::default()
    }
}

fn lost_write(
    slot: &Slot,
    number: u16,
    write: &durability::LostWrite,
    last: Option<&Option<Value>>,
) -> Finding {
    let mut found = finding(slot, number, write.op, write.key);
    found.value = value_text(slot, write.wrote.as_ref());
    found.instead = value_text(slot, last.and_then(Option::as_ref));
    let what = match write.wrote {
        Some(_) => format!("SET {} {}", found.key, found.value),
        None => format!("DEL {}", found.key),
    };
    found.text = format!(
        "{what} was acknowledged by node {} at {:.1} ms but is lost: {} now holds {}",
        found.node, found.answered_ms, found.key, found.instead
    );
    found
}

fn stale_read(slot: &Slot, number: u16, read: &durability::StaleRead) -> Finding {
    let mut found = finding(slot, number, read.op, read.key);
    found.value = value_text(slot, read.saw.as_ref());
    let missed = slot.history.operations().get(read.missed);
    found.instead = missed.map_or_else(String::new, |missed| match &missed.op {
        Op::Set(_, value) => slot.values.text(*value),
        Op::Delete(_) => "nothing".to_owned(),
        _ => "a newer value that another client had read".to_owned(),
    });
    found.text = format!(
        "GET {} on node {} at {:.1} ms is stale: it returned {}, but before the read began the key held {}",
        found.key, found.node, found.answered_ms, found.value, found.instead
    );
    found
}

fn value_text(slot: &Slot, value: Option<&Value>) -> String {
    match value {
        Some(Value::Register(number)) => slot.values.text(*number),
        _ => "nothing".to_owned(),
    }
}
