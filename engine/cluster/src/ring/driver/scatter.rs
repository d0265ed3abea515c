//! Scatter and gather: a command about keys of several slots is split into one part for each slot, and the replies to
//! the parts are joined into one.
//!
//! Each part is atomic; all of them at once are so only where this node is the whole cluster. Clients that know the
//! slots ask for one slot at a time; other clients need not know that there are any.

use bytes::Bytes;

use crate::ring::ids::RangeId;
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::sorted::SortedMap;

const HALF_DONE: Reply = Reply::error(
    "UNKNOWN this write spans several slots and was applied in some of them; the outcome in the others is unknown",
);

/// The parts of a command.
pub(super) struct Scattered {
    /// The command's index in its batch.
    pub(super) place: usize,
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
    /// The parts of a command whose route is [`Scatter`](super::route::Route::Scatter).
    pub(super) fn of(place: usize, command: &Command) -> Self {
        let (database, command) = command.unwrapped();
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
        Self { place, parts }
    }

    /// For each part, the command's index in its batch.
    pub(super) fn owners(&self) -> impl Iterator<Item = usize> {
        std::iter::repeat_n(self.place, self.parts.len())
    }

    /// The reply to the command, joined from those to its parts.
    pub(super) fn gather(&self, command: &Command, replies: Vec<Reply>) -> Reply {
        if let Some(error) = error_of_parts(command, &replies) {
            return error;
        }
        match command.unwrapped().1 {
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
                let counts = replies.iter().map(|reply| match reply {
                    Reply::Int(count) => *count,
                    _ => 0,
                });
                Reply::Int(counts.sum())
            }
        }
    }
}

/// The error of a command that ran in parts, if any part failed. Most errors promise that nothing was written, so a write
/// returns one of those only if that holds for every part.
pub(super) fn error_of_parts(command: &Command, replies: &[Reply]) -> Option<Reply> {
    let first = replies.iter().find(|reply| reply.is_error())?;
    if command.is_write() && !replies.iter().all(Reply::is_error) {
        return Some(HALF_DONE);
    }
    let is_unknown =
        |reply: &&Reply| matches!(reply, Reply::Error(text) if text.starts_with("UNKNOWN"));
    Some(replies.iter().find(is_unknown).unwrap_or(first).clone())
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
    use trilith_redis::command::testing::words;

    #[test]
    fn keys_of_one_slot_stay_together_and_in_order() {
        // foo is in slot 12182, bar in 5061.
        let command = Command::MSet(words("foo 1 bar 2 {foo}x 3"));
        let spread = Scattered::of(0, &command);
        let parts: Vec<_> = spread
            .parts
            .iter()
            .map(|part| part.command.clone())
            .collect();
        let wanted = [words("bar 2"), words("foo 1 {foo}x 3")].map(Command::MSet);
        assert_eq!(parts, wanted);
    }

    #[test]
    fn values_come_back_in_the_order_of_the_keys() {
        let command = Command::MGet(words("foo bar {foo}x"));
        let spread = Scattered::of(0, &command);
        let array =
            |values: &[i64]| Reply::Array(values.iter().map(|&of| Reply::Int(of)).collect());
        let joined = spread.gather(&command, vec![array(&[2]), array(&[1, 3])]);
        assert_eq!(joined, array(&[1, 2, 3]));
    }

    #[test]
    fn a_write_that_is_half_done_is_not_called_undone() {
        let refused = Reply::error("NOREPLICAS not enough replicas to write");
        let command = Command::Del(words("foo bar"));
        let spread = Scattered::of(0, &command);
        assert_eq!(
            spread.gather(&command, vec![Reply::Int(1), Reply::Int(1)]),
            Reply::Int(2)
        );
        assert_eq!(
            spread.gather(&command, vec![Reply::Int(1), refused.clone()]),
            HALF_DONE
        );
        assert_eq!(
            spread.gather(&command, vec![refused.clone(), refused.clone()]),
            refused
        );
        let unknown = Reply::error("UNKNOWN outcome");
        assert_eq!(
            spread.gather(&command, vec![refused, unknown.clone()]),
            unknown
        );
    }
}
