//! A lock that scripts take and release. Each script writes several keys of several types, which have to stay in step.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Range;

use super::{App, Done, Read, command, numbers_in};
use crate::TestRuntime;
use crate::keys::Slot;
use crate::scripts::{Course, Program, from_words, to_words};
use trilith_redis::command::{Command, Interrupt, Reply, ScriptContext};
use trilith_store::random::Random;

const CLIENTS: usize = 4;
const TORN: Reply = Reply::error("TORN the keys are out of step");

/// The keys of a lock.
#[derive(Clone, Debug)]
struct Names {
    /// A string, the holder's token. It is absent while the lock is free.
    holder: String,
    /// A list, which gets a token when it takes the lock and again when it loses it.
    log: String,
    /// A hash: `turns` is the length of the log, and `plain` is incremented outside of scripts.
    counts: String,
}

/// What the keys hold.
#[derive(Debug)]
struct Standing {
    holder: Option<u64>,
    turns: u64,
    /// The log from the last turn on.
    tail: Vec<u64>,
}

impl Names {
    fn standing<E>(
        &self,
        mut ask: impl FnMut(String) -> Result<Vec<u64>, E>,
    ) -> Result<Standing, E> {
        let turns = ask(format!("HGET {} turns", self.counts))?
            .pop()
            .unwrap_or(0);
        Ok(Standing {
            holder: ask(format!("GET {}", self.holder))?.pop(),
            turns,
            tail: ask(format!(
                "LRANGE {} {} -1",
                self.log,
                turns.saturating_sub(1)
            ))?,
        })
    }
}

impl Standing {
    fn is_in_step(&self) -> bool {
        let holder = self.tail.last().copied().filter(|_| self.turns % 2 == 1);
        self.tail.len() == usize::from(self.turns > 0) && self.holder == holder
    }
}

/// The script: takes the lock if it is free, and answers its position in the log. Otherwise releases it, as a lease would
/// end. The arguments are the three keys and a token.
pub(crate) fn take_turn(
    arguments: &[String],
    course: Course,
    calls: &mut ScriptContext<'_, '_>,
) -> Result<Reply, Interrupt> {
    let [holder, log, counts, token] = arguments else {
        return Ok(Reply::wrong_arity("eval"));
    };
    let names = Names {
        holder: holder.clone(),
        log: log.clone(),
        counts: counts.clone(),
    };
    let may_take_long = calls.has_own_thread();
    let mut call = |line: String| match calls.call(&command(&line))? {
        error @ Reply::Error(_) => Err(Interrupt::Terminated(error)),
        reply => Ok(numbers_in(&reply)),
    };
    let standing = names.standing(&mut call)?;
    if !standing.is_in_step() {
        return Ok(TORN);
    }
    let logged = standing
        .holder
        .map_or(token.clone(), |holder| holder.to_string());
    call(format!("RPUSH {log} {logged}"))?;
    course.proceed(may_take_long)?;
    call(format!("HSET {counts} turns {}", standing.turns + 1))?;
    if standing.holder.is_some() {
        call(format!("DEL {holder}"))?;
        return Ok(Reply::Null);
    }
    call(format!("SET {holder} {token}"))?;
    Ok(Reply::Int(standing.turns.cast_signed()))
}

/// See the module.
pub(super) struct Lock {
    names: Names,
    last_token: u64,
    /// The token of each client's open request; `None` for a plain increment.
    open: [Option<u64>; CLIENTS],
    /// Tokens that have or may have taken the lock, with their position in the log if that was answered.
    taken: BTreeMap<u64, Option<usize>>,
    /// Plain increments that were acknowledged, and those with an unknown outcome.
    increments: (u64, u64),
    was_torn: bool,
}

impl Lock {
    /// `other` is the slot of the keys that scripts do not declare.
    pub(super) fn new(number: usize, slot: &Slot, other: &Slot) -> Self {
        Self {
            names: Names {
                holder: format!("{{{}}}lock-{number}", slot.tag),
                log: format!("{{{}}}lock-{number}-log", other.tag),
                counts: format!("{{{}}}lock-{number}-counts", other.tag),
            },
            last_token: 0,
            open: [None; CLIENTS],
            taken: BTreeMap::new(),
            increments: (0, 0),
            was_torn: false,
        }
    }

    /// Acknowledged writes that the final state does not have.
    fn losses(&self, log: &[u64], increments: u64) -> Vec<String> {
        let mut faults = Vec::new();
        for (token, position) in &self.taken {
            if position.is_some_and(|position| log.get(position) != Some(token)) {
                faults.push(format!(
                    "token {token} acquired the lock, but its log entry is missing or overwritten"
                ));
            }
        }
        let (acknowledged, unknown) = self.increments;
        if !(acknowledged..=acknowledged + unknown).contains(&increments) {
            faults.push(format!(
                "counter is {increments} after {acknowledged} acknowledged increments and {unknown} with unknown \
                 outcome"
            ));
        }
        faults
    }
}

impl App for Lock {
    fn name(&self) -> &str {
        &self.names.holder
    }

    fn clients(&self) -> usize {
        CLIENTS
    }

    fn draw(
        &mut self,
        client: usize,
        random: &mut Random,
        process: &TestRuntime,
    ) -> Option<Command> {
        let course = match random.below(8) {
            0 | 1 => return Some(command(&format!("HINCRBY {} plain 1", self.names.counts))),
            2 => Course::Slow,
            3 => Course::Killed,
            _ => Course::Quick,
        };
        self.last_token += 1;
        self.open[client] = Some(self.last_token);
        let Names {
            holder,
            log,
            counts,
        } = self.names.clone();
        let arguments = [holder, log, counts, self.last_token.to_string()];
        // Only the holder is declared.
        let words = to_words(Program::Turn, &arguments[..1], course, &arguments);
        from_words(&words, process).map(Command::script)
    }

    fn record(&mut self, client: usize, _: Range<u64>, reply: Option<&Reply>) {
        self.was_torn |= reply == Some(&TORN);
        match (self.open[client].take(), reply) {
            (Some(token), Some(&Reply::Int(position))) => {
                self.taken.insert(token, Some(position as usize));
            }
            (Some(token), None) => {
                self.taken.insert(token, None);
            }
            (None, Some(Reply::Int(_))) => self.increments.0 += 1,
            (None, None) => self.increments.1 += 1,
            _ => {}
        }
    }

    fn judge(&mut self, read: Read<'_>, promises: bool) -> Vec<String> {
        let mut ask = |line: String| read(&command(&line)).unwrap_or_default();
        let log = ask(format!("LRANGE {} 0 -1", self.names.log));
        let increments = ask(format!("HGET {} plain", self.names.counts))
            .pop()
            .unwrap_or(0);
        let Ok(standing) = self.names.standing(|line| Ok::<_, Infallible>(ask(line)));
        let mut faults = Vec::new();
        if self.was_torn || !standing.is_in_step() {
            faults.push(format!(
                "a script's writes were partially visible; final state: {standing:?}"
            ));
        }
        let mut seen = BTreeSet::new();
        for tenure in log.chunks(2) {
            let token = tenure[0];
            if tenure.last() != Some(&token) {
                faults.push(format!("tokens {tenure:?} held the lock at the same time"));
            } else if !self.taken.contains_key(&token) || !seen.insert(token) {
                faults.push(format!(
                    "token {token} acquired the lock twice, or acquired it but was told it had failed"
                ));
            }
        }
        if promises {
            faults.extend(self.losses(&log, increments));
        }
        faults
    }

    fn count(&self, done: &mut Done) {
        done.locked += self.taken.values().flatten().count() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::Keys;
    use trilith_redis::command::MemoryKeyspace;

    /// The faults of a final state, after tokens 1, 2 and so on were answered these positions.
    fn faults(positions: &[usize], log: &str, turns: u64) -> String {
        let slot = &Keys::new(1, trilith_redis::Mode::Cluster).slots[0];
        let mut lock = Lock::new(0, slot, slot);
        lock.taken
            .extend((1..).zip(positions.iter().copied().map(Some)));
        let mut store = MemoryKeyspace::default();
        store.run(&command(&format!("RPUSH {} {log}", lock.names.log)), 1);
        store.run(
            &command(&format!("HSET {} turns {turns}", lock.names.counts)),
            1,
        );
        lock.judge(
            &mut |command| Some(numbers_in(&store.run(command, 1))),
            true,
        )
        .join("; ")
    }

    #[test]
    fn each_kind_of_fault_is_found() {
        assert_eq!(faults(&[0, 2], "1 1 2 2", 4), "");
        assert!(faults(&[0, 2], "1 1 2", 2).contains("partially visible"));
        assert!(faults(&[0, 1], "1 2", 2).contains("at the same time"));
        assert!(faults(&[0, 0], "2 2", 2).contains("missing or overwritten"));
        assert!(faults(&[0], "1 1 1 1", 4).contains("twice"));
    }
}
