//! JSON to Lua values.

use super::tokens::{Token, Tokens, unescape};
use super::{ARRAY_MARK, DEPTH_MAX, ON, Settings};
use crate::convert::wrap;
use crate::libs::{SLOTS, VALUE_WORK};
use crate::stack::{Exit, Stack};

/// Pushes the value of the first argument.
pub(super) fn decode(stack: &Stack<'_>, settings: Settings) -> Result<(), Exit> {
    let text = stack.string_argument(1)?;
    if let [0, _, ..] | [_, 0, ..] = text {
        return Err("JSON parser does not support UTF-16 or UTF-32".into());
    }
    let mut decoder = Decoder {
        stack,
        tokens: Tokens::new(text, settings.decodes_invalid_numbers == ON),
        depth_max: settings.decode_depth_max.min(DEPTH_MAX),
        marks_arrays: settings.marks_arrays == ON,
    };
    let first = decoder.tokens.read();
    decoder.value(&first, 1)?;
    match decoder.tokens.read() {
        Token::End => Ok(()),
        other => Err(decoder.unexpected("the end", &other)),
    }
}

struct Decoder<'a> {
    stack: &'a Stack<'a>,
    tokens: Tokens<'a>,
    depth_max: u32,
    marks_arrays: bool,
}

impl<'a> Decoder<'a> {
    /// Pushes the value that begins with the token that was read last.
    fn value(&mut self, token: &Token<'_>, depth: u32) -> Result<(), Exit> {
        let stack = self.stack;
        stack.shared.work(VALUE_WORK)?;
        match *token {
            Token::String(bytes) => stack.push_string(bytes)?,
            Token::Escaped(quoted) => {
                // The string exists twice for a moment.
                stack.shared.budget.afford(quoted.len().saturating_mul(2))?;
                stack.push_string(&unescape(quoted))?;
            }
            Token::Number(number) => stack.push_number(number),
            Token::Boolean(is) => stack.push_bool(is),
            Token::Null => stack.push_null(),
            Token::Mark(b'{' | b'[') if depth > self.depth_max => {
                return Err(Exit::Message(format!(
                    "Found too many nested data structures ({depth}) at character {}",
                    self.tokens.position()
                )));
            }
            Token::Mark(b'{') => self.object(depth)?,
            Token::Mark(b'[') => self.array(depth)?,
            _ => return Err(self.unexpected("value", token)),
        }
        Ok(())
    }

    fn array(&mut self, depth: u32) -> Result<(), Exit> {
        self.stack.reserve(SLOTS)?;
        self.stack.push_table(0, 0);
        if self.marks_arrays {
            self.stack.push_bool(true);
            wrap(self.stack, ARRAY_MARK);
            self.stack.set_metatable();
        }
        let mut len = 0;
        while let Some(token) = self.next_element(len == 0, b']', "comma or array end")? {
            len += 1;
            self.value(&token, depth + 1)?;
            self.stack.set_element(-2, len);
        }
        Ok(())
    }

    fn object(&mut self, depth: u32) -> Result<(), Exit> {
        self.stack.reserve(SLOTS)?;
        self.stack.push_table(0, 0);
        let mut is_first = true;
        while let Some(key) = self.next_element(is_first, b'}', "comma or object end")? {
            if !matches!(key, Token::String(_) | Token::Escaped(_)) {
                return Err(self.unexpected("object key string", &key));
            }
            self.value(&key, depth)?;
            let token = match self.tokens.read() {
                Token::Mark(b':') => self.tokens.read(),
                other => return Err(self.unexpected("colon", &other)),
            };
            self.value(&token, depth + 1)?;
            self.stack.set(-3);
            is_first = false;
        }
        Ok(())
    }

    /// The first token of the next element; `None` at the closing mark.
    fn next_element(
        &mut self,
        is_first: bool,
        closing: u8,
        expected: &str,
    ) -> Result<Option<Token<'a>>, Exit> {
        match self.tokens.read() {
            Token::Mark(mark) if mark == closing => Ok(None),
            token if is_first => Ok(Some(token)),
            Token::Mark(b',') => Ok(Some(self.tokens.read())),
            other => Err(self.unexpected(expected, &other)),
        }
    }

    #[cold]
    fn unexpected(&self, expected: &str, found: &Token<'_>) -> Exit {
        let (found, position) = (found.name(), self.tokens.position());
        Exit::Message(format!(
            "Expected {expected} but found {found} at character {position}"
        ))
    }
}
