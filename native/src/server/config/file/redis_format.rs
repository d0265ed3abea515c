//! The `redis.conf` format: each line has a name followed by arguments, with Redis's quoting rules.

use std::ops::Range;

use super::ParseError;
use super::text::line_of;

/// A line of a `redis.conf` that is neither blank nor a comment.
#[derive(Debug, PartialEq, Eq)]
pub struct Directive {
    /// In lower case.
    pub name: String,
    pub args: Vec<String>,
    pub line: usize,
    /// The byte range of the arguments in the text.
    pub span: Range<usize>,
}

/// Whether `text` is in `redis.conf` format rather than TOML: its first setting has no `=`.
pub fn is_redis_conf(text: &str) -> bool {
    let mut lines = text.lines().map(str::trim_start);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    first.is_some_and(|line| {
        let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let rest = line.trim_start_matches(is_name_char);
        rest.len() < line.len()
            && rest.starts_with([' ', '\t'])
            && !rest.trim_start().starts_with('=')
    })
}

/// Returns the directives in file order.
pub fn parse(text: &str) -> Result<Vec<Directive>, ParseError> {
    let mut directives = Vec::new();
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        let start = at;
        at += line.len();
        if line.trim_start().starts_with('#') {
            continue;
        }
        let line_number = line_of(text, start);
        let mut tokens = tokenise(line).map_err(|message| ParseError::new(line_number, message))?;
        // Accept trailing comments, although Redis does not. In a `user` line, `#` starts a password digest instead.
        let first = tokens.first();
        let is_user = first.is_some_and(|(name, _)| name.eq_ignore_ascii_case("user"));
        let mut extra_args = tokens.iter().skip(2);
        let comment = extra_args.position(|(_, span)| line[span.start..].starts_with('#'));
        if let (Some(end), false) = (comment, is_user) {
            tokens.truncate(2 + end);
        }
        let Some(((name, name_span), rest)) = tokens.split_first() else {
            continue;
        };
        let from = rest.first().map_or(name_span.end, |(_, span)| span.start);
        let to = rest.last().map_or(name_span.end, |(_, span)| span.end);
        directives.push(Directive {
            name: name.to_ascii_lowercase(),
            args: rest.iter().map(|(token, _)| token.clone()).collect(),
            line: line_number,
            span: start + from..start + to,
        });
    }
    Ok(directives)
}

/// Splits a line into tokens, each with its byte range.
fn tokenise(line: &str) -> Result<Vec<(String, Range<usize>)>, String> {
    let bytes = line.as_bytes();
    let mut tokens = Vec::new();
    let mut at = 0;
    loop {
        at = bytes.len() - bytes[at..].trim_ascii_start().len();
        let Some(&first) = bytes.get(at) else {
            return Ok(tokens);
        };
        let start = at;
        let token = match first {
            b'"' | b'\'' => parse_quoted(bytes, &mut at, first)?,
            _ => {
                let rest = bytes[at..].iter();
                at += rest.take_while(|byte| !byte.is_ascii_whitespace()).count();
                let token = &bytes[start..at];
                if token.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
                    return Err("unexpected quote in an unquoted value".to_owned());
                }
                token.to_vec()
            }
        };
        let token = String::from_utf8(token).map_err(|_| "value is not valid UTF-8".to_owned())?;
        if token.starts_with(['“', '”', '„', '‘', '’']) {
            return Err("typographic quotes are not allowed; use straight quotes (\")".to_owned());
        }
        tokens.push((token, start..at));
    }
}

/// Parses the quoted token that begins at `at`, and advances `at` past the closing quote.
fn parse_quoted(bytes: &[u8], at: &mut usize, quote: u8) -> Result<Vec<u8>, String> {
    let mut token = Vec::new();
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
                    _ => Ok(token),
                };
            }
            (b'\\', Some(&escaped)) if quote == b'"' => {
                *at += 1;
                let parse_hex = |digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
                let code = bytes.get(*at..*at + 2).and_then(parse_hex);
                token.push(match (escaped, code) {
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
                token.push(b'\'');
            }
            _ => token.push(byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_detected_from_the_first_setting() {
        for text in ["port 7000", "# port = 1\n\n  save \"\"\n", "PORT\t1\r\n"] {
            assert!(is_redis_conf(text), "{text:?}");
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
            assert!(!is_redis_conf(text), "{text:?}");
        }
    }

    #[test]
    fn arguments_are_split_as_in_redis() {
        for (line, expected) in [
            ("requirepass \"a b\\x21\\n\\\"\"", "a b!\n\""),
            ("requirepass 'it\\'s \\x21'", "it's \\x21"),
            ("requirepass #1", "#1"),
            ("SAVE 900 1 # often\r\n", "900|1"),
            ("user a on #12", "a|on|#12"),
            ("save \"\"", ""),
            ("save", ""),
        ] {
            let text = format!("# why\n{line}");
            let found = parse(&text).unwrap();
            assert_eq!(found.len(), 1, "{line}");
            assert_eq!(found[0].line, 2);
            assert_eq!(found[0].args.join("|"), expected);
        }
        let text = "timeout  \"5\"  # why\n";
        assert_eq!(&text[parse(text).unwrap()[0].span.clone()], "\"5\"");
    }

    #[test]
    fn unbalanced_quotes_are_rejected_with_their_line_number() {
        for line in [
            "requirepass \"a",
            "requirepass 'a",
            "requirepass \"a\"b",
            "requirepass “a”",
            "requirepass a\"b",
            "requirepass it's",
            "requirepass \"\\",
        ] {
            let error = parse(&format!("port 1\n{line}\n")).unwrap_err();
            assert_eq!(error.line, 2, "{line}");
        }
    }
}
