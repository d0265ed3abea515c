//! Classifies annotations: the `#` lines that carry metadata about the surrounding commands.

use super::number;

/// The type of an annotation, with its timestamp if it has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnnotationKind {
    /// `#TS:`: the following commands were applied in this Unix second or later.
    Timestamp(u64),
    /// `#AT:` or `#ATALL:`: see [`Positions`](super::Positions).
    Positions,
    /// `#GAP:`: a change made in this second is missing, so the following commands are incomplete.
    Gap(u64),
    /// Any other annotation, such as a checksum or a comment from another program.
    Other,
    /// A `#TS:` or `#GAP:` annotation with an invalid timestamp.
    Corrupt,
}

impl AnnotationKind {
    /// Classifies `line`, which starts with `#` and excludes the line ending.
    pub fn parse(line: &[u8]) -> Self {
        let number = |digits: &[u8], kind: fn(u64) -> Self| {
            number::parse(digits).map_or(Self::Corrupt, kind)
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
    fn annotations_are_classified_by_prefix() {
        for (text, expected) in [
            ("#TS:1700000000", AnnotationKind::Timestamp(1_700_000_000)),
            ("#TS:", AnnotationKind::Corrupt),
            ("#TS:1700000000 ", AnnotationKind::Corrupt),
            ("#TS:-1", AnnotationKind::Corrupt),
            ("#GAP:7", AnnotationKind::Gap(7)),
            ("#GAP:x", AnnotationKind::Corrupt),
            ("#AT:1=2", AnnotationKind::Positions),
            ("#ATALL:0;", AnnotationKind::Positions),
            ("#", AnnotationKind::Other),
            ("# Written by hand.", AnnotationKind::Other),
        ] {
            assert_eq!(AnnotationKind::parse(text.as_bytes()), expected, "{text}");
        }
    }
}
