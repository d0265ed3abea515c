//! Locates the keys among a command's arguments. Routing and access control rely on this, so a command must not access any
//! other key; the exception is [`Call::reads_unnamed_keys`](crate::command::Call::reads_unnamed_keys).

use std::iter::StepBy;
use std::ops::Range;

use bytes::Bytes;

use super::spec::Spec;
use crate::command::number::parse_integer;
use crate::command::parse::args::is_keyword;

/// The fixed positions of a command's keys. The command name is at position 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyPositions {
    /// The position of the first key, or 0 if there is none.
    pub first: usize,
    /// The position of the last key; a negative value counts from the end.
    pub last: isize,
    /// The distance between consecutive keys.
    pub step: usize,
}

impl KeyPositions {
    /// Creates the positions from `first` to `last`, every `step` arguments.
    const fn new(first: usize, last: isize, step: usize) -> Self {
        Self { first, last, step }
    }

    /// Returns the key positions in a command with `argc` arguments, including its name.
    pub fn positions(self, argc: usize) -> impl Iterator<Item = usize> {
        self.range(argc).step_by(self.step.max(1))
    }

    /// Returns the positions from the first key to the last.
    pub(crate) fn range(self, argc: usize) -> Range<usize> {
        let last = if self.last < 0 {
            argc.saturating_sub(self.last.unsigned_abs())
        } else {
            self.last.unsigned_abs().min(argc.saturating_sub(1))
        };
        let end = if self.first == 0 { 0 } else { last + 1 };
        self.first..end
    }
}

pub(crate) const NO_KEY: KeyPositions = KeyPositions::new(0, 0, 0);
pub(crate) const ONE_KEY: KeyPositions = KeyPositions::new(1, 1, 1);
pub(crate) const TWO_KEYS: KeyPositions = KeyPositions::new(1, 2, 1);
pub(crate) const SECOND_IS_KEY: KeyPositions = KeyPositions::new(2, 2, 1);
pub(crate) const KEYS_FROM_SECOND: KeyPositions = KeyPositions::new(2, -1, 1);
pub(crate) const ALL_KEYS: KeyPositions = KeyPositions::new(1, -1, 1);
pub(crate) const KEY_VALUES: KeyPositions = KeyPositions::new(1, -1, 2);
pub(crate) const KEYS_BEFORE_LAST: KeyPositions = KeyPositions::new(1, -2, 1);

/// Keys whose positions depend on other arguments (Redis's `movablekeys`). They follow the keys of [`KeyPositions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MovableKeys {
    /// The argument at this position is the number of keys that follow it.
    Counted(usize),
    /// The argument at this position is the number of key-value pairs that follow it.
    CountedPairs(usize),
    /// The first half of the arguments after STREAMS, which is at this position or later.
    Streams(usize),
    /// The argument after the last STORE or STOREDIST among the options, which begin at this position.
    GeoStore(usize),
    /// The argument after SORT's last STORE option.
    Sort,
}

impl MovableKeys {
    /// The distance between the keys.
    pub(crate) fn step(self) -> usize {
        1 + usize::from(matches!(self, Self::CountedPairs(_)))
    }

    /// Returns the index range of the keys in `arguments`, which excludes the command name, or `None` if they are
    /// malformed.
    fn find(self, arguments: &[Bytes]) -> Option<Range<usize>> {
        let after = |(at, _)| at + 1..at + 2;
        let keys = match self {
            Self::Counted(position) | Self::CountedPairs(position) => {
                let count = parse_integer(arguments.get(position - 1)?)?;
                let len = self.step().checked_mul(count.try_into().ok()?)?;
                position..position.checked_add(len)?
            }
            Self::Streams(_) => {
                let (at, _) = options(arguments, 0).find(|(_, arg)| is_keyword(arg, "streams"))?;
                at + 1..at + 1 + (arguments.len() - at - 1) / 2
            }
            Self::GeoStore(position) => options(arguments, position - 1)
                .filter(|(_, name)| is_keyword(name, "store") || is_keyword(name, "storedist"))
                .last()
                .map(after)?,
            Self::Sort => options(arguments, 1)
                .filter(|(_, name)| is_keyword(name, "store"))
                .last()
                .map(after)?,
        };
        (keys.end <= arguments.len()).then_some(keys)
    }
}

/// Iterates over the options from index `next`, with their indexes. Skips free-text values, which may look like options.
fn options(arguments: &[Bytes], mut next: usize) -> impl Iterator<Item = (usize, &Bytes)> {
    const VALUE_COUNTS: [(&str, usize); 5] = [
        ("by", 1),
        ("get", 1),
        ("group", 2),
        ("store", 1),
        ("storedist", 1),
    ];
    std::iter::from_fn(move || {
        let (at, arg) = (next, arguments.get(next)?);
        let option = VALUE_COUNTS.iter().find(|(name, _)| is_keyword(arg, name));
        next += 1 + option.map_or(0, |(_, values)| *values);
        Some((at, arg))
    })
}

impl Spec {
    /// Returns the positions of all keys in `args`, which starts with the command name.
    pub fn key_positions(&self, args: &[Bytes]) -> impl Iterator<Item = usize> + use<> {
        let fixed = if self.names_shard_channels() {
            NO_KEY
        } else {
            self.keys
        };
        let movable = self.movable_keys(args.get(1..).unwrap_or_default());
        fixed.positions(args.len()).chain(movable.map(|at| at + 1))
    }

    /// Returns the indexes of the movable keys in `arguments`, which excludes the command name.
    #[inline]
    pub(crate) fn movable_keys(&self, arguments: &[Bytes]) -> StepBy<Range<usize>> {
        self.movable
            .and_then(|movable| movable.find(arguments))
            .unwrap_or_default()
            .step_by(self.movable.map_or(1, MovableKeys::step))
    }

    /// Returns the first `BY` or `GET` option of SORT that derives keys from a pattern. `arguments` excludes the command
    /// name.
    pub fn pattern_option(&self, arguments: &[Bytes]) -> Option<&'static str> {
        if self.movable != Some(MovableKeys::Sort) {
            return None;
        }
        let is_pattern = |value: &Bytes| value.contains(&b'*');
        options(arguments, 1)
            .filter(|(at, _)| arguments.get(at + 1).is_some_and(is_pattern))
            .find_map(|(_, arg)| ["BY", "GET"].into_iter().find(|name| is_keyword(arg, name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::metadata::spec::ROW;
    use crate::command::testing::split_args;

    #[test]
    fn fixed_key_positions_follow_first_last_and_step() {
        let positions = |keys: KeyPositions, argc| keys.positions(argc).collect::<Vec<_>>();
        assert_eq!(positions(NO_KEY, 3), Vec::<usize>::new());
        assert_eq!(positions(ONE_KEY, 3), [1]);
        assert_eq!(positions(ALL_KEYS, 4), [1, 2, 3]);
        assert_eq!(positions(KEY_VALUES, 5), [1, 3]);
        assert_eq!(positions(ONE_KEY, 1), Vec::<usize>::new());
    }

    #[test]
    fn movable_keys_are_found_and_values_are_not_taken_for_options() {
        use MovableKeys::{Counted, CountedPairs, GeoStore, Sort, Streams};
        let xreadgroup = "XREADGROUP NOACK GROUP g streams STREAMS a >";
        let georadius = "GEORADIUS k 0 0 1 m STORE a STOREDIST b";
        for (keys, movable, line, expected) in [
            (NO_KEY, Counted(1), "LMPOP 2 a b LEFT", &[2, 3][..]),
            (NO_KEY, Counted(1), "LMPOP 9 a LEFT", &[]),
            (NO_KEY, Counted(1), "LMPOP -1 a LEFT", &[]),
            (NO_KEY, CountedPairs(1), "MSETEX 2 a 1 b 2 NX", &[2, 4]),
            (NO_KEY, CountedPairs(1), "MSETEX 2 a 1 b", &[]),
            (ONE_KEY, Counted(2), "ZUNIONSTORE to 1 a", &[1, 3]),
            (NO_KEY, Streams(1), "XREAD STREAMS streams b 0 0", &[2, 3]),
            (NO_KEY, Streams(4), xreadgroup, &[6]),
            (ONE_KEY, GeoStore(5), "GEORADIUSBYMEMBER k store 1 m", &[1]),
            (ONE_KEY, GeoStore(6), georadius, &[1, 9]),
            (ONE_KEY, Sort, "SORT store BY store ALPHA", &[1]),
            (ONE_KEY, Sort, "SORT k STORE store ALPHA", &[1, 3]),
            (ONE_KEY, Sort, "SORT k STORE", &[1]),
        ] {
            let spec = Spec {
                keys,
                movable: Some(movable),
                ..ROW
            };
            let found: Vec<_> = spec.key_positions(&split_args(line)).collect();
            assert_eq!(found, expected, "{line}");
        }
    }
}
