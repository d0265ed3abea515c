//! Scatter and gather: a command about keys of several slots is split into one part for each slot, and the replies to
//! the parts are joined into one.
//!
//! Each part is atomic; all of them at once are so only where this node is the whole cluster. Clients that know the
//! slots ask for one slot at a time; other clients need not know that there are any.

use bytes::Bytes;

use crate::ring::driver::Response;
use crate::ring::driver::response::error_of_parts;
use crate::ring::ids::RangeId;
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::sorted::SortedMap;

/// The parts of a command.
pub(super) struct Scattered {
    /// The command's index in its batch.
    pub(super) index: usize,
    pub(super) parts: Vec<Part>,
}

/// The part of a command that is about one slot.
pub(super) struct Part {
    pub(super) range: RangeId,
    pub(super) command: Command,
    /// Indexes of those of the command's keys that it has.
    keys: Vec<usize>,
}

impl Scattered {
    /// The parts of a command whose route is [`Scatter`](crate::ring::driver::route::Route::Scatter).
    pub(super) fn of(index: usize, command: &Command) -> Self {
        let (database, command) = command.split_database();
        let mut slots: SortedMap<u16, Vec<usize>> = SortedMap::new();
        for (number, key) in command.keys().enumerate() {
            slots.entry(slot_of(key)).or_default().push(number);
        }
        let part = |(slot, keys): (u16, Vec<usize>)| {
            Some(Part {
                range: range_of_slot(slot).into(),
                command: part_of(command, &keys)?.in_database(database),
                keys,
            })
        };
        let parts = slots.into_iter().filter_map(part).collect();
        Self { index, parts }
    }

    /// For each part, the command's index in its batch.
    pub(super) fn owners(&self) -> impl Iterator<Item = usize> {
        std::iter::repeat_n(self.index, self.parts.len())
    }

    /// The reply to the command, joined from those to its parts.
    pub(super) fn gather(&self, command: &Command, parts: Vec<Response>) -> Response {
        if let Some(error) = error_of_parts(command, &parts) {
            return error;
        }
        let replies = parts.into_iter().flatten();
        Ok(match command.split_database().1 {
            Command::MGet(keys) => {
                let mut values = vec![Reply::Null; keys.len()];
                for (part, reply) in self.parts.iter().zip(replies) {
                    let Reply::Array(found) = reply else {
                        continue;
                    };
                    for (&key, value) in part.keys.iter().zip(found) {
                        values[key] = value;
                    }
                }
                Reply::Array(values)
            }
            Command::MSet(_) => Reply::OK,
            _ => {
                let counts = replies.map(|reply| match reply {
                    Reply::Int(count) => count,
                    _ => 0,
                });
                Reply::Int(counts.sum())
            }
        })
    }
}

/// The same command for some of its keys.
fn part_of(command: &Command, numbers: &[usize]) -> Option<Command> {
    let of = |keys: &[Bytes]| numbers.iter().map(|&number| keys[number].clone()).collect();
    Some(match command {
        Command::MGet(keys) => Command::MGet(of(keys)),
        Command::Del(keys) => Command::Del(of(keys)),
        Command::Exists(keys) => Command::Exists(of(keys)),
        Command::MSet(pairs) => {
            let pairs = numbers
                .iter()
                .flat_map(|&number| &pairs[2 * number..2 * number + 2]);
            Command::MSet(pairs.cloned().collect())
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::driver::response::{Failure, HALF_DONE};
    use trilith_redis::command::testing::split_args;

    #[test]
    fn keys_of_one_slot_stay_together_and_in_order() {
        // foo is in slot 12182, bar in 5061.
        let command = Command::MSet(split_args("foo 1 bar 2 {foo}x 3"));
        let spread = Scattered::of(0, &command);
        let parts: Vec<_> = spread
            .parts
            .iter()
            .map(|part| part.command.clone())
            .collect();
        let wanted = [split_args("bar 2"), split_args("foo 1 {foo}x 3")].map(Command::MSet);
        assert_eq!(parts, wanted);
    }

    #[test]
    fn values_come_back_in_the_order_of_the_keys() {
        let command = Command::MGet(split_args("foo bar {foo}x"));
        let spread = Scattered::of(0, &command);
        let array = |values: &[i64]| {
            Ok(Reply::Array(
                values.iter().map(|&of| Reply::Int(of)).collect(),
            ))
        };
        let joined = spread.gather(&command, vec![array(&[2]), array(&[1, 3])]);
        assert_eq!(joined, array(&[1, 2, 3]));
    }

    #[test]
    fn a_write_that_is_half_done_is_not_called_undone() {
        let refused = Ok(Reply::error("NOREPLICAS not enough replicas to write"));
        let (one, unknown) = (Ok(Reply::Int(1)), Err(Failure::Unknown));
        let command = Command::Del(split_args("foo bar"));
        let gather = |parts: [&Response; 2]| {
            Scattered::of(0, &command).gather(&command, parts.map(Clone::clone).into())
        };
        assert_eq!(gather([&one, &one]), Ok(Reply::Int(2)));
        assert_eq!(gather([&one, &refused]), Ok(HALF_DONE));
        assert_eq!(gather([&refused, &refused]), refused);
        assert_eq!(gather([&refused, &unknown]), unknown);
    }
}
