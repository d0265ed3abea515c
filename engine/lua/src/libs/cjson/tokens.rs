//! JSON tokeniser. As in Redis, a NUL byte ends the input, and numbers follow the syntax of C's `strtod`.

use trilith_redis::double;

/// Escape sequences, as pairs of a byte and the character that follows the backslash.
pub const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (0x08, b'b'),
    (b'\t', b't'),
    (b'\n', b'n'),
    (0x0c, b'f'),
    (b'\r', b'r'),
];

pub enum Token<'a> {
    /// A bracket, a brace, a colon or a comma.
    Punctuation(u8),
    /// The content of a string without escapes.
    String(&'a [u8]),
    /// A valid string with escapes, including its quotes.
    Escaped(&'a [u8]),
    Number(f64),
    Boolean(bool),
    Null,
    End,
    Invalid(&'static str),
}

impl Token<'_> {
    /// The token's name in error messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Punctuation(b'{') => "T_OBJ_BEGIN",
            Self::Punctuation(b'}') => "T_OBJ_END",
            Self::Punctuation(b'[') => "T_ARR_BEGIN",
            Self::Punctuation(b']') => "T_ARR_END",
            Self::Punctuation(b':') => "T_COLON",
            Self::Punctuation(_) => "T_COMMA",
            Self::String(_) | Self::Escaped(_) => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Null => "T_NULL",
            Self::End => "T_END",
            Self::Invalid(reason) => reason,
        }
    }
}

pub struct Lexer<'a> {
    text: &'a [u8],
    /// Start offset of the last token, or the offset of the error if the token is invalid.
    start: usize,
    end: usize,
    /// Whether numbers may have a plus sign or leading zeros, or be hexadecimal, infinity or NaN.
    is_lenient: bool,
}

impl<'a> Lexer<'a> {
    pub fn new(text: &'a [u8], is_lenient: bool) -> Self {
        Self {
            text,
            start: 0,
            end: 0,
            is_lenient,
        }
    }

    /// The 1-based position of the last token.
    pub fn position(&self) -> usize {
        self.start + 1
    }

    pub fn read(&mut self) -> Token<'a> {
        let is_space = |byte: &u8| b" \t\n\r".contains(byte);
        self.start = self.end + count_leading(&self.text[self.end..], is_space);
        let rest = &self.text[self.start..];
        let (token, len) = match rest {
            [] | [0, ..] => (Token::End, 0),
            [b'{' | b'}' | b'[' | b']' | b':' | b',', ..] => (Token::Punctuation(rest[0]), 1),
            [b'"', ..] => parse_string(rest).unwrap_or_else(|(reason, at)| {
                self.start += at;
                (Token::Invalid(reason), 0)
            }),
            _ if rest.starts_with(b"true") => (Token::Boolean(true), 4),
            _ if rest.starts_with(b"false") => (Token::Boolean(false), 5),
            _ if rest.starts_with(b"null") => (Token::Null, 4),
            [first, ..]
                if matches!(first, b'-' | b'0'..=b'9')
                    || self.is_lenient && is_nonstandard_number(rest) =>
            {
                let is_allowed = self.is_lenient || !is_nonstandard_number(rest);
                match parse_number(rest).filter(|_| is_allowed) {
                    Some((number, len)) => (Token::Number(number), len),
                    None => (Token::Invalid("invalid number"), 0),
                }
            }
            _ => (Token::Invalid("invalid token"), 0),
        };
        self.end = self.start + len;
        token
    }
}

/// Counts the leading bytes that satisfy `predicate`.
fn count_leading(text: &[u8], predicate: impl Fn(&u8) -> bool) -> usize {
    text.iter().take_while(|byte| predicate(byte)).count()
}

fn starts_with_ignore_case(text: &[u8], prefix: &str) -> bool {
    text.get(..prefix.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
}

/// Whether `text` starts with a number in a form that standard JSON does not allow.
fn is_nonstandard_number(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    matches!(digits, [b'+', ..] | [b'0', b'x' | b'X' | b'0'..=b'9', ..])
        || starts_with_ignore_case(digits, "inf")
        || starts_with_ignore_case(digits, "nan")
}

/// Parses the longest number at the start of `text`. Returns its value and length.
fn parse_number(text: &[u8]) -> Option<(f64, usize)> {
    let sign = sign_len(text);
    let rest = &text[sign..];
    let len = match rest {
        _ if starts_with_ignore_case(rest, "nan") => {
            return Some((if text[0] == b'-' { -f64::NAN } else { f64::NAN }, sign + 3));
        }
        _ if starts_with_ignore_case(rest, "infinity") => 8,
        _ if starts_with_ignore_case(rest, "inf") => 3,
        [b'0', b'x' | b'X', digits @ ..] => {
            digits_len(digits, u8::is_ascii_hexdigit, "p").map_or(1, |len| len + 2)
        }
        digits => digits_len(digits, u8::is_ascii_digit, "e")?,
    };
    Some((double::parse_lenient(&text[..sign + len])?, sign + len))
}

fn sign_len(text: &[u8]) -> usize {
    matches!(text, [b'+' | b'-', ..]).into()
}

/// Returns the length of a run of digits with an optional fraction and exponent.
fn digits_len(text: &[u8], is_digit: fn(&u8) -> bool, exponent_letter: &str) -> Option<usize> {
    let mut len = count_leading(text, is_digit);
    if let [b'.', fraction @ ..] = &text[len..] {
        len += 1 + count_leading(fraction, is_digit);
    }
    if !text[..len].iter().any(is_digit) {
        return None;
    }
    if starts_with_ignore_case(&text[len..], exponent_letter) {
        let exponent = len + 1 + sign_len(&text[len + 1..]);
        if let digits @ 1.. = count_leading(&text[exponent..], u8::is_ascii_digit) {
            len = exponent + digits;
        }
    }
    Some(len)
}

/// The message and offset of a syntax error in a string literal.
type StringError = (&'static str, usize);

/// Parses the string literal at the start of `text`. Returns its token and length.
fn parse_string(text: &[u8]) -> Result<(Token<'_>, usize), StringError> {
    let mut pieces = 0;
    let len = read_string(text, |_| pieces += 1)?;
    Ok(match pieces {
        1 => (Token::String(&text[1..len - 1]), len),
        _ => (Token::Escaped(&text[..len]), len),
    })
}

/// Unescapes a [`Token::Escaped`]. The result is shorter than the token.
pub fn unescape(quoted: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(quoted.len());
    let read = read_string(quoted, |piece| bytes.extend_from_slice(piece));
    debug_assert_eq!(read, Ok(quoted.len()));
    bytes
}

/// Passes the unescaped content of the string literal at the start of `text` to `put`, in pieces. Returns the literal's
/// length.
fn read_string(text: &[u8], mut put: impl FnMut(&[u8])) -> Result<usize, StringError> {
    let mut at = 1;
    loop {
        let len = count_leading(&text[at..], |byte| !matches!(byte, 0 | b'"' | b'\\'));
        put(&text[at..][..len]);
        at += len;
        match &text[at..] {
            [b'"', ..] => return Ok(at + 1),
            [b'\\', b'u', ..] => {
                let character =
                    parse_unicode_escape(&text[at..]).ok_or(("invalid unicode escape code", at))?;
                put(character.encode_utf8(&mut [0; 4]).as_bytes());
                at += UNICODE_ESCAPE_BYTES * character.len_utf16();
            }
            [b'\\', rest @ ..] => {
                let letter = rest.first();
                let escape = ESCAPES.iter().find(|(_, known)| letter == Some(known));
                put(&[escape.ok_or(("invalid escape code", at))?.0]);
                at += 2;
            }
            _ => return Err(("unexpected end of string", at)),
        }
    }
}

/// Length of one `\uXXXX` escape, which encodes a UTF-16 code unit.
const UNICODE_ESCAPE_BYTES: usize = 6;

fn parse_unicode_escape(text: &[u8]) -> Option<char> {
    let units = text.chunks_exact(UNICODE_ESCAPE_BYTES).map_while(|unit| {
        let mut digits = unit.strip_prefix(b"\\u")?.iter();
        digits.try_fold(0, |unit, &digit| {
            Some(unit << 4 | char::from(digit).to_digit(16)? as u16)
        })
    });
    char::decode_utf16(units).next()?.ok()
}
