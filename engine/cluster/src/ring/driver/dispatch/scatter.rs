//! Scatter-gather: splits a multi-slot command into one part per slot, and merges the parts' replies.
//!
//! Each part is atomic, but the whole command is atomic only on a single node. Cluster-aware clients send one slot at a
//! time; other clients need not be aware of slots.

use bytes::Bytes;

use crate::ring::driver::Response;
use crate::ring::driver::response::merge_part_errors;
use crate::ring::ids::RangeId;
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::sorted::SortedMap;

/// A multi-slot command, split by slot.
pub(super) struct ScatteredCommand {
    /// The command's index in its batch.
    pub(super) index: usize,
    pub(super) parts: Vec<Part>,
}

/// The part of a command for one slot.
pub(super) struct Part {
    pub(super) range: RangeId,
    pub(super) command: Command,
    /// The indexes of this part's keys among the command's keys.
    keys: Vec<usize>,
}

impl ScatteredCommand {
    /// Splits a command whose route is [`Scatter`](crate::ring::driver::route::Route::Scatter).
    pub(super) fn split(index: usize, command: &Command) -> Self {
        let (database, command) = command.split_database();
        let mut slots: SortedMap<u16, Vec<usize>> = SortedMap::new();
        for (key_index, key) in command.keys().enumerate() {
            slots.entry(slot_of(key)).or_default().push(key_index);
        }
        let part = |(slot, keys): (u16, Vec<usize>)| {
            Some(Part {
                range: range_of_slot(slot).into(),
                command: with_keys(command, &keys)?.in_database(database),
                keys,
            })
        };
        let parts = slots.into_iter().filter_map(part).collect();
        Self { index, parts }
    }

    /// For each part, the command's index in its batch.
    pub(super) fn command_indexes(&self) -> impl Iterator<Item = usize> {
        std::iter::repeat_n(self.index, self.parts.len())
    }

    /// Merges the parts' replies into the command's reply.
    pub(super) fn gather(&self, command: &Command, parts: Vec<Response>) -> Response {
        if let Some(error) = merge_part_errors(command, &parts) {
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

/// Returns the command restricted to the keys at `indexes`.
fn with_keys(command: &Command, indexes: &[usize]) -> Option<Command> {
    let select = |keys: &[Bytes]| indexes.iter().map(|&index| keys[index].clone()).collect();
    Some(match command {
        Command::MGet(keys) => Command::MGet(select(keys)),
        Command::Del(keys) => Command::Del(select(keys)),
        Command::Exists(keys) => Command::Exists(select(keys)),
        Command::MSet(pairs) => {
            let pair = |&index: &usize| &pairs[2 * index..2 * index + 2];
            Command::MSet(indexes.iter().flat_map(pair).cloned().collect())
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::driver::response::{Failure, PARTIALLY_APPLIED};
    use trilith_redis::command::testing::split_args;

    #[test]
    fn split_groups_keys_by_slot_and_preserves_order() {
        // foo is in slot 12182, bar in 5061.
        let command = Command::MSet(split_args("foo 1 bar 2 {foo}x 3"));
        let scattered = ScatteredCommand::split(0, &command);
        let parts = Vec::from_iter(scattered.parts.into_iter().map(|part| part.command));
        let expected = [split_args("bar 2"), split_args("foo 1 {foo}x 3")].map(Command::MSet);
        assert_eq!(parts, expected);
    }

    #[test]
    fn gather_returns_values_in_request_key_order() {
        let command = Command::MGet(split_args("foo bar {foo}x"));
        let scattered = ScatteredCommand::split(0, &command);
        let array = |ints: &[i64]| Ok(Reply::Array(ints.iter().copied().map(Reply::Int).collect()));
        let joined = scattered.gather(&command, vec![array(&[2]), array(&[1, 3])]);
        assert_eq!(joined, array(&[1, 2, 3]));
    }

    #[test]
    fn a_partial_write_is_not_reported_as_rejected() {
        let rejected = Ok(Reply::error("NOREPLICAS not enough replicas to write"));
        let (one, unknown) = (Ok(Reply::Int(1)), Err(Failure::Unknown));
        let command = Command::Del(split_args("foo bar"));
        let gather = |parts: [&Response; 2]| {
            ScatteredCommand::split(0, &command).gather(&command, parts.map(Clone::clone).into())
        };
        assert_eq!(gather([&one, &one]), Ok(Reply::Int(2)));
        assert_eq!(gather([&one, &rejected]), Ok(PARTIALLY_APPLIED));
        assert_eq!(gather([&rejected, &rejected]), rejected);
        assert_eq!(gather([&rejected, &unknown]), unknown);
    }
}
