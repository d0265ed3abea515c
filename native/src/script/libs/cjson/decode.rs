//! JSON to Lua values.

use mlua::{Error, Result, Table, Value};

use super::tokens::{Token, Tokens};
use super::{DEPTH_MAX, ON, Settings};
use crate::script::libs::call::{Call, Meter};

pub(super) fn decode(call: &Call<'_>, settings: Settings) -> Result<Value> {
    let text = call.string(1)?;
    let text = text.as_bytes();
    if let [0, _, ..] | [_, 0, ..] = text[..] {
        return Err(call.error("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = Decoder {
        call,
        tokens: Tokens::new(&text, settings.decodes_invalid_numbers == ON),
        depth_max: settings.decode_depth_max.min(DEPTH_MAX),
        meter: Meter::default(),
    };
    let first = decoder.tokens.read();
    let value = decoder.value(&first, 1)?;
    match decoder.tokens.read() {
        Token::End => Ok(value),
        other => Err(decoder.unexpected("the end", &other)),
    }
}

struct Decoder<'a> {
    call: &'a Call<'a>,
    tokens: Tokens<'a>,
    depth_max: u32,
    meter: Meter,
}

impl<'a> Decoder<'a> {
    /// The value that begins with the token that was read last.
    fn value(&mut self, token: &Token<'_>, depth: u32) -> Result<Value> {
        self.meter.step(self.call.lua, 0)?;
        match *token {
            Token::String(ref bytes) => self.call.lua.create_string(bytes).map(Value::String),
            Token::Number(number) => Ok(Value::Number(number)),
            Token::Boolean(is) => Ok(Value::Boolean(is)),
            Token::Null => Ok(Value::NULL),
            Token::Mark(b'{' | b'[') if depth > self.depth_max => {
                Err(self.call.error(format_args!(
                    "Found too many nested data structures ({depth}) at character {}",
                    self.tokens.position()
                )))
            }
            Token::Mark(b'{') => self.object(depth).map(Value::Table),
            Token::Mark(b'[') => self.array(depth).map(Value::Table),
            _ => Err(self.unexpected("value", token)),
        }
    }

    fn array(&mut self, depth: u32) -> Result<Table> {
        let (table, mut len) = (self.call.lua.create_table()?, 0u64);
        while let Some(token) = self.next_element(len == 0, b']', "comma or array end")? {
            len += 1;
            table.raw_set(len, self.value(&token, depth + 1)?)?;
        }
        Ok(table)
    }

    fn object(&mut self, depth: u32) -> Result<Table> {
        let (table, mut is_first) = (self.call.lua.create_table()?, true);
        while let Some(token) = self.next_element(is_first, b'}', "comma or object end")? {
            let Token::String(key) = token else {
                return Err(self.unexpected("object key string", &token));
            };
            let token = match self.tokens.read() {
                Token::Mark(b':') => self.tokens.read(),
                other => return Err(self.unexpected("colon", &other)),
            };
            let value = self.value(&token, depth + 1)?;
            table.raw_set(self.call.lua.create_string(key)?, value)?;
            is_first = false;
        }
        Ok(table)
    }

    /// The first token of the next element; `None` at the closing mark.
    fn next_element(
        &mut self,
        is_first: bool,
        closing: u8,
        expected: &str,
    ) -> Result<Option<Token<'a>>> {
        match self.tokens.read() {
            Token::Mark(mark) if mark == closing => Ok(None),
            token if is_first => Ok(Some(token)),
            Token::Mark(b',') => Ok(Some(self.tokens.read())),
            other => Err(self.unexpected(expected, &other)),
        }
    }

    #[cold]
    fn unexpected(&self, expected: &str, found: &Token<'_>) -> Error {
        let (found, position) = (found.name(), self.tokens.position());
        self.call.error(format_args!(
            "Expected {expected} but found {found} at character {position}"
        ))
    }
}
