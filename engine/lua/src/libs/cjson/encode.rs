//! Lua values to JSON.

use trilith_redis::double;

use super::tokens::ESCAPES;
use super::{ARRAY_MARK, DEPTH_MAX, NULL, OFF, Settings};
use crate::buffer::Buffer;
use crate::libs::{SLOTS, integer, survey};
use crate::stack::{Exit, Kind, Stack};

/// Pushes the text of the first argument.
pub(super) fn encode(stack: &Stack<'_>, settings: Settings) -> Result<(), Exit> {
    let mut encoder = Encoder {
        stack,
        settings,
        out: Buffer::new(stack),
    };
    encoder.value(1, 1)?;
    encoder.out.finish()
}

/// Its methods take absolute indexes of the stack.
struct Encoder<'a> {
    stack: &'a Stack<'a>,
    settings: Settings,
    out: Buffer<'a>,
}

impl Encoder<'_> {
    fn value(&mut self, at: i32, depth: u32) -> Result<(), Exit> {
        if self.stack.kind(at) != Kind::Table {
            return self.scalar(at);
        }
        if depth > self.settings.encode_depth_max.min(DEPTH_MAX) {
            return Err(Exit::Message(format!(
                "Cannot serialise, excessive nesting ({depth})"
            )));
        }
        self.stack.reserve(SLOTS)?;
        match self.array_len(at)? {
            Some(len) => self.array(at, len, depth),
            None => self.object(at, depth),
        }
    }

    /// The length of a table that is written as an array. An empty one is an object, unless it is marked.
    fn array_len(&self, table: i32) -> Result<Option<i32>, Exit> {
        if self.stack.push_metatable(table) {
            self.stack.get_field(-1, ARRAY_MARK);
            let is_marked = self.stack.is_true(-1);
            self.stack.pop(2);
            if is_marked {
                return Ok(Some(
                    self.stack.length(table).try_into().unwrap_or(i32::MAX),
                ));
            }
        }
        let (count, Some(len @ 1..)) = survey(self.stack, table)? else {
            return Ok(None);
        };
        let ratio = u64::from(self.settings.sparse_ratio);
        let is_sparse =
            ratio > 0 && len as u64 > count * ratio && len as u32 > self.settings.sparse_safe_len;
        if is_sparse && self.settings.converts_sparse == OFF {
            return Err(self.refusal(table, "excessively sparse array"));
        }
        Ok((!is_sparse).then_some(len))
    }

    fn array(&mut self, table: i32, len: i32, depth: u32) -> Result<(), Exit> {
        for index in 1..=len {
            self.out.put(if index == 1 { "[" } else { "," })?;
            self.stack.get_element(table, index);
            self.value(self.stack.top(), depth + 1)?;
            self.stack.pop(1);
        }
        self.out.put(if len == 0 { "[]" } else { "]" })
    }

    fn object(&mut self, table: i32, depth: u32) -> Result<(), Exit> {
        let (stack, mut is_first) = (self.stack, true);
        self.out.put("{")?;
        stack.for_each(table, || {
            self.key(stack.top() - 1, std::mem::take(&mut is_first))?;
            self.value(stack.top(), depth + 1)
        })?;
        self.out.put("}")
    }

    fn key(&mut self, at: i32, is_first: bool) -> Result<(), Exit> {
        self.out.put(if is_first { "\"" } else { ",\"" })?;
        match self.stack.kind(at) {
            Kind::String => self.escaped(at)?,
            Kind::Number => self.number(at)?,
            _ => return Err(self.refusal(at, "table key must be a number or string")),
        }
        self.out.put("\":")
    }

    fn scalar(&mut self, at: i32) -> Result<(), Exit> {
        match self.stack.kind(at) {
            Kind::Boolean if self.stack.is_true(at) => self.out.put("true"),
            Kind::Boolean => self.out.put("false"),
            Kind::Number => self.number(at),
            Kind::String => {
                self.out.put("\"")?;
                self.escaped(at)?;
                self.out.put("\"")
            }
            Kind::Nil | Kind::Null => self.out.put("null"),
            _ => Err(self.refusal(at, "type not supported")),
        }
    }

    fn number(&mut self, at: i32) -> Result<(), Exit> {
        let (number, digits) = (
            self.stack.number(at).unwrap_or_default(),
            self.settings.digits,
        );
        if let Some(whole) = integer(number)
            && whole.unsigned_abs() < 10u64.pow(digits)
        {
            return self.out.put(itoa::Buffer::new().format(whole));
        }
        match self.settings.encodes_invalid_numbers {
            OFF if !number.is_finite() => Err(self.refusal(at, "must not be NaN or Inf")),
            NULL if !number.is_finite() => self.out.put("null"),
            _ if number.is_nan() => self.out.put("nan"),
            _ => self.out.put(double::with_digits(number, digits as u8)),
        }
    }

    fn escaped(&mut self, string: i32) -> Result<(), Exit> {
        let mut left = self.stack.bytes(string).unwrap_or_default();
        let needs_escape =
            |byte: &u8| byte.is_ascii_control() || matches!(byte, b'"' | b'\\' | b'/');
        while let Some(at) = left.iter().position(needs_escape) {
            self.out.put(&left[..at])?;
            match ESCAPES.iter().find(|&&(byte, _)| byte == left[at]) {
                Some(&(_, letter)) => self.out.put([b'\\', letter])?,
                None => self.out.put(format!("\\u{:04x}", left[at]))?,
            }
            left = &left[at + 1..];
        }
        self.out.put(left)
    }

    fn refusal(&self, at: i32, why: &str) -> Exit {
        let what = self.stack.type_name(at);
        Exit::Message(format!("Cannot serialise {what}: {why}"))
    }
}
