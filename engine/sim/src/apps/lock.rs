//! A lock that scripts acquire and release. Each script writes several keys of different types, which must stay consistent.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Range;

use super::{App, AppStats, DirectRead, command, numbers_in};
use crate::TestRuntime;
use crate::keys::Slot;
use crate::scripts::{Behaviour, Program, from_args, to_args};
use trilith_redis::command::{Command, Interrupt, Reply, ScriptContext};
use trilith_store::random::Random;

const CLIENTS: usize = 4;
const TORN: Reply = Reply::error("TORN the keys are out of step");

#[derive(Clone, Debug)]
struct LockKeys {
    /// A string with the holder's token. Absent while the lock is free.
    holder: String,
    /// A list to which a token is appended when it acquires the lock, and again when the lock is released.
    log: String,
    /// A hash: `turns` is the length of the log, and `plain` is incremented outside of scripts.
    counts: String,
}

/// The values of a lock's keys.
#[derive(Debug)]
struct LockState {
    holder: Option<u64>,
    log_len: u64,
    /// The log's elements from index `log_len - 1` on.
    tail: Vec<u64>,
}

impl LockKeys {
    fn read_state<E>(
        &self,
        mut query: impl FnMut(String) -> Result<Vec<u64>, E>,
    ) -> Result<LockState, E> {
        let Self {
            holder,
            log,
            counts,
        } = self;
        let log_len = query(format!("HGET {counts} turns"))?.pop().unwrap_or(0);
        Ok(LockState {
            holder: query(format!("GET {holder}"))?.pop(),
            log_len,
            tail: query(format!("LRANGE {log} {} -1", log_len.saturating_sub(1)))?,
        })
    }
}

impl LockState {
    fn is_consistent(&self) -> bool {
        let holder = self.tail.last().copied().filter(|_| self.log_len % 2 == 1);
        self.tail.len() == usize::from(self.log_len > 0) && self.holder == holder
    }
}

/// The lock script. If the lock is free, acquires it and returns the token's position in the log. Otherwise releases it, as
/// if a lease had expired. The arguments are the three keys and a token.
pub(crate) fn toggle_lock(
    arguments: &[String],
    behaviour: Behaviour,
    calls: &mut ScriptContext<'_, '_>,
) -> Result<Reply, Interrupt> {
    let [holder, log, counts, token] = arguments else {
        return Ok(Reply::wrong_arity("eval"));
    };
    let keys = LockKeys {
        holder: holder.clone(),
        log: log.clone(),
        counts: counts.clone(),
    };
    let has_own_thread = calls.has_own_thread();
    let mut call = |line: String| match calls.call(&command(&line))? {
        error @ Reply::Error(_) => Err(Interrupt::Terminated(error)),
        reply => Ok(numbers_in(&reply)),
    };
    let state = keys.read_state(&mut call)?;
    if !state.is_consistent() {
        return Ok(TORN);
    }
    let logged = state.holder.as_ref().map_or(token.clone(), u64::to_string);
    call(format!("RPUSH {log} {logged}"))?;
    behaviour.maybe_interrupt(has_own_thread)?;
    call(format!("HSET {counts} turns {}", state.log_len + 1))?;
    if state.holder.is_some() {
        call(format!("DEL {holder}"))?;
        return Ok(Reply::Null);
    }
    call(format!("SET {holder} {token}"))?;
    Ok(Reply::Int(state.log_len.cast_signed()))
}

/// The lock application, which tracks acquisitions and increments for the final check.
pub(super) struct Lock {
    keys: LockKeys,
    last_token: u64,
    /// The token of each client's request in flight; `None` for a plain increment.
    in_flight: [Option<u64>; CLIENTS],
    /// Tokens that acquired or may have acquired the lock, with their log position if the client received a reply.
    acquired: BTreeMap<u64, Option<usize>>,
    /// The numbers of plain increments that were acknowledged, and that have an unknown outcome.
    increments: (u64, u64),
    was_torn: bool,
}

impl Lock {
    /// Creates a lock. Its holder key is in `slot`; the keys that its scripts do not declare are in `undeclared_slot`.
    pub(super) fn new(number: usize, slot: &Slot, undeclared_slot: &Slot) -> Self {
        Self {
            keys: LockKeys {
                holder: format!("{{{}}}lock-{number}", slot.tag),
                log: format!("{{{}}}lock-{number}-log", undeclared_slot.tag),
                counts: format!("{{{}}}lock-{number}-counts", undeclared_slot.tag),
            },
            last_token: 0,
            in_flight: [None; CLIENTS],
            acquired: BTreeMap::new(),
            increments: (0, 0),
            was_torn: false,
        }
    }

    /// Describes the acknowledged writes that are missing from the final state.
    fn lost_writes(&self, log: &[u64], increments: u64) -> Vec<String> {
        let mut violations = Vec::new();
        for (token, position) in &self.acquired {
            if position.is_some_and(|position| log.get(position) != Some(token)) {
                violations.push(format!(
                    "token {token} acquired the lock, but its log entry is missing or overwritten"
                ));
            }
        }
        let (acknowledged, unknown) = self.increments;
        if !(acknowledged..=acknowledged + unknown).contains(&increments) {
            violations.push(format!(
                "counter is {increments} after {acknowledged} acknowledged increments and {unknown} with unknown \
                 outcome"
            ));
        }
        violations
    }
}

impl App for Lock {
    fn name(&self) -> &str {
        &self.keys.holder
    }

    fn client_count(&self) -> usize {
        CLIENTS
    }

    fn next_request(
        &mut self,
        client: usize,
        random: &mut Random,
        process: &TestRuntime,
    ) -> Option<Command> {
        let behaviour = match random.below(8) {
            0 | 1 => return Some(command(&format!("HINCRBY {} plain 1", self.keys.counts))),
            2 => Behaviour::Slow,
            3 => Behaviour::Killed,
            _ => Behaviour::Quick,
        };
        self.last_token += 1;
        self.in_flight[client] = Some(self.last_token);
        let (keys, token) = (self.keys.clone(), self.last_token.to_string());
        let arguments = [keys.holder, keys.log, keys.counts, token];
        // The script declares only the holder key.
        let args = to_args(Program::Lock, &arguments[..1], behaviour, &arguments);
        from_args(&args, process).map(Command::script)
    }

    fn record(&mut self, client: usize, _: Range<u64>, reply: Option<&Reply>) {
        self.was_torn |= reply == Some(&TORN);
        match (self.in_flight[client].take(), reply) {
            (Some(token), Some(&Reply::Int(position))) => {
                self.acquired.insert(token, Some(position as usize));
            }
            (Some(token), None) => {
                self.acquired.insert(token, None);
            }
            (None, Some(Reply::Int(_))) => self.increments.0 += 1,
            (None, None) => self.increments.1 += 1,
            _ => {}
        }
    }

    fn check(&mut self, read: DirectRead<'_>, has_guarantees: bool) -> Vec<String> {
        let keys = &self.keys;
        let mut query = |line: String| read(&command(&line)).unwrap_or_default();
        let log = query(format!("LRANGE {} 0 -1", keys.log));
        let increments = query(format!("HGET {} plain", keys.counts)).pop();
        let Ok(state) = keys.read_state(|line| Ok::<_, Infallible>(query(line)));
        let mut violations = Vec::new();
        if self.was_torn || !state.is_consistent() {
            violations.push(format!(
                "a script's writes were partially visible; final state: {state:?}"
            ));
        }
        let mut seen = BTreeSet::new();
        for pair in log.chunks(2) {
            let token = pair[0];
            if pair.last() != Some(&token) {
                violations.push(format!("tokens {pair:?} held the lock at the same time"));
            } else if !self.acquired.contains_key(&token) || !seen.insert(token) {
                violations.push(format!(
                    "token {token} acquired the lock twice, or acquired it but was told it had failed"
                ));
            }
        }
        if has_guarantees {
            violations.extend(self.lost_writes(&log, increments.unwrap_or(0)));
        }
        violations
    }

    fn add_stats(&self, stats: &mut AppStats) {
        stats.lock_acquisitions += self.acquired.values().flatten().count() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::Keys;
    use trilith_redis::command::MemoryKeyspace;

    /// Returns the violations in a final state, given that tokens 1, 2 and so on received `positions` as replies.
    fn violations(positions: &[usize], log: &str, turns: u64) -> String {
        let slot = &Keys::new(1, trilith_redis::Mode::Cluster).slots[0];
        let mut lock = Lock::new(0, slot, slot);
        let positions = positions.iter().copied().map(Some);
        lock.acquired.extend((1..).zip(positions));
        let mut store = MemoryKeyspace::default();
        let mut run = |command: &Command| Some(numbers_in(&store.run(command, 1)));
        let keys = &lock.keys;
        run(&command(&format!("RPUSH {} {log}", keys.log)));
        run(&command(&format!("HSET {} turns {turns}", keys.counts)));
        lock.check(&mut run, true).join("; ")
    }

    #[test]
    fn each_kind_of_violation_is_detected() {
        assert_eq!(violations(&[0, 2], "1 1 2 2", 4), "");
        assert!(violations(&[0, 2], "1 1 2", 2).contains("partially visible"));
        assert!(violations(&[0, 1], "1 2", 2).contains("at the same time"));
        assert!(violations(&[0, 0], "2 2", 2).contains("missing or overwritten"));
        assert!(violations(&[0], "1 1 1 1", 4).contains("twice"));
    }
}
