//! A list as a queue, with a producer and blocking consumers.
//!
//! After the faults have ended, a consumer is cancelled only once its queue is empty. A consumer that stays blocked on a
//! non-empty queue therefore keeps the run from converging, which is a violation.

use std::ops::Range;

use super::{App, AppStats, DirectRead, command, numbers_in};
use crate::TestRuntime;
use crate::checkers::queue::{QueueHistory, QueueViolation::NeverPushed, check};
use crate::keys::Slot;
use trilith_redis::command::{Command, Reply};
use trilith_store::random::Random;

/// The first client is the producer.
const CLIENTS: usize = 4;
/// A blocked consumer is cancelled on one in this many ticks.
const CANCEL_ONE_IN: u64 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pattern {
    /// Several consumers pop, with timeouts and cancellations. Elements are sometimes pushed in bursts.
    Shared,
    /// Several consumers move elements to a second list, which is never trimmed and so reveals the effect of pops with an
    /// unknown outcome.
    Reliable,
    /// One consumer blocks without a timeout, and the producer waits for each pop, so no later push can mask a lost
    /// wake-up.
    Handoff,
}

#[derive(Clone, Debug)]
enum QueueOp {
    Push(Range<u64>),
    /// Pops at most this many elements.
    Pop(usize),
}

/// The queue application, which records pushes and pops for the queue checker.
pub(super) struct Queue {
    pattern: Pattern,
    /// Each client's request in flight.
    in_flight: [Option<QueueOp>; CLIENTS],
    key: String,
    history: QueueHistory,
    database: u8,
    next_element: u64,
    /// Whether an element was pushed and no pop has finished since.
    awaits_pop: bool,
}

impl Queue {
    pub(super) fn new(number: usize, slot: &Slot) -> Self {
        Self {
            pattern: [Pattern::Shared, Pattern::Reliable, Pattern::Handoff][number % 3],
            in_flight: Default::default(),
            key: format!("{{{}}}queue-{number}", slot.tag),
            history: QueueHistory::default(),
            database: (number % 2) as u8,
            next_element: 1,
            awaits_pop: false,
        }
    }

    fn command(&self, line: &str) -> Command {
        command(line).in_database(self.database)
    }

    /// Builds the command that reads the elements still in the queue.
    fn read_remaining(&self) -> Command {
        self.command(&format!("LRANGE {} 0 -1", self.key))
    }

    /// Builds the command that reads the list of moved elements.
    fn read_moved(&self) -> Command {
        self.command(&format!("LRANGE {}-moved 0 -1", self.key))
    }

    /// Generates the producer's next request, if any.
    fn next_push(&mut self, random: &mut Random) -> Option<(QueueOp, Command)> {
        let count = match self.pattern {
            Pattern::Handoff if self.awaits_pop => return None,
            Pattern::Shared if random.below(16) == 0 => 1 + random.below(40),
            _ => 1,
        };
        let elements = self.next_element..self.next_element + count;
        (self.next_element, self.awaits_pop) = (elements.end, true);
        let args = Vec::from_iter(elements.clone().map(|element| element.to_string()));
        let command = self.command(&format!("RPUSH {} {}", self.key, args.join(" ")));
        Some((QueueOp::Push(elements), command))
    }

    fn next_pop(&self, random: &mut Random) -> (QueueOp, Command) {
        let key = &self.key;
        let timeout = ["0", "0", "0.5", "0.02"][random.index(4)];
        let (count, line) = match self.pattern {
            Pattern::Handoff => (1, format!("BLPOP {key} 0")),
            Pattern::Reliable => (1, format!("BLMOVE {key} {key}-moved LEFT RIGHT {timeout}")),
            Pattern::Shared if random.coin_flip() => {
                (1, format!("BLPOP {key}-empty {key} {timeout}"))
            }
            Pattern::Shared => (
                3,
                format!("BLMPOP {timeout} 2 {key} {key}-empty LEFT COUNT 3"),
            ),
        };
        (QueueOp::Pop(count), self.command(&line))
    }
}

impl App for Queue {
    fn name(&self) -> &str {
        &self.key
    }

    fn client_count(&self) -> usize {
        match self.pattern {
            Pattern::Handoff => 2,
            _ => CLIENTS,
        }
    }

    fn next_request(
        &mut self,
        client: usize,
        random: &mut Random,
        _: &TestRuntime,
    ) -> Option<Command> {
        let (op, command) = match client {
            0 => self.next_push(random)?,
            _ => self.next_pop(random),
        };
        self.in_flight[client] = Some(op);
        Some(command)
    }

    fn should_cancel(&self, random: &mut Random) -> bool {
        self.pattern != Pattern::Handoff && random.below(CANCEL_ONE_IN) == 0
    }

    fn is_drained(&self, read: DirectRead<'_>) -> bool {
        read(&self.read_remaining()).is_some_and(|elements| elements.is_empty())
    }

    fn record(&mut self, client: usize, time_us: Range<u64>, reply: Option<&Reply>) {
        let Some(op) = self.in_flight[client].take() else {
            return;
        };
        self.awaits_pop &= matches!(reply, Some(Reply::Int(_)));
        let history = &mut self.history;
        match (op, reply) {
            (_, Some(Reply::Error(_))) => {}
            (QueueOp::Push(elements), reply) => {
                let end_us = reply.map_or(u64::MAX, |_| time_us.end);
                let pushes = elements.map(|element| (element, time_us.start..end_us));
                history.pushed.extend(pushes);
            }
            (QueueOp::Pop(count), None) => history.unknown_pops += count,
            (QueueOp::Pop(_), Some(reply)) => {
                for element in numbers_in(reply) {
                    history.popped.push((element, time_us.clone()));
                }
            }
        }
    }

    fn check(&mut self, read: DirectRead<'_>, has_guarantees: bool) -> Vec<String> {
        self.history.remaining = read(&self.read_remaining()).unwrap_or_default();
        self.history.moved = read(&self.read_moved()).filter(|_| self.pattern == Pattern::Reliable);
        let mut found = check(&self.history);
        // With a weak quorum, pushes and pops may be lost, so only an element that was never pushed is a violation.
        found.retain(|violation| has_guarantees || matches!(violation, NeverPushed(_)));
        Vec::from_iter(found.iter().map(|violation| format!("{violation:?}")))
    }

    fn add_stats(&self, stats: &mut AppStats) {
        stats.popped_count += self.history.popped.len() as u64;
    }
}
