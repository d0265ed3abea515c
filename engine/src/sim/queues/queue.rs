//! One queue of the workload: the commands that its clients send, and what their replies mean.

use std::ops::Range;

use bytes::Bytes;

use crate::command::{Command, Parsed, Reply, parse, parse_integer};
use crate::random::Random;
use crate::ring::RangeId;
use crate::sim::checkers::queue::QueueHistory;
use crate::sim::keys::Slot;

/// How a queue is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    /// Several consumers pop, with timeouts and cancellations; elements come in bursts.
    Shared,
    /// The same, but consumers move elements to a second list. That grows, and shows what unknown pops have done.
    Reliable,
    /// One consumer waits for ever, and the producer waits for it. No later push hides a lost wake-up.
    Handoff,
}

/// What a request does.
#[derive(Clone, Debug)]
pub(super) enum Intent {
    Push(Range<u64>),
    /// Pops at most this many elements.
    Pop(usize),
}

/// See the module.
pub(super) struct Queue {
    pub(super) usage: Usage,
    pub(super) range: RangeId,
    pub(super) key: String,
    pub(super) history: QueueHistory,
    database: u8,
    next_element: u64,
    /// An element was pushed, and no pop has ended since.
    is_pending: bool,
}

impl Queue {
    pub(super) fn new(number: usize, slot: &Slot) -> Self {
        Self {
            usage: [Usage::Shared, Usage::Reliable, Usage::Handoff][number % 3],
            range: slot.range,
            key: format!("{{{}}}queue-{number}", slot.tag),
            history: QueueHistory::default(),
            database: (number % 2) as u8,
            next_element: 1,
            is_pending: false,
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut words: Vec<Bytes> = line.split(' ').map(|word| word.to_owned().into()).collect();
        match parse(&mut words) {
            Ok(Parsed::Store(command)) => command.in_database(self.database),
            other => unreachable!("the workload's own command {line} is refused: {other:?}"),
        }
    }

    /// Reads the elements that wait.
    pub(super) fn read_remaining(&self) -> Command {
        self.command(&format!("LRANGE {} 0 -1", self.key))
    }

    /// Reads the elements that were moved.
    pub(super) fn read_moved(&self) -> Command {
        self.command(&format!("LRANGE {}-moved 0 -1", self.key))
    }

    /// The producer's next request, if it has one.
    pub(super) fn draw_push(&mut self, random: &mut Random) -> Option<(Intent, Command)> {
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
    pub(super) fn draw_pop(&self, random: &mut Random) -> (Intent, Command) {
        let key = &self.key;
        let timeout = ["0", "0", "0.5", "0.02"][random.index(4)];
        let (count, line) = match self.usage {
            Usage::Handoff => (1, format!("BLPOP {key} 0")),
            Usage::Reliable => (1, format!("BLMOVE {key} {key}-moved LEFT RIGHT {timeout}")),
            Usage::Shared if random.coin() => (1, format!("BLPOP {key}-empty {key} {timeout}")),
            Usage::Shared => (
                3,
                format!("BLMPOP {timeout} 2 {key} {key}-empty LEFT COUNT 3"),
            ),
        };
        (Intent::Pop(count), self.command(&line))
    }

    /// Records a request that has ended; without a reply, its outcome is unknown.
    pub(super) fn record(&mut self, intent: Intent, time_us: Range<u64>, reply: Option<&Reply>) {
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
                    elements_of(reply)
                        .into_iter()
                        .map(|element| (element, time_us.clone())),
                );
            }
        }
    }
}

/// The elements in a reply: they are numbers, and keys are not.
pub(super) fn elements_of(reply: &Reply) -> Vec<u64> {
    match reply {
        Reply::Array(replies) => replies.iter().flat_map(elements_of).collect(),
        Reply::Bulk(word) => parse_integer(word)
            .map(i64::cast_unsigned)
            .into_iter()
            .collect(),
        _ => Vec::new(),
    }
}
