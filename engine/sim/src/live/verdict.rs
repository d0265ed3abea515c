//! The checkers' verdict on the run so far, at any moment and without disturbing the run.

use serde::Serialize;

use super::action::Number;
use super::record::Slot;
use super::ring::Ring;
use crate::checkers::{Key, Op, OpId, Value, Verdict as Order, durability, linearizable};
use crate::machine::poll_now;
use trilith_cluster::ring::driver::RangeStatus;
use trilith_cluster::ring::{Quorum, RangeId};
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::range_of_slot;
use trilith_store::sorted::{SortedMap, SortedSet};

/// Choices that the search for an order may make for one slot.
const BUDGET: u64 = 200_000;
/// Lost writes and stale reads that are listed.
const NAMED_MOST: usize = 20;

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
#[derive(Clone, Debug, Serialize)]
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
pub(super) struct Found {
    order: Option<Order>,
    stale: Vec<Finding>,
    /// Lost for good, by operation.
    lost: SortedMap<OpId, Finding>,
    /// Lost as things stand: a replica that is away may still have it.
    missing: Vec<Finding>,
}

/// A range's state, seen from all of its replicas.
enum Standing {
    /// No leader is known.
    Open,
    /// The machine that leads it, and whether all of its replicas agree.
    Led { place: usize, is_calm: bool },
}

impl Ring {
    /// Judges the run so far. Changes nothing about it.
    pub fn check(&mut self) -> Verdict {
        self.look_for_lost();
        let mut slots = std::mem::take(&mut self.record.slots);
        for (number, slot) in &mut slots {
            if !std::mem::take(&mut slot.is_new) {
                continue;
            }
            let found = self.found.entry(*number).or_default();
            found.order = Some(linearizable::check(&slot.history, BUDGET));
            let stale = durability::stale_reads(&slot.history);
            found.stale = (stale.iter())
                .map(|read| stale_read(slot, *number, read))
                .collect();
        }
        self.record.slots = slots;
        self.sum_up()
    }

    fn sum_up(&self) -> Verdict {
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
            open: self.clients.open() as u64,
            violations: self.cluster.invariants.violations().to_vec(),
            ..Verdict::default()
        };
        verdict.left_out = (self.record.slots.values())
            .filter(|slot| slot.is_left_out)
            .count() as u64;
        for found in self.found.values() {
            let lost = found.lost.values().chain(&found.missing);
            verdict.lost += lost.clone().count() as u64;
            verdict.stale += found.stale.len() as u64;
            take(&mut verdict.lost_writes, lost);
            take(&mut verdict.stale_reads, found.stale.iter());
            match &found.order {
                Some(Order::Violation(violation)) => {
                    verdict.linearizable = Some(false);
                    if verdict.violations.len() < NAMED_MOST {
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

    /// Looks for acknowledged writes that are gone, in ranges whose leaders may have lost some.
    fn look_for_lost(&mut self) {
        if self.shaken.is_empty() {
            return;
        }
        let copies = self.copies();
        let mut slots = std::mem::take(&mut self.record.slots);
        let mut calm = SortedSet::new();
        for range in std::mem::take(&mut self.shaken) {
            let standing = self.standing(range, copies.get(&range).map_or(&[], Vec::as_slice));
            if let Standing::Led { is_calm: true, .. } = standing {
                calm.insert(range);
            } else {
                self.shaken.insert(range);
            }
            let Standing::Led { place, is_calm } = standing else {
                continue;
            };
            let its = slots.iter_mut().filter(|(number, slot)| {
                RangeId::from(range_of_slot(**number)) == range && !slot.is_left_out
            });
            for (number, slot) in its {
                let last = self.read_slot(place, slot);
                let lost = durability::lost_writes(&slot.history, &last);
                let found = self.found.entry(*number).or_default();
                found.missing.clear();
                for write in lost {
                    if found.lost.contains_key(&write.op) {
                        continue;
                    }
                    let finding = lost_write(slot, *number, &write, last.get(&write.key));
                    match is_calm {
                        true => {
                            found.lost.insert(write.op, finding);
                        }
                        false => found.missing.push(finding),
                    }
                }
            }
        }
        self.record.slots = slots;
    }

    /// The status of every replica, by range.
    fn copies(&self) -> SortedMap<RangeId, Vec<(usize, RangeStatus)>> {
        let mut copies: SortedMap<RangeId, Vec<(usize, RangeStatus)>> = SortedMap::new();
        for (place, machine) in self.cluster.machines.iter().enumerate() {
            for status in machine.node.iter().flat_map(|node| node.ranges()) {
                copies
                    .entry(status.range)
                    .or_default()
                    .push((place, status));
            }
        }
        copies
    }

    /// A leader counts if every running replica follows it, if these include enough voters to rule out a newer leader,
    /// and if it has applied an entry of its own term: then its state is the range's.
    fn standing(&self, range: RangeId, copies: &[(usize, RangeStatus)]) -> Standing {
        let leaders = copies.iter().filter(|(_, copy)| copy.role == "master");
        let Some((place, master)) = leaders.max_by_key(|(_, copy)| copy.term) else {
            return Standing::Open;
        };
        let follows = |copy: &RangeStatus| copy.term == master.term && copy.leader == master.leader;
        let votes = |place: usize| {
            let node = self.cluster.machines[place].id;
            node.is_some_and(|node| master.voters.contains(&node))
        };
        let voting = copies.iter().filter(|(place, _)| votes(*place)).count();
        let all_follow = copies.iter().all(|(_, copy)| follows(copy));
        let Ok(quorum) = Quorum::new(master.n, master.w, master.r) else {
            return Standing::Open;
        };
        let began_at = self.leaderships.began_at(range, master.term);
        if !all_follow || voting < usize::from(quorum.confirm()) || master.applied < began_at {
            return Standing::Open;
        }
        let is_equal = |copy: &RangeStatus| copy.last == master.last && copy.applied == master.last;
        let all_equal = copies.iter().all(|(_, copy)| is_equal(copy));
        Standing::Led {
            place: *place,
            is_calm: all_equal && voting == master.voters.len(),
        }
    }

    /// What a machine's applied state holds of a slot's keys.
    fn read_slot(&self, place: usize, slot: &mut Slot) -> SortedMap<Key, Option<Value>> {
        let Some(node) = &self.cluster.machines[place].node else {
            return SortedMap::new();
        };
        let mut last = SortedMap::new();
        for key in 0..slot.keys.len() {
            let command = Command::Get(slot.keys[key].clone());
            if let Some(Ok(reply)) = poll_now(node.store().read(&command, 0))
                && let Some(value) = slot.seen(&reply)
            {
                last.insert(key as Key, value);
            }
        }
        last
    }
}

/// Takes findings up to the number that is listed.
fn take<'a>(into: &mut Vec<Finding>, from: impl Iterator<Item = &'a Finding>) {
    let room = NAMED_MOST.saturating_sub(into.len());
    into.extend(from.take(room).cloned());
}

fn finding(slot: &Slot, number: u16, op: OpId, key: Key) -> Finding {
    let operation = slot.history.operations().get(op);
    let name = slot.keys.get(key as usize).cloned().unwrap_or_default();
    let of = |us: Option<u64>| us.map_or(0.0, |us| us as f64 / 1000.0);
    Finding {
        key: String::from_utf8_lossy(&name).into_owned(),
        range: RangeId::from(range_of_slot(number)),
        node: operation.map_or(0, |operation| operation.client),
        asked_ms: of(operation.map(|operation| operation.invoked_at)),
        answered_ms: of(operation.and_then(|operation| operation.returned_at)),
        value: String::new(),
        instead: String::new(),
        text: String::new(),
    }
}

fn lost_write(
    slot: &Slot,
    number: u16,
    write: &durability::LostWrite,
    last: Option<&Option<Value>>,
) -> Finding {
    let mut found = finding(slot, number, write.op, write.key);
    found.value = slot.text(write.wrote.as_ref());
    found.instead = slot.text(last.and_then(Option::as_ref));
    let what = match write.wrote {
        Some(_) => format!("SET {} {}", found.key, found.value),
        None => format!("DEL {}", found.key),
    };
    found.text = format!(
        "{what}, acknowledged by node {} at {:.1} ms, is lost: {} holds {}",
        found.node, found.answered_ms, found.key, found.instead
    );
    found
}

fn stale_read(slot: &Slot, number: u16, read: &durability::StaleRead) -> Finding {
    let mut found = finding(slot, number, read.op, read.key);
    found.value = slot.text(read.saw.as_ref());
    let missed = slot.history.operations().get(read.missed);
    found.instead = missed.map_or_else(String::new, |missed| match &missed.op {
        Op::Set(_, value) => slot.text(Some(&Value::Register(*value))),
        Op::Delete(_) => "nothing".to_owned(),
        _ => "what another client had read before".to_owned(),
    });
    found.text = format!(
        "GET {}, answered by node {} at {:.1} ms, is stale: it gave {}, and {} was there before it was asked",
        found.key, found.node, found.answered_ms, found.value, found.instead
    );
    found
}

/// Whether a reply says that the outcome of a write is unknown.
pub(super) fn is_unknown(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("UNKNOWN"))
}
