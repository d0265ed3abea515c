//! Which keyspace events are told: `notify-keyspace-events`, in Redis's letters.

use std::fmt;
use std::str::FromStr;

/// The letters, in the order in which Redis shows them. `A` stands for those before `K`.
const LETTERS: [(u8, char); 12] = [
    (0, 'g'),
    (1, '$'),
    (2, 'l'),
    (3, 's'),
    (4, 'h'),
    (5, 'z'),
    (6, 'x'),
    (7, 'e'),
    (8, 't'),
    (9, 'd'),
    (10, 'K'),
    (11, 'E'),
];

/// Everything but `K` and `E`.
const ALL: u16 = (1 << 10) - 1;

/// A value of `notify-keyspace-events`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Events(u16);

impl Events {
    /// No events.
    pub const NONE: Self = Self(0);

    /// As a number.
    pub fn bits(self) -> i64 {
        self.0.into()
    }

    /// What [`bits`](Self::bits) has made.
    pub fn of_bits(bits: i64) -> Self {
        Self(u16::try_from(bits).unwrap_or(0))
    }

    /// Whether the events of a letter are told.
    pub fn has(self, letter: char) -> bool {
        let bit = LETTERS.iter().find(|(_, known)| *known == letter);
        bit.is_some_and(|(bit, _)| self.0 & 1 << bit != 0)
    }

    /// Whether any event is told on any channel.
    pub fn are_told(self) -> bool {
        (self.has('K') || self.has('E')) && self.0 & ALL != 0
    }
}

impl FromStr for Events {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut bits = 0;
        for letter in text.chars() {
            bits |= match (letter, LETTERS.iter().find(|(_, known)| *known == letter)) {
                ('A', _) => ALL,
                ('m' | 'n', _) => {
                    return Err(
                        "key-miss and new-key events are not supported; remove 'm' and 'n'"
                            .to_owned(),
                    );
                }
                ('o' | 'c', _) => {
                    return Err(
                        "overwritten and type-changed events are not supported; remove 'o' and 'c'"
                            .to_owned(),
                    );
                }
                (_, Some((bit, _))) => 1 << bit,
                (_, None) => {
                    return Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.".to_owned());
                }
            };
        }
        Ok(Self(bits))
    }
}

impl fmt::Display for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        if rest & ALL == ALL {
            f.write_str("A")?;
            rest &= !ALL;
        }
        let mut letters = LETTERS.iter().filter(|(bit, _)| rest & 1 << bit != 0);
        letters.try_for_each(|(_, letter)| write!(f, "{letter}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_shown_as_redis_does() {
        for (text, shown) in [("KEA", "AKE"), ("g$xK", "g$xK"), ("xKg$", "g$xK"), ("", "")] {
            assert_eq!(text.parse::<Events>().unwrap().to_string(), shown, "{text}");
        }
        for text in ["q", "KEm", "n", "KEo", "c"] {
            assert!(text.parse::<Events>().is_err(), "{text}");
        }
    }

    #[test]
    fn nothing_is_told_without_a_channel_or_a_class() {
        let are_told = |text: &str| text.parse::<Events>().unwrap().are_told();
        assert!(are_told("Kg") && are_told("E$"));
        assert!(!are_told("K") && !are_told("A") && !are_told(""));
    }
}
