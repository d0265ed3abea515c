//! A lock that scripts take and release. Each script writes several keys of several types, which have to stay in step.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use super::{App, Done, Read, command, numbers_in};
use crate::TestRuntime;
use crate::keys::Slot;
use crate::machine::poll_now;
use trilith_redis::command::{Calls, Command, Interrupt, Reply, Script, Task};
use trilith_store::random::Random;
use trilith_store::{Runtime, Work};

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

/// What a script does between its first write and its second.
#[derive(Clone, Copy, Debug)]
enum Course {
    Quick,
    Slow,
    Killed,
}

/// Takes the lock if it is free, and answers its position in the log. Otherwise releases it, as a lease would end.
struct Turn {
    names: Names,
    /// Only the holder is declared.
    keys: [Bytes; 1],
    token: u64,
    course: Course,
    process: TestRuntime,
}

impl fmt::Debug for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "turn {} ({:?})", self.token, self.course)
    }
}

impl Script for Turn {
    fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    fn words(&self) -> Vec<Bytes> {
        vec![format!("{self:?}").into()]
    }

    fn run(&self, calls: &mut Calls<'_, '_>) -> Result<Reply, Interrupt> {
        let Names {
            holder,
            log,
            counts,
        } = &self.names;
        let may_take_long = calls.may_take_long();
        let mut call = |line: String| match calls.call(&command(&line))? {
            error @ Reply::Error(_) => Err(Interrupt::Abort(error)),
            reply => Ok(numbers_in(&reply)),
        };
        let standing = self.names.standing(&mut call)?;
        if !standing.is_in_step() {
            return Ok(TORN);
        }
        call(format!(
            "RPUSH {log} {}",
            standing.holder.unwrap_or(self.token)
        ))?;
        match self.course {
            Course::Slow if !may_take_long => return Err(Interrupt::Slow),
            Course::Killed => return Err(Interrupt::Abort(Reply::error("ERR killed"))),
            Course::Slow | Course::Quick => {}
        }
        call(format!("HSET {counts} turns {}", standing.turns + 1))?;
        if standing.holder.is_some() {
            call(format!("DEL {holder}"))?;
            return Ok(Reply::Null);
        }
        call(format!("SET {holder} {}", self.token))?;
        Ok(Reply::Int(standing.turns.cast_signed()))
    }

    fn spawn(&self, task: Pin<Box<dyn Task>>) {
        self.process.spawn(Work::Ring, task);
    }

    fn block_on(&self, scan: Pin<&mut dyn Future<Output = Reply>>) -> Reply {
        poll_now(scan).unwrap_or(Reply::error("ERR a simulated process cannot block"))
    }

    fn export(&self, _with_code: bool) -> Bytes {
        let (names, course) = (&self.names, self.course as usize);
        let keys = format!("{} {} {}", names.holder, names.log, names.counts);
        format!("turn {keys} {} {course}", self.token).into()
    }
}

/// Rebuilds a script of a lock from what it has exported.
pub(super) fn import(exported: &[u8], process: &TestRuntime) -> Option<Arc<dyn Script>> {
    let words: Vec<&str> = str::from_utf8(exported).ok()?.split(' ').collect();
    let ["turn", holder, log, counts, token, course] = words[..] else {
        return None;
    };
    let courses = [Course::Quick, Course::Slow, Course::Killed];
    Some(Arc::new(Turn {
        names: Names {
            holder: holder.into(),
            log: log.into(),
            counts: counts.into(),
        },
        keys: [holder.to_owned().into()],
        token: token.parse().ok()?,
        course: *courses.get(course.parse::<usize>().ok()?)?,
        process: process.clone(),
    }))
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
        Some(Command::script(Arc::new(Turn {
            names: self.names.clone(),
            keys: [self.names.holder.clone().into()],
            token: self.last_token,
            course,
            process: process.clone(),
        })))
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
    use trilith_redis::command::Volatile;

    /// The faults of a final state, after tokens 1, 2 and so on were answered these positions.
    fn faults(positions: &[usize], log: &str, turns: u64) -> String {
        let slot = &Keys::new(1).slots[0];
        let mut lock = Lock::new(0, slot, slot);
        lock.taken
            .extend((1..).zip(positions.iter().copied().map(Some)));
        let mut store = Volatile::default();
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
