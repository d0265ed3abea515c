//! Lua values to JSON.

use mlua::{Error, Result, Table, Value};
use trilith::double;

use super::tokens::ESCAPES;
use super::{DEPTH_MAX, NULL, OFF, Settings};
use crate::script::libs::call::{Call, Output, type_name};

pub(super) fn encode(call: &Call<'_>, settings: Settings) -> Result<Value> {
    let mut encoder = Encoder {
        call,
        settings,
        out: Output::new(call.lua),
    };
    encoder.value(call.value(1), 1)?;
    encoder.out.finish().map(Value::String)
}

struct Encoder<'a> {
    call: &'a Call<'a>,
    settings: Settings,
    out: Output<'a>,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: u32) -> Result<()> {
        let Value::Table(table) = value else {
            return self.scalar(value);
        };
        if depth > self.settings.encode_depth_max.min(DEPTH_MAX) {
            return Err(self.call.error(format_args!(
                "Cannot serialise, excessive nesting ({depth})"
            )));
        }
        match self.array_len(table)? {
            Some(len) => self.array(table, len, depth),
            None => self.object(table, depth),
        }
    }

    /// The length of a table that is written as an array. An empty one is an object.
    fn array_len(&mut self, table: &Table) -> Result<Option<u64>> {
        let (count, Some(len @ 1..)) = self.out.survey(table)? else {
            return Ok(None);
        };
        let ratio = u64::from(self.settings.sparse_ratio);
        let is_sparse =
            ratio > 0 && len > count * ratio && len > self.settings.sparse_safe_len.into();
        if is_sparse && self.settings.converts_sparse == OFF {
            return Err(self.refusal("table", "excessively sparse array"));
        }
        Ok((!is_sparse).then_some(len))
    }

    fn array(&mut self, table: &Table, len: u64, depth: u32) -> Result<()> {
        for index in 1..=len {
            self.out.put(if index == 1 { "[" } else { "," })?;
            self.value(&table.raw_get(index)?, depth + 1)?;
        }
        self.out.put("]")
    }

    fn object(&mut self, table: &Table, depth: u32) -> Result<()> {
        self.out.put("{")?;
        // `for_each` would nest C calls, of which Lua allows only 200.
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            self.key(&key, index == 0)?;
            self.value(&value, depth + 1)?;
        }
        self.out.put("}")
    }

    fn key(&mut self, key: &Value, is_first: bool) -> Result<()> {
        self.out.put(if is_first { "\"" } else { ",\"" })?;
        match key {
            Value::String(string) => self.escaped(&string.as_bytes())?,
            Value::Integer(_) | Value::Number(_) => self.scalar(key)?,
            _ => return Err(self.refusal(type_name(key), "table key must be a number or string")),
        }
        self.out.put("\":")
    }

    fn scalar(&mut self, value: &Value) -> Result<()> {
        match *value {
            Value::Boolean(is) => self.out.put(if is { "true" } else { "false" }),
            Value::Integer(number) if number.unsigned_abs() < 10u64.pow(self.settings.digits) => {
                self.out.put(number.to_string())
            }
            Value::Integer(number) => self.number(number as f64),
            Value::Number(number) => self.number(number),
            Value::String(ref string) => {
                self.out.put("\"")?;
                self.escaped(&string.as_bytes())?;
                self.out.put("\"")
            }
            _ if value.is_nil() || value.is_null() => self.out.put("null"),
            _ => Err(self.refusal(type_name(value), "type not supported")),
        }
    }

    fn number(&mut self, number: f64) -> Result<()> {
        match self.settings.encodes_invalid_numbers {
            OFF if !number.is_finite() => Err(self.refusal("number", "must not be NaN or Inf")),
            NULL if !number.is_finite() => self.out.put("null"),
            _ if number.is_nan() => self.out.put("nan"),
            _ => self
                .out
                .put(double::with_digits(number, self.settings.digits as u8)),
        }
    }

    fn escaped(&mut self, mut left: &[u8]) -> Result<()> {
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

    fn refusal(&self, what: &str, why: &str) -> Error {
        self.call
            .error(format_args!("Cannot serialise {what}: {why}"))
    }
}
