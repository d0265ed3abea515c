//! A list as a queue, with a producer and blocking consumers.
//!
//! When the faults have ended, a consumer is cancelled only once its queue is empty. So one that waits beside an
//! element keeps the run from healing, which is a violation.

use std::ops::Range;

use super::{App, Done, Read, command, numbers_in};
use crate::TestRuntime;
use crate::checkers::queue::{Fault, QueueHistory, check};
use crate::keys::Slot;
use trilith_redis::command::{Command, Reply};
use trilith_store::random::Random;

/// The first client is the producer.
const CLIENTS: usize = 4;
/// One step in this many cancels a waiting consumer.
const CANCEL_ONE_IN: u64 = 200;

/// How a queue is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Usage {
    /// Several consumers pop, with timeouts and cancellations; elements come in bursts.
    Shared,
    /// The same, but consumers move elements to a second list. That grows, and shows what unknown pops have done.
    Reliable,
    /// One consumer waits for ever, and the producer waits for it. No later push hides a lost wake-up.
    Handoff,
}

/// What a request does.
#[derive(Clone, Debug)]
enum Intent {
    Push(Range<u64>),
    /// Pops at most this many elements.
    Pop(usize),
}

/// See the module.
pub(super) struct Queue {
    usage: Usage,
    /// The open request of each client.
    open: [Option<Intent>; CLIENTS],
    key: String,
    history: QueueHistory,
    database: u8,
    next_element: u64,
    /// An element was pushed, and no pop has ended since.
    is_pending: bool,
}

impl Queue {
    pub(super) fn new(number: usize, slot: &Slot) -> Self {
        Self {
            usage: [Usage::Shared, Usage::Reliable, Usage::Handoff][number % 3],
            open: Default::default(),
            key: format!("{{{}}}queue-{number}", slot.tag),
            history: QueueHistory::default(),
            database: (number % 2) as u8,
            next_element: 1,
            is_pending: false,
        }
    }

    fn command(&self, line: &str) -> Command {
        command(line).in_database(self.database)
    }

    /// Reads the elements that wait.
    fn read_remaining(&self) -> Command {
        self.command(&format!("LRANGE {} 0 -1", self.key))
    }

    /// Reads the elements that were moved.
    fn read_moved(&self) -> Command {
        self.command(&format!("LRANGE {}-moved 0 -1", self.key))
    }

    /// The producer's next request, if it has one.
    fn draw_push(&mut self, random: &mut Random) -> Option<(Intent, Command)> {
        let count = match self.usage {
            Usage::Handoff if self.is_pending => return None,
            Usage::Shared if random.below(16) == 0 => 1 + random.below(40),
            _ => 1,
        };
        let elements = self.next_element..self.next_element + count;
        (self.next_element, self.is_pending) = (elements.end, true);
        let words: Vec<String> = elements
            .clone()
            .map(|element| element.to_string())
            .collect();
        let command = self.command(&format!("RPUSH {} {}", self.key, words.join(" ")));
        Some((Intent::Push(elements), command))
    }

    /// A consumer's next request.
    fn draw_pop(&self, random: &mut Random) -> (Intent, Command) {
        let key = &self.key;
        let timeout = ["0", "0", "0.5", "0.02"][random.index(4)];
        let (count, line) = match self.usage {
            Usage::Handoff => (1, format!("BLPOP {key} 0")),
            Usage::Reliable => (1, format!("BLMOVE {key} {key}-moved LEFT RIGHT {timeout}")),
            Usage::Shared if random.coin_flip() => {
                (1, format!("BLPOP {key}-empty {key} {timeout}"))
            }
            Usage::Shared => (
                3,
                format!("BLMPOP {timeout} 2 {key} {key}-empty LEFT COUNT 3"),
            ),
        };
        (Intent::Pop(count), self.command(&line))
    }
}

impl App for Queue {
    fn name(&self) -> &str {
        &self.key
    }

    fn clients(&self) -> usize {
        if self.usage == Usage::Handoff {
            2
        } else {
            CLIENTS
        }
    }

    fn draw(&mut self, client: usize, random: &mut Random, _: &TestRuntime) -> Option<Command> {
        let (intent, command) = match client {
            0 => self.draw_push(random)?,
            _ => self.draw_pop(random),
        };
        self.open[client] = Some(intent);
        Some(command)
    }

    fn cancels(&self, random: &mut Random) -> bool {
        self.usage != Usage::Handoff && random.below(CANCEL_ONE_IN) == 0
    }

    fn is_drained(&self, read: Read<'_>) -> bool {
        read(&self.read_remaining()).is_some_and(|elements| elements.is_empty())
    }

    fn record(&mut self, client: usize, time_us: Range<u64>, reply: Option<&Reply>) {
        let Some(intent) = self.open[client].take() else {
            return;
        };
        self.is_pending &= matches!(reply, Some(Reply::Int(_)));
        let history = &mut self.history;
        match (intent, reply) {
            (_, Some(Reply::Error(_))) => {}
            (Intent::Push(elements), reply) => {
                let end_us = reply.map_or(u64::MAX, |_| time_us.end);
                history
                    .pushed
                    .extend(elements.map(|element| (element, time_us.start..end_us)));
            }
            (Intent::Pop(count), None) => history.unknown_pops += count,
            (Intent::Pop(_), Some(reply)) => {
                history.popped.extend(
                    numbers_in(reply)
                        .into_iter()
                        .map(|element| (element, time_us.clone())),
                );
            }
        }
    }

    fn judge(&mut self, read: Read<'_>, promises: bool) -> Vec<String> {
        self.history.remaining = read(&self.read_remaining()).unwrap_or_default();
        self.history.moved = read(&self.read_moved()).filter(|_| self.usage == Usage::Reliable);
        let mut faults = check(&self.history);
        // Where acknowledged writes may be lost, so may pops: their elements come again.
        faults.retain(|fault| promises || matches!(fault, Fault::Invented(_)));
        faults.iter().map(|fault| format!("{fault:?}")).collect()
    }

    fn count(&self, done: &mut Done) {
        done.popped += self.history.popped.len() as u64;
    }
}
