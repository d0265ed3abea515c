//! Encodes Lua values as JSON.

use trilith_redis::double;

use super::tokens::ESCAPES;
use super::{ARRAY_MARKER, MAX_DEPTH, NULL, OFF, Settings};
use crate::buffer::Buffer;
use crate::libs::{SLOTS_PER_LEVEL, count_keys, exact_integer};
use crate::stack::{Exit, Kind, Stack};

/// Encodes the first argument as JSON and pushes the string.
pub(super) fn encode(stack: &Stack<'_>, settings: Settings) -> Result<(), Exit> {
    let mut encoder = Encoder {
        stack,
        settings,
        out: Buffer::new(stack),
    };
    encoder.encode_value(1, 1)?;
    encoder.out.finish()
}

/// A JSON encoder. Its methods take absolute stack indexes.
struct Encoder<'a> {
    stack: &'a Stack<'a>,
    settings: Settings,
    out: Buffer<'a>,
}

impl Encoder<'_> {
    fn encode_value(&mut self, at: i32, depth: u32) -> Result<(), Exit> {
        if self.stack.kind(at) != Kind::Table {
            return self.encode_scalar(at);
        }
        if depth > self.settings.encode_max_depth.min(MAX_DEPTH) {
            return Err(Exit::Message(format!(
                "Cannot serialise, excessive nesting ({depth})"
            )));
        }
        self.stack.reserve(SLOTS_PER_LEVEL)?;
        match self.array_len(at)? {
            Some(len) => self.encode_array(at, len, depth),
            None => self.encode_object(at, depth),
        }
    }

    /// Returns the table's length if it is to be encoded as an array. An empty table is an object unless it has the array
    /// marker.
    fn array_len(&self, table: i32) -> Result<Option<i32>, Exit> {
        if self.stack.push_metatable(table) {
            self.stack.get_field(-1, ARRAY_MARKER);
            let is_marked = self.stack.is_true(-1);
            self.stack.pop(2);
            if is_marked {
                let len = self.stack.length(table);
                return Ok(Some(len.try_into().unwrap_or(i32::MAX)));
            }
        }
        let (count, Some(len @ 1..)) = count_keys(self.stack, table)? else {
            return Ok(None);
        };
        let ratio = u64::from(self.settings.sparse_ratio);
        let is_sparse =
            ratio > 0 && len as u64 > count * ratio && len as u32 > self.settings.sparse_safe_len;
        if is_sparse && self.settings.converts_sparse == OFF {
            return Err(self.serialise_error(table, "excessively sparse array"));
        }
        Ok((!is_sparse).then_some(len))
    }

    fn encode_array(&mut self, table: i32, len: i32, depth: u32) -> Result<(), Exit> {
        for index in 1..=len {
            self.out.put(if index == 1 { "[" } else { "," })?;
            self.stack.get_element(table, index);
            self.encode_value(self.stack.top(), depth + 1)?;
            self.stack.pop(1);
        }
        self.out.put(if len == 0 { "[]" } else { "]" })
    }

    fn encode_object(&mut self, table: i32, depth: u32) -> Result<(), Exit> {
        let (stack, mut is_first) = (self.stack, true);
        self.out.put("{")?;
        stack.for_each(table, || {
            self.encode_key(stack.top() - 1, std::mem::take(&mut is_first))?;
            self.encode_value(stack.top(), depth + 1)
        })?;
        self.out.put("}")
    }

    fn encode_key(&mut self, at: i32, is_first: bool) -> Result<(), Exit> {
        self.out.put(if is_first { "\"" } else { ",\"" })?;
        match self.stack.kind(at) {
            Kind::String => self.put_escaped(at)?,
            Kind::Number => self.encode_number(at)?,
            _ => return Err(self.serialise_error(at, "table key must be a number or string")),
        }
        self.out.put("\":")
    }

    fn encode_scalar(&mut self, at: i32) -> Result<(), Exit> {
        match self.stack.kind(at) {
            Kind::Boolean if self.stack.is_true(at) => self.out.put("true"),
            Kind::Boolean => self.out.put("false"),
            Kind::Number => self.encode_number(at),
            Kind::String => {
                self.out.put("\"")?;
                self.put_escaped(at)?;
                self.out.put("\"")
            }
            Kind::Nil | Kind::Null => self.out.put("null"),
            _ => Err(self.serialise_error(at, "type not supported")),
        }
    }

    fn encode_number(&mut self, at: i32) -> Result<(), Exit> {
        let number = self.stack.number(at).unwrap_or_default();
        let digits = self.settings.number_precision;
        if let Some(whole) = exact_integer(number)
            && whole.unsigned_abs() < 10u64.pow(digits)
        {
            return self.out.put(itoa::Buffer::new().format(whole));
        }
        match self.settings.encodes_invalid_numbers {
            OFF if !number.is_finite() => Err(self.serialise_error(at, "must not be NaN or Inf")),
            NULL if !number.is_finite() => self.out.put("null"),
            _ if number.is_nan() => self.out.put("nan"),
            _ => self.out.put(double::with_digits(number, digits as u8)),
        }
    }

    fn put_escaped(&mut self, string: i32) -> Result<(), Exit> {
        let mut rest = self.stack.bytes(string).unwrap_or_default();
        let needs_escape =
            |byte: &u8| byte.is_ascii_control() || matches!(byte, b'"' | b'\\' | b'/');
        while let Some(at) = rest.iter().position(needs_escape) {
            self.out.put(&rest[..at])?;
            match ESCAPES.iter().find(|&&(byte, _)| byte == rest[at]) {
                Some(&(_, letter)) => self.out.put([b'\\', letter])?,
                None => self.out.put(format!("\\u{:04x}", rest[at]))?,
            }
            rest = &rest[at + 1..];
        }
        self.out.put(rest)
    }

    fn serialise_error(&self, at: i32, reason: &str) -> Exit {
        let type_name = self.stack.type_name(at);
        Exit::Message(format!("Cannot serialise {type_name}: {reason}"))
    }
}
