//! Annotations: lines with information about the commands around them.

use super::number;

/// The meaning of an annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    /// `#TS:`: what follows was applied in this second of Unix time, or later.
    Timestamp(u64),
    /// `#AT:` or `#ATALL:`: see [`Positions`](super::Positions).
    Positions,
    /// `#GAP:`: the commands that follow are incomplete, as they lack a change in this second.
    Gap(u64),
    /// An annotation that other programs may understand.
    Other,
    /// One of ours or of Redis's that is malformed.
    Damaged,
}

impl Line {
    /// The meaning of `line`, which begins with `#` and comes without its end.
    pub fn of(line: &[u8]) -> Self {
        let number = |digits: &[u8], kind: fn(u64) -> Self| {
            number::parse(digits).map_or(Self::Damaged, kind)
        };
        if let Some(digits) = line.strip_prefix(b"#TS:") {
            return number(digits, Self::Timestamp);
        }
        if let Some(digits) = line.strip_prefix(b"#GAP:") {
            return number(digits, Self::Gap);
        }
        if line.starts_with(b"#AT:") || line.starts_with(b"#ATALL:") {
            return Self::Positions;
        }
        Self::Other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_known_by_what_they_begin_with() {
        for (text, line) in [
            ("#TS:1700000000", Line::Timestamp(1_700_000_000)),
            ("#TS:", Line::Damaged),
            ("#TS:1700000000 ", Line::Damaged),
            ("#TS:-1", Line::Damaged),
            ("#GAP:7", Line::Gap(7)),
            ("#GAP:x", Line::Damaged),
            ("#AT:1=2", Line::Positions),
            ("#ATALL:0;", Line::Positions),
            ("#", Line::Other),
            ("# Written by hand.", Line::Other),
        ] {
            assert_eq!(Line::of(text.as_bytes()), line, "{text}");
        }
    }
}
