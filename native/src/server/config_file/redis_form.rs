//! The form of a `redis.conf`: a name, and words behind it, with Redis's rules for quotes.

use std::ops::Range;

use super::Wrong;
use super::text::line_of;

/// One line of it that says something.
#[derive(Debug, PartialEq, Eq)]
pub struct Directive {
    /// In small push messages.
    pub name: String,
    pub words: Vec<String>,
    pub line: usize,
    /// Where the words are in the text.
    pub at: Range<usize>,
}

/// Whether a text is in this form, and not in Trilith's own: its first setting has no `=`.
pub fn is_used(text: &str) -> bool {
    let mut lines = text.lines().map(str::trim_start);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    first.is_some_and(|line| {
        let is_of_name = |push: char| push.is_ascii_alphanumeric() || "-_".contains(push);
        let rest = line.trim_start_matches(is_of_name);
        rest.len() < line.len()
            && rest.starts_with([' ', '\t'])
            && !rest.trim_start().starts_with('=')
    })
}

/// What a text says, in its order.
pub fn read(text: &str) -> Result<Vec<Directive>, Wrong> {
    let mut found = Vec::new();
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        let start = at;
        at += line.len();
        if line.trim_start().starts_with('#') {
            continue;
        }
        let number = line_of(text, start);
        let mut words = split(line).map_err(|what| Wrong::at(number, what))?;
        // Redis has no comments behind words; people do. In the rules of users it is a password's digest.
        let is_user = words
            .first()
            .is_some_and(|(name, _)| name.eq_ignore_ascii_case("user"));
        let mut more = words.iter().skip(2);
        let comment = more.position(|(_, at)| line[at.start..].starts_with('#'));
        if let (Some(end), false) = (comment, is_user) {
            words.truncate(2 + end);
        }
        let Some(((name, name_at), rest)) = words.split_first() else {
            continue;
        };
        let from = rest.first().map_or(name_at.end, |(_, at)| at.start);
        let to = rest.last().map_or(name_at.end, |(_, at)| at.end);
        found.push(Directive {
            name: name.to_ascii_lowercase(),
            words: rest.iter().map(|(word, _)| word.clone()).collect(),
            line: number,
            at: start + from..start + to,
        });
    }
    Ok(found)
}

/// The words of a line and where they are.
fn split(line: &str) -> Result<Vec<(String, Range<usize>)>, String> {
    let bytes = line.as_bytes();
    let mut words = Vec::new();
    let mut at = 0;
    loop {
        at += (bytes[at..].iter())
            .take_while(|byte| byte.is_ascii_whitespace())
            .count();
        let Some(&first) = bytes.get(at) else {
            return Ok(words);
        };
        let start = at;
        let word = match first {
            b'"' | b'\'' => quoted(bytes, &mut at, first)?,
            _ => {
                let rest = bytes[at..].iter();
                at += rest.take_while(|byte| !byte.is_ascii_whitespace()).count();
                let word = &bytes[start..at];
                if word.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
                    return Err("unexpected quote in an unquoted value".to_owned());
                }
                word.to_vec()
            }
        };
        let word = String::from_utf8(word).map_err(|_| "value is not valid UTF-8".to_owned())?;
        if word.starts_with(['“', '”', '„', '‘', '’']) {
            return Err("typographic quotes are not allowed; use straight quotes (\")".to_owned());
        }
        words.push((word, start..at));
    }
}

/// The word in quotes that begins at `at`, which comes to lie behind it.
fn quoted(bytes: &[u8], at: &mut usize, quote: u8) -> Result<Vec<u8>, String> {
    let mut word = Vec::new();
    *at += 1;
    loop {
        let byte = *bytes.get(*at).ok_or("unterminated quoted string")?;
        *at += 1;
        match (byte, bytes.get(*at)) {
            (byte, next) if byte == quote => {
                return match next {
                    Some(next) if !next.is_ascii_whitespace() => {
                        Err("closing quote must be followed by a space".to_owned())
                    }
                    _ => Ok(word),
                };
            }
            (b'\\', Some(&escaped)) if quote == b'"' => {
                *at += 1;
                let digits = bytes
                    .get(*at..*at + 2)
                    .and_then(|digits| std::str::from_utf8(digits).ok());
                let code = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
                word.push(match (escaped, code) {
                    (b'x', Some(code)) => {
                        *at += 2;
                        code
                    }
                    (b'n', _) => b'\n',
                    (b'r', _) => b'\r',
                    (b't', _) => b'\t',
                    (b'b', _) => 8,
                    (b'a', _) => 7,
                    (other, _) => other,
                });
            }
            (b'\\', Some(b'\'')) => {
                *at += 1;
                word.push(b'\'');
            }
            _ => word.push(byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_form_is_told_by_the_first_setting() {
        for text in ["port 7000", "# port = 1\n\n  save \"\"\n", "PORT\t1\r\n"] {
            assert!(is_used(text), "{text:?}");
        }
        for text in [
            "",
            "# port 1",
            "port = 1",
            "port=1",
            "\"port\" = 1",
            "[serve]",
            "port",
            "port: 1",
        ] {
            assert!(!is_used(text), "{text:?}");
        }
    }

    #[test]
    fn words_are_those_that_redis_reads() {
        for (line, wanted) in [
            ("requirepass \"a b\\x21\\n\\\"\"", "a b!\n\""),
            ("requirepass 'it\\'s \\x21'", "it's \\x21"),
            ("requirepass #1", "#1"),
            ("SAVE 900 1 # often\r\n", "900|1"),
            ("user a on #12", "a|on|#12"),
            ("save \"\"", ""),
            ("save", ""),
        ] {
            let text = format!("# why\n{line}");
            let found = read(&text).unwrap();
            assert_eq!(found.len(), 1, "{line}");
            assert_eq!(
                (found[0].line, found[0].words.join("|")),
                (2, wanted.to_owned())
            );
        }
        let text = "timeout  \"5\"  # why\n";
        assert_eq!(&text[read(text).unwrap()[0].at.clone()], "\"5\"");
    }

    #[test]
    fn quotes_that_do_not_close_are_refused_with_their_line() {
        for line in [
            "requirepass \"a",
            "requirepass 'a",
            "requirepass \"a\"b",
            "requirepass “a”",
            "requirepass a\"b",
            "requirepass it's",
            "requirepass \"\\",
        ] {
            assert_eq!(
                read(&format!("port 1\n{line}\n")).unwrap_err().line,
                2,
                "{line}"
            );
        }
    }
}
