//! The event classes of `notify-keyspace-events`, in Redis's letter notation.

use std::fmt;
use std::str::FromStr;

/// The bit and letter of each class, in Redis's display order. `A` stands for all classes before `K`.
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
pub struct EventClasses(u16);

impl EventClasses {
    /// No events.
    pub const NONE: Self = Self(0);

    /// The classes as a bit mask.
    pub fn bits(self) -> i64 {
        self.0.into()
    }

    /// The inverse of [`bits`](Self::bits).
    pub fn from_bits(bits: i64) -> Self {
        Self(u16::try_from(bits).unwrap_or(0))
    }

    /// Whether the class with this letter is enabled.
    pub fn has(self, letter: char) -> bool {
        bit_of(letter).is_some_and(|bit| self.0 & bit != 0)
    }

    /// Whether any event is published on any channel.
    pub fn publishes_any(self) -> bool {
        (self.has('K') || self.has('E')) && self.0 & ALL != 0
    }
}

fn bit_of(letter: char) -> Option<u16> {
    let (bit, _) = LETTERS.iter().find(|(_, known)| *known == letter)?;
    Some(1 << bit)
}

impl FromStr for EventClasses {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bits_of = |letter| match letter {
            'A' => Ok(ALL),
            'm' | 'n' => Err("key-miss and new-key events are not supported; remove 'm' and 'n'"),
            'o' | 'c' => {
                Err("overwritten and type-changed events are not supported; remove 'o' and 'c'")
            }
            _ => bit_of(letter).ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."),
        };
        let mut bits = 0;
        for letter in text.chars() {
            bits |= bits_of(letter)?;
        }
        Ok(Self(bits))
    }
}

impl fmt::Display for EventClasses {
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
    fn classes_are_formatted_as_in_redis() {
        for (text, expected) in [("KEA", "AKE"), ("g$xK", "g$xK"), ("xKg$", "g$xK"), ("", "")] {
            let classes: EventClasses = text.parse().unwrap();
            assert_eq!(classes.to_string(), expected, "{text}");
        }
        for text in ["q", "KEm", "n", "KEo", "c"] {
            assert!(text.parse::<EventClasses>().is_err(), "{text}");
        }
    }

    #[test]
    fn nothing_is_published_without_a_channel_or_a_class() {
        let publishes_any = |text: &str| text.parse::<EventClasses>().unwrap().publishes_any();
        assert!(publishes_any("Kg") && publishes_any("E$"));
        assert!(!publishes_any("K") && !publishes_any("A") && !publishes_any(""));
    }
}
