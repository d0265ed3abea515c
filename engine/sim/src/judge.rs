//! The verdict: the checkers' findings on what clients saw, and whether replicas are equal in the end.

use super::checkers::{
    Key, Op, Outcome as Ended, Reply as Seen, Value, Verdict, durability, expiry, linearizable,
};
use super::invariants::Invariants;
use super::keys::Kind;
use super::machine::{Machine, poll_now};
use super::report::Report;
use super::simulation::Simulation;
use super::steward::leader_of;
use trilith_cluster::ring::RangeId;
use trilith_redis::command::{Command, Reply};
use trilith_store::sorted::{SortedMap, SortedSet};

/// Choices that a search for an order may make.
const BUDGET: u64 = 2_000_000;
/// The client that reads everything in the end.
const LAST_CLIENT: u32 = u32::MAX;

impl Simulation {
    pub(super) fn judge(mut self, healed_ms: u64) -> Report {
        let last = self.read_everything();
        let done = self.apps.judge(&self.machines, &mut self.world);
        let promises = self.world.setup.promises();
        let history = &self.clients.history;
        let lost = durability::lost_writes(history, &last);
        let mut stale = durability::stale_reads(history);
        // Reads of keys that expire are not judged as stale.
        let keys = self.clients.workload.keys();
        stale.retain(|read| keys.all[read.key as usize].1 != Kind::Fleeting);
        let verdict = linearizable::check(history, BUDGET);
        let mut wrong = Vec::new();
        if promises {
            wrong.extend(
                lost.iter()
                    .map(|lost| format!("an acknowledged write was lost: {lost:?}")),
            );
            if let Verdict::Violation(violation) = &verdict {
                wrong.push(violation.to_string());
            }
            let faults = expiry::check(history, self.expected_clock());
            wrong.extend(faults.iter().map(|fault| {
                let of = |op: usize| history.operations().get(op);
                let (expiry::Fault::AliveAgain {
                    gone: one,
                    alive: other,
                    ..
                }
                | expiry::Fault::Overdue {
                    write: one,
                    alive: other,
                    ..
                }
                | expiry::Fault::Vanished {
                    write: one,
                    gone: other,
                    ..
                }) = *fault;
                format!(
                    "a key that expires: {fault:?}: {:?}, {:?}",
                    of(one),
                    of(other)
                )
            }));
        }
        let unnamed = self.unnamed(&lost);
        // After a restart, a process no longer has in memory what is in its tables, so it cannot list those writes.
        let forgets = |kind: &str| {
            ["crash", "power", "eio", "enospc", "disk-swap", "bit-rot"].contains(&kind)
        };
        if !self.inflicted.keys().any(|kind| forgets(kind)) {
            wrong.extend(unnamed.iter().cloned());
        }
        wrong
            .into_iter()
            .take(10)
            .for_each(|what| self.world.invariants.violate(what));
        let invariants = &self.world.invariants;
        Report {
            seed: self.world.setup.seed,
            quorum: self.world.setup.quorum.to_string(),
            simulated_seconds: self.world.now_us as f64 / 1e6,
            core_seconds: 0.0,
            operations: self.clients.operations,
            acknowledged: self.clients.acknowledged,
            popped: done.popped,
            locked: done.locked,
            lost: lost.len() as u64,
            unnamed: unnamed.len() as u64,
            stale: stale.len() as u64,
            linearizable: match verdict {
                Verdict::Linearizable => Some(true),
                Verdict::Violation(_) => Some(false),
                Verdict::Undecided => None,
            },
            healed_ms,
            elections: invariants.elections,
            by_flagged: invariants.by_flagged,
            snapshots: invariants.snapshots,
            recovered: invariants.recovered,
            mismatches: invariants.mismatches,
            violations: invariants.violations().to_vec(),
            faults: self.inflicted.clone(),
            phases: self
                .growth
                .take()
                .map_or(Vec::new(), |growth| growth.phases),
            trace_hash: format!("{:016x}", self.world.digest.value()),
        }
    }

    /// Reads every key in every replica: the replicas must be equal, and their contents are what the last client sees.
    fn read_everything(&mut self) -> SortedMap<Key, Option<Value>> {
        let mut last = SortedMap::new();
        for key in 0..self.clients.workload.keys().all.len() {
            let (slot, kind) = self.clients.workload.keys().all[key];
            if kind == Kind::Fleeting {
                continue;
            }
            let (range, slot) = {
                let slot = &self.clients.workload.keys().slots[slot];
                (slot.range, slot.slot)
            };
            let get = Command::Get(self.clients.workload.keys().name(key as Key).name);
            let invariants = &mut self.world.invariants;
            let Some(reply) = read_replicas(&self.machines, range, &get, invariants) else {
                continue;
            };
            let Some(value) = self.clients.workload.value_of(key as Key, &reply) else {
                self.world
                    .invariants
                    .violate(format!("key {key} holds {reply:?}"));
                continue;
            };
            let now_us = self.world.now_us;
            let history = &mut self.clients.history;
            let op = history.invoke(LAST_CLIENT, slot, Op::Get(key as Key), now_us);
            history.finish(op, Ended::Ok(Seen::Value(value.clone())), now_us);
            last.insert(key as Key, value);
        }
        last
    }

    /// Lost writes that no lost-writes file lists.
    fn unnamed(&self, lost: &[durability::LostWrite]) -> Vec<String> {
        let takes_files =
            |kind: &str| ["disk-swap", "bit-rot", "power", "eio", "enospc"].contains(&kind);
        if self.inflicted.keys().any(|kind| takes_files(kind)) {
            return Vec::new();
        }
        let running = self
            .machines
            .iter()
            .filter_map(|machine| machine.node.as_ref());
        let files = running.filter_map(|node| poll_now(node.store().lost())?.ok());
        let mut lines: Vec<String> = files.flatten().collect();
        let (mut unnamed, mut named) = (Vec::new(), SortedSet::new());
        for lost in lost {
            // A write of several keys is listed once.
            if named.contains(&lost.op) {
                continue;
            }
            let Some((range, command)) = self.clients.written.get(&lost.op) else {
                continue;
            };
            let (start, end) = (format!("range {range} "), format!(": {command:?}"));
            let names = |line: &String| line.starts_with(&start) && line.ends_with(&end);
            // Each line lists one write.
            match lines.iter().position(names) {
                Some(place) => {
                    lines.swap_remove(place);
                    named.insert(lost.op);
                }
                None => unnamed.push(format!(
                    "{lost:?}, {command:?} in range {range}, is in no lost-writes file"
                )),
            }
        }
        unnamed
    }
}

/// The leader's reply to a read, if there is a leader; a replica with another reply is a violation.
pub(super) fn read_replicas(
    machines: &[Machine],
    range: RangeId,
    command: &Command,
    invariants: &mut Invariants,
) -> Option<Reply> {
    let leader = leader_of(machines, range)?.place;
    let first = read(&machines[leader], command)?;
    for machine in machines {
        let node = machine.node.as_ref();
        // A removed replica's keys stay in the store for a moment.
        let holds = node.is_some_and(|node| node.inspect(range, |_| ()).is_some());
        if !holds || machine.number as usize == leader + 1 {
            continue;
        }
        let other = read(machine, command);
        if other.as_ref() != Some(&first) {
            invariants.violate(format!(
                "range {range}: machine {} answers {command:?} with {other:?}, the leader with {first:?}",
                machine.number
            ));
        }
    }
    Some(first)
}

/// Reads a machine's store as it is.
pub(super) fn read(machine: &Machine, command: &Command) -> Option<Reply> {
    let node = machine.node.as_ref()?;
    poll_now(node.store().read(command, 0))?.ok()
}
