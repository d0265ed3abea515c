//! Decodes JSON into Lua values.

use super::tokens::{Lexer, Token, unescape};
use super::{ARRAY_MARKER, MAX_DEPTH, ON, Settings};
use crate::convert::wrap_in_table;
use crate::libs::{SLOTS_PER_LEVEL, VALUE_WORK};
use crate::stack::{Exit, Stack};

/// Parses the first argument as JSON and pushes the result.
pub(super) fn decode(stack: &Stack<'_>, settings: Settings) -> Result<(), Exit> {
    let text = stack.string_argument(1)?;
    if let [0, _, ..] | [_, 0, ..] = text {
        return Err("JSON parser does not support UTF-16 or UTF-32".into());
    }
    let mut decoder = Decoder {
        stack,
        tokens: Lexer::new(text, settings.decodes_invalid_numbers == ON),
        max_depth: settings.decode_max_depth.min(MAX_DEPTH),
        marks_arrays: settings.marks_arrays == ON,
    };
    let first = decoder.tokens.read();
    decoder.decode_value(&first, 1)?;
    match decoder.tokens.read() {
        Token::End => Ok(()),
        other => Err(decoder.unexpected_token("the end", &other)),
    }
}

struct Decoder<'a> {
    stack: &'a Stack<'a>,
    tokens: Lexer<'a>,
    max_depth: u32,
    marks_arrays: bool,
}

impl<'a> Decoder<'a> {
    /// Decodes and pushes the value that starts with `token`, the token just read.
    fn decode_value(&mut self, token: &Token<'_>, depth: u32) -> Result<(), Exit> {
        let stack = self.stack;
        stack.shared.charge_work(VALUE_WORK)?;
        match *token {
            Token::String(bytes) => stack.push_string(bytes)?,
            Token::Escaped(quoted) => {
                // The string is briefly in memory twice.
                let peak_bytes = quoted.len().saturating_mul(2);
                stack.shared.budget.check_memory(peak_bytes)?;
                stack.push_string(&unescape(quoted))?;
            }
            Token::Number(number) => stack.push_number(number),
            Token::Boolean(value) => stack.push_bool(value),
            Token::Null => stack.push_null(),
            Token::Punctuation(b'{' | b'[') if depth > self.max_depth => {
                return Err(Exit::Message(format!(
                    "Found too many nested data structures ({depth}) at character {}",
                    self.tokens.position()
                )));
            }
            Token::Punctuation(b'{') => self.decode_object(depth)?,
            Token::Punctuation(b'[') => self.decode_array(depth)?,
            _ => return Err(self.unexpected_token("value", token)),
        }
        Ok(())
    }

    fn decode_array(&mut self, depth: u32) -> Result<(), Exit> {
        self.stack.reserve(SLOTS_PER_LEVEL)?;
        self.stack.push_table(0, 0);
        if self.marks_arrays {
            self.stack.push_bool(true);
            wrap_in_table(self.stack, ARRAY_MARKER);
            self.stack.set_metatable();
        }
        let mut len = 0;
        while let Some(token) = self.next_element(len == 0, b']', "comma or array end")? {
            len += 1;
            self.decode_value(&token, depth + 1)?;
            self.stack.set_element(-2, len);
        }
        Ok(())
    }

    fn decode_object(&mut self, depth: u32) -> Result<(), Exit> {
        self.stack.reserve(SLOTS_PER_LEVEL)?;
        self.stack.push_table(0, 0);
        let mut is_first = true;
        while let Some(key) = self.next_element(is_first, b'}', "comma or object end")? {
            if !matches!(key, Token::String(_) | Token::Escaped(_)) {
                return Err(self.unexpected_token("object key string", &key));
            }
            self.decode_value(&key, depth)?;
            let token = match self.tokens.read() {
                Token::Punctuation(b':') => self.tokens.read(),
                other => return Err(self.unexpected_token("colon", &other)),
            };
            self.decode_value(&token, depth + 1)?;
            self.stack.set(-3);
            is_first = false;
        }
        Ok(())
    }

    /// Returns the first token of the next element, or `None` at the closing bracket or brace.
    fn next_element(
        &mut self,
        is_first: bool,
        closing: u8,
        expected: &str,
    ) -> Result<Option<Token<'a>>, Exit> {
        match self.tokens.read() {
            Token::Punctuation(byte) if byte == closing => Ok(None),
            token if is_first => Ok(Some(token)),
            Token::Punctuation(b',') => Ok(Some(self.tokens.read())),
            other => Err(self.unexpected_token(expected, &other)),
        }
    }

    #[cold]
    fn unexpected_token(&self, expected: &str, found: &Token<'_>) -> Exit {
        let (found, position) = (found.name(), self.tokens.position());
        Exit::Message(format!(
            "Expected {expected} but found {found} at character {position}"
        ))
    }
}
