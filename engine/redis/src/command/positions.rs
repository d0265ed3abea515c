//! Where the keys are among a command's words. Routing and access control rely on it, so a command must touch no other
//! key than those found here; the exception is [`Call::reads_unnamed_keys`](super::Call::reads_unnamed_keys).

use std::iter::StepBy;
use std::ops::Range;

use bytes::Bytes;

use super::args::is;
use super::number::parse_integer;
use super::spec::Spec;

/// The positions of keys among the words; the command's name is word 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyWords {
    /// The first; 0 if there is none.
    pub first: usize,
    /// The last; negative counts from the end.
    pub last: isize,
    /// The distance between them.
    pub step: usize,
}

impl KeyWords {
    /// The positions of the keys among `words` words.
    pub fn positions(self, words: usize) -> impl Iterator<Item = usize> {
        self.range(words).step_by(self.step.max(1))
    }

    /// The words from the first key to the last.
    pub(super) fn range(self, words: usize) -> Range<usize> {
        let last = if self.last < 0 {
            words.saturating_sub(self.last.unsigned_abs())
        } else {
            self.last.unsigned_abs().min(words.saturating_sub(1))
        };
        let end = if self.first == 0 { 0 } else { last + 1 };
        self.first..end
    }
}

pub(super) const NO_KEY: KeyWords = KeyWords {
    first: 0,
    last: 0,
    step: 0,
};
pub(super) const ONE_KEY: KeyWords = KeyWords {
    first: 1,
    last: 1,
    step: 1,
};
pub(super) const TWO_KEYS: KeyWords = KeyWords {
    first: 1,
    last: 2,
    step: 1,
};
pub(super) const SECOND_IS_KEY: KeyWords = KeyWords {
    first: 2,
    last: 2,
    step: 1,
};
pub(super) const KEYS_FROM_SECOND: KeyWords = KeyWords {
    first: 2,
    last: -1,
    step: 1,
};
pub(super) const ALL_KEYS: KeyWords = KeyWords {
    first: 1,
    last: -1,
    step: 1,
};
pub(super) const KEY_VALUES: KeyWords = KeyWords {
    first: 1,
    last: -1,
    step: 2,
};
pub(super) const KEYS_BEFORE_LAST: KeyWords = KeyWords {
    first: 1,
    last: -2,
    step: 1,
};

/// Keys whose positions depend on other words. They come after those of [`KeyWords`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Movable {
    /// The word at this position says how many keys follow it.
    Counted(usize),
    /// The word at this position says how many pairs of a key and a value follow it.
    CountedPairs(usize),
    /// The first half of the words after STREAMS, which is at this position or later.
    Streams(usize),
    /// The word after the last STORE or STOREDIST among the options, which begin at this position.
    GeoStore(usize),
    /// The word after the last STORE among the options of SORT.
    Sort,
}

impl Movable {
    /// The distance between the keys.
    pub(super) fn step(self) -> usize {
        1 + usize::from(matches!(self, Self::CountedPairs(_)))
    }

    /// The indexes of the keys among the words after the name; none if the words are malformed.
    fn find(self, arguments: &[Bytes]) -> Option<Range<usize>> {
        let after = |(at, _)| at + 1..at + 2;
        let keys = match self {
            Self::Counted(position) | Self::CountedPairs(position) => {
                let count = parse_integer(arguments.get(position - 1)?)?;
                let words = self.step().checked_mul(count.try_into().ok()?)?;
                position..position.checked_add(words)?
            }
            Self::Streams(_) => {
                let (at, _) = options(arguments, 0).find(|(_, name)| is(name, "streams"))?;
                at + 1..at + 1 + (arguments.len() - at - 1) / 2
            }
            Self::GeoStore(position) => options(arguments, position - 1)
                .filter(|(_, name)| is(name, "store") || is(name, "storedist"))
                .last()
                .map(after)?,
            Self::Sort => options(arguments, 1)
                .filter(|(_, name)| is(name, "store"))
                .last()
                .map(after)?,
        };
        (keys.end <= arguments.len()).then_some(keys)
    }
}

/// The options from an index on, with their indexes. Values that are free text are skipped, as they may look like
/// options.
fn options(arguments: &[Bytes], mut next: usize) -> impl Iterator<Item = (usize, &Bytes)> {
    const VALUES: [(&str, usize); 5] = [
        ("by", 1),
        ("get", 1),
        ("group", 2),
        ("store", 1),
        ("storedist", 1),
    ];
    std::iter::from_fn(move || {
        let (at, word) = (next, arguments.get(next)?);
        let option = VALUES.iter().find(|(name, _)| is(word, name));
        next += 1 + option.map_or(0, |(_, values)| *values);
        Some((at, word))
    })
}

impl Spec {
    /// The positions of all keys among a command's words, of which the first is its name.
    pub fn key_positions(&self, words: &[Bytes]) -> impl Iterator<Item = usize> + use<> {
        let fixed = if self.names_shard_channels() {
            NO_KEY
        } else {
            self.keys
        };
        let movable = self.movable_keys(words.get(1..).unwrap_or_default());
        fixed.positions(words.len()).chain(movable.map(|at| at + 1))
    }

    /// The indexes of its movable keys among the words after the name.
    #[inline]
    pub(super) fn movable_keys(&self, arguments: &[Bytes]) -> StepBy<Range<usize>> {
        self.movable
            .and_then(|movable| movable.find(arguments))
            .unwrap_or_default()
            .step_by(self.movable.map_or(1, Movable::step))
    }

    /// The first option among the words after the name that makes keys from a pattern: `BY` or `GET` of SORT.
    pub fn pattern_option(&self, arguments: &[Bytes]) -> Option<&'static str> {
        if self.movable != Some(Movable::Sort) {
            return None;
        }
        options(arguments, 1)
            .filter(|(at, _)| {
                arguments
                    .get(at + 1)
                    .is_some_and(|value| value.contains(&b'*'))
            })
            .find_map(|(_, word)| ["BY", "GET"].into_iter().find(|name| is(word, name)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::spec::ROW;
    use super::super::testing::words;
    use super::*;

    #[test]
    fn keys_are_where_the_row_says() {
        let at = |keys: KeyWords, words| keys.positions(words).collect::<Vec<_>>();
        assert_eq!(at(NO_KEY, 3), Vec::<usize>::new());
        assert_eq!(at(ONE_KEY, 3), [1]);
        assert_eq!(at(ALL_KEYS, 4), [1, 2, 3]);
        assert_eq!(at(KEY_VALUES, 5), [1, 3]);
        assert_eq!(at(ONE_KEY, 1), Vec::<usize>::new());
    }

    #[test]
    fn movable_keys_are_found_and_values_are_not_taken_for_options() {
        for (keys, movable, line, expected) in [
            (NO_KEY, Movable::Counted(1), "LMPOP 2 a b LEFT", &[2, 3][..]),
            (NO_KEY, Movable::Counted(1), "LMPOP 9 a LEFT", &[]),
            (NO_KEY, Movable::Counted(1), "LMPOP -1 a LEFT", &[]),
            (
                NO_KEY,
                Movable::CountedPairs(1),
                "MSETEX 2 a 1 b 2 NX",
                &[2, 4],
            ),
            (NO_KEY, Movable::CountedPairs(1), "MSETEX 2 a 1 b", &[]),
            (ONE_KEY, Movable::Counted(2), "ZUNIONSTORE to 1 a", &[1, 3]),
            (
                NO_KEY,
                Movable::Streams(1),
                "XREAD STREAMS streams b 0 0",
                &[2, 3],
            ),
            (
                NO_KEY,
                Movable::Streams(4),
                "XREADGROUP NOACK GROUP g streams STREAMS a >",
                &[6],
            ),
            (
                ONE_KEY,
                Movable::GeoStore(5),
                "GEORADIUSBYMEMBER k store 1 m",
                &[1],
            ),
            (
                ONE_KEY,
                Movable::GeoStore(6),
                "GEORADIUS k 0 0 1 m STORE a STOREDIST b",
                &[1, 9],
            ),
            (ONE_KEY, Movable::Sort, "SORT store BY store ALPHA", &[1]),
            (ONE_KEY, Movable::Sort, "SORT k STORE store ALPHA", &[1, 3]),
            (ONE_KEY, Movable::Sort, "SORT k STORE", &[1]),
        ] {
            let spec = Spec {
                keys,
                movable: Some(movable),
                ..ROW
            };
            let found: Vec<_> = spec.key_positions(&words(line)).collect();
            assert_eq!(found, expected, "{line}");
        }
    }
}
