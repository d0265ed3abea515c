//! Glob patterns as in KEYS and SCAN: `*`, `?`, `[a-z]`, `[^a]`, and `\` to escape a special character.
//!
//! The same strings match as in Redis, even for malformed patterns, but the time is bounded by the product of the two
//! lengths: matching backtracks only to the last star.

/// Whether the whole of `text` matches `pattern`.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut p, mut t) = (0, 0);
    // The backtrack point: the pattern position after the last star, and the text position last tried for it.
    let mut backtrack: Option<(usize, usize)> = None;
    loop {
        if pattern.get(p) == Some(&b'*') {
            p += 1;
            if p == pattern.len() {
                return true;
            }
            backtrack = Some((p, t));
            continue;
        }
        let Some(&byte) = text.get(t) else {
            return p == pattern.len();
        };
        if let Some(len) = matches_one(&pattern[p..], byte) {
            p += len;
            t += 1;
        } else if let Some((star_p, star_t)) = backtrack {
            p = star_p;
            t = star_t + 1;
            backtrack = Some((p, t));
        } else {
            return false;
        }
    }
}

/// The length of the pattern's first element, if it matches `byte`.
fn matches_one(pattern: &[u8], byte: u8) -> Option<usize> {
    match pattern {
        [] => None,
        [b'?', ..] => Some(1),
        [b'[', class @ ..] => {
            let (found, len) = matches_class(class, byte);
            found.then_some(1 + len)
        }
        [b'\\', literal, ..] => (*literal == byte).then_some(2),
        [literal, ..] => (*literal == byte).then_some(1),
    }
}

/// Returns whether `byte` is in the character class, and the class's length. An unclosed class ends with the pattern.
fn matches_class(class: &[u8], byte: u8) -> (bool, usize) {
    let negated = class.first() == Some(&b'^');
    let mut at = usize::from(negated);
    let mut found = false;
    loop {
        match class.get(at..).unwrap_or_default() {
            [] => break,
            [b'\\', literal, ..] => {
                found |= *literal == byte;
                at += 2;
            }
            [b']', ..] => {
                at += 1;
                break;
            }
            [a, b'-', b, ..] => {
                found |= (*a.min(b)..=*a.max(b)).contains(&byte);
                at += 3;
            }
            [literal, ..] => {
                found |= *literal == byte;
                at += 1;
            }
        }
    }
    (found != negated, at)
}

/// Returns the literal prefix of every match, so that an ordered scan can skip all other keys.
pub fn literal_prefix(pattern: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::new();
    let mut rest = pattern;
    loop {
        rest = match rest {
            [] | [b'*' | b'?' | b'[', ..] => return prefix,
            [b'\\', literal, rest @ ..] | [literal, rest @ ..] => {
                prefix.push(*literal);
                rest
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(pattern: &str, matching: &[&str], others: &[&str]) {
        for text in matching {
            assert!(matches(pattern.as_bytes(), text.as_bytes()), "{text:?}");
        }
        for text in others {
            assert!(!matches(pattern.as_bytes(), text.as_bytes()), "{text:?}");
        }
    }

    #[test]
    fn a_star_matches_any_sequence() {
        check("*", &["", "a", "abc"], &[]);
        check("a*c", &["ac", "abc", "abcabc"], &["abcd", "bac"]);
        check("**a**b", &["ab", "xaxb"], &["ba"]);
        check(
            "user:*:name",
            &["user:1:name", "user::name"],
            &["user:name"],
        );
    }

    #[test]
    fn a_question_mark_matches_one_byte() {
        check("h?llo", &["hello"], &["hllo", "heello"]);
        check("?*", &["a"], &[""]);
    }

    #[test]
    fn classes_support_ranges_negations_and_escapes() {
        check("h[ae]llo", &["hello", "hallo"], &["hillo"]);
        check("h[^e]llo", &["hallo"], &["hello"]);
        check("[a-c]", &["a", "c"], &["d", "-"]);
        check("[c-a]", &["b"], &["d"]);
        check("[\\]]", &["]"], &["\\"]);
        check("[a\\-z]", &["-"], &["b"]);
        check("[]", &[], &["a", ""]);
        check("[^]", &["a"], &[""]);
    }

    #[test]
    fn a_class_that_is_not_closed_ends_with_the_pattern() {
        check("[ab", &["a", "b"], &["c", "ab"]);
        check("[a-", &["a", "-"], &["b"]);
        check("[", &[], &["a", "["]);
    }

    #[test]
    fn an_escaped_character_matches_literally() {
        check("a\\*b", &["a*b"], &["axb"]);
        check("\\", &["\\"], &[""]);
        check("", &[""], &["a"]);
    }

    #[test]
    fn many_stars_take_no_exponential_time() {
        let pattern = "a*".repeat(200) + "b";
        let text = "a".repeat(20_000);
        assert!(!matches(pattern.as_bytes(), text.as_bytes()));
    }

    #[test]
    fn the_literal_prefix_ends_at_the_first_wildcard() {
        assert_eq!(literal_prefix(b"user:*"), b"user:");
        assert_eq!(literal_prefix(b"a\\*b?"), b"a*b");
        assert_eq!(literal_prefix(b"[a]b"), b"");
        assert_eq!(literal_prefix(b"abc"), b"abc");
        assert_eq!(literal_prefix(b"a\\"), b"a\\");
    }
}
