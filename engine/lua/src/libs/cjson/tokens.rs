//! Splits JSON into tokens. As in Redis a zero byte ends the text, and numbers are what C's `strtod` reads.

use trilith_redis::double;

/// Bytes, and the letters that stand for them after a backslash.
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
    Mark(u8),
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
    /// Its name in an error.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Mark(b'{') => "T_OBJ_BEGIN",
            Self::Mark(b'}') => "T_OBJ_END",
            Self::Mark(b'[') => "T_ARR_BEGIN",
            Self::Mark(b']') => "T_ARR_END",
            Self::Mark(b':') => "T_COLON",
            Self::Mark(_) => "T_COMMA",
            Self::String(_) | Self::Escaped(_) => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Null => "T_NULL",
            Self::End => "T_END",
            Self::Invalid(why) => why,
        }
    }
}

pub struct Tokens<'a> {
    text: &'a [u8],
    /// The offsets of the last token; of an invalid one, `start` is that of the fault.
    start: usize,
    end: usize,
    /// Whether a plus sign, leading zeros, hexadecimal, infinity and NaN are read.
    is_lenient: bool,
}

impl<'a> Tokens<'a> {
    pub fn new(text: &'a [u8], is_lenient: bool) -> Self {
        Self {
            text,
            start: 0,
            end: 0,
            is_lenient,
        }
    }

    /// The position of the last token, from 1.
    pub fn position(&self) -> usize {
        self.start + 1
    }

    pub fn read(&mut self) -> Token<'a> {
        self.start = self.end + span(&self.text[self.end..], |byte| b" \t\n\r".contains(byte));
        let rest = &self.text[self.start..];
        let (token, len) = match rest {
            [] | [0, ..] => (Token::End, 0),
            [mark @ (b'{' | b'}' | b'[' | b']' | b':' | b','), ..] => (Token::Mark(*mark), 1),
            [b'"', ..] => string(rest).unwrap_or_else(|(why, at)| {
                self.start += at;
                (Token::Invalid(why), 0)
            }),
            _ if rest.starts_with(b"true") => (Token::Boolean(true), 4),
            _ if rest.starts_with(b"false") => (Token::Boolean(false), 5),
            _ if rest.starts_with(b"null") => (Token::Null, 4),
            [first, ..]
                if matches!(first, b'-' | b'0'..=b'9') || self.is_lenient && is_extended(rest) =>
            {
                match number(rest).filter(|_| self.is_lenient || !is_extended(rest)) {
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

/// The number of leading bytes that pass a test.
fn span(text: &[u8], test: impl Fn(&u8) -> bool) -> usize {
    text.iter().take_while(|byte| test(byte)).count()
}

fn begins_with(text: &[u8], word: &str) -> bool {
    text.get(..word.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()))
}

/// Whether a text begins with a number in a form that JSON does not have.
fn is_extended(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    matches!(digits, [b'+', ..] | [b'0', b'x' | b'X' | b'0'..=b'9', ..])
        || begins_with(digits, "inf")
        || begins_with(digits, "nan")
}

/// The longest number that a text begins with, and its length.
fn number(text: &[u8]) -> Option<(f64, usize)> {
    let sign = sign_len(text);
    let rest = &text[sign..];
    let len = match rest {
        _ if begins_with(rest, "nan") => {
            return Some((if text[0] == b'-' { -f64::NAN } else { f64::NAN }, sign + 3));
        }
        _ if begins_with(rest, "infinity") => 8,
        _ if begins_with(rest, "inf") => 3,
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

/// The length of digits with an optional point and exponent.
fn digits_len(text: &[u8], is_digit: fn(&u8) -> bool, exponent_mark: &str) -> Option<usize> {
    let mut len = span(text, is_digit);
    if let [b'.', fraction @ ..] = &text[len..] {
        len += 1 + span(fraction, is_digit);
    }
    if !text[..len].iter().any(is_digit) {
        return None;
    }
    if begins_with(&text[len..], exponent_mark) {
        let exponent = len + 1 + sign_len(&text[len + 1..]);
        if let digits @ 1.. = span(&text[exponent..], u8::is_ascii_digit) {
            len = exponent + digits;
        }
    }
    Some(len)
}

/// What is wrong with a string, and its offset.
type Fault = (&'static str, usize);

/// The string that a text begins with, and its length.
fn string(text: &[u8]) -> Result<(Token<'_>, usize), Fault> {
    let mut pieces = 0;
    let len = read_string(text, |_| pieces += 1)?;
    Ok(match pieces {
        1 => (Token::String(&text[1..len - 1]), len),
        _ => (Token::Escaped(&text[..len]), len),
    })
}

/// The content of a [`Token::Escaped`], which is shorter than the token.
pub fn unescape(quoted: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(quoted.len());
    let read = read_string(quoted, |piece| bytes.extend_from_slice(piece));
    debug_assert_eq!(read, Ok(quoted.len()));
    bytes
}

/// Passes the content of the string that a text begins with to `put`, in pieces. Returns the string's length.
fn read_string(text: &[u8], mut put: impl FnMut(&[u8])) -> Result<usize, Fault> {
    let mut at = 1;
    loop {
        let plain = &text[at..][..span(&text[at..], |byte| !matches!(byte, 0 | b'"' | b'\\'))];
        at += plain.len();
        put(plain);
        match &text[at..] {
            [b'"', ..] => return Ok(at + 1),
            [b'\\', b'u', ..] => {
                let character =
                    unicode_escape(&text[at..]).ok_or(("invalid unicode escape code", at))?;
                put(character.encode_utf8(&mut [0; 4]).as_bytes());
                at += UNIT_BYTES * character.len_utf16();
            }
            [b'\\', rest @ ..] => {
                let escape = ESCAPES
                    .iter()
                    .find(|(_, letter)| rest.first() == Some(letter));
                put(&[escape.ok_or(("invalid escape code", at))?.0]);
                at += 2;
            }
            _ => return Err(("unexpected end of string", at)),
        }
    }
}

/// The length of an escaped unit of UTF-16.
const UNIT_BYTES: usize = 6;

fn unicode_escape(text: &[u8]) -> Option<char> {
    let units = text.chunks_exact(UNIT_BYTES).map_while(|unit| {
        let mut digits = unit.strip_prefix(b"\\u")?.iter();
        digits.try_fold(0, |unit, &digit| {
            Some(unit << 4 | char::from(digit).to_digit(16)? as u16)
        })
    });
    char::decode_utf16(units).next()?.ok()
}
