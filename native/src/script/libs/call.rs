//! What the libraries' functions share: arguments and errors as in Lua's auxiliary library, and the script's limits.

use std::fmt::Display;

use mlua::{Error, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::script::limits;

/// The values that fit Lua's stack for one C function.
const RESULTS_MAX: usize = 8_000;

/// One call of a library's function. Arguments are counted from 1.
pub struct Call<'a> {
    pub lua: &'a Lua,
    pub arguments: MultiValue,
}

/// Adds a function to a library.
pub fn define<R: IntoLuaMulti>(
    lua: &Lua,
    library: &Table,
    name: &str,
    function: impl Fn(&Call<'_>) -> Result<R> + 'static,
) -> Result<()> {
    let function = lua.create_function(move |lua, arguments| function(&Call { lua, arguments }))?;
    library.raw_set(name, function)
}

impl Call<'_> {
    /// An error that begins with the caller's position.
    #[cold]
    pub fn error(&self, text: impl Display) -> Error {
        let position = self.lua.inspect_stack(1, |caller| {
            Some(format!(
                "{}:{}: ",
                caller.source().short_src?,
                caller.current_line()?
            ))
        });
        Error::RuntimeError(format!("{}{text}", position.flatten().unwrap_or_default()))
    }

    #[cold]
    pub fn bad_argument(&self, at: usize, why: impl Display) -> Error {
        let name = self
            .lua
            .inspect_stack(0, |callee| callee.names().name.map(String::from));
        let name = name.flatten().unwrap_or_else(|| "?".into());
        self.error(format_args!("bad argument #{at} to '{name}' ({why})"))
    }

    /// An argument; nil if it is missing.
    pub fn value(&self, at: usize) -> &Value {
        self.arguments.get(at - 1).unwrap_or(&Value::Nil)
    }

    /// A number, or a string that reads as one.
    pub fn number(&self, at: usize) -> Result<f64> {
        let number = self.lua.coerce_number(self.value(at).clone())?;
        number.ok_or_else(|| self.wrong_type(at, "number"))
    }

    /// A number without its fraction.
    pub fn integer_or(&self, at: usize, default: i64) -> Result<i64> {
        match self.value(at) {
            Value::Nil => Ok(default),
            _ => Ok(self.number(at)? as i64),
        }
    }

    /// A string, or the text of a number.
    pub fn string(&self, at: usize) -> Result<LuaString> {
        let string = self.lua.coerce_string(self.value(at).clone())?;
        string.ok_or_else(|| self.wrong_type(at, "string"))
    }

    fn wrong_type(&self, at: usize, expected: &str) -> Error {
        let found = self.arguments.get(at - 1).map_or("no value", type_name);
        self.bad_argument(at, format_args!("{expected} expected, got {found}"))
    }

    /// Adds one of a variable number of results.
    pub fn push_result(&self, results: &mut MultiValue, value: Value) -> Result<()> {
        if results.len() + self.arguments.len() >= RESULTS_MAX {
            return Err(self.error("stack overflow (too many results)"));
        }
        results.push_back(value);
        Ok(())
    }
}

/// What Lua's `type` answers.
pub fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}

/// Checks the script's limits on time and memory now and then.
#[derive(Default)]
pub struct Meter {
    steps: usize,
    checked_bytes: usize,
}

impl Meter {
    const STEPS: usize = 256;
    const BYTES: usize = 16 << 10;

    /// Counts a step of work, after which the function holds `bytes` outside the interpreter.
    pub fn step(&mut self, lua: &Lua, bytes: usize) -> Result<()> {
        self.steps += 1;
        if self.steps < Self::STEPS && bytes < self.checked_bytes + Self::BYTES {
            return Ok(());
        }
        (self.steps, self.checked_bytes) = (0, bytes);
        limits::check(lua, bytes)
    }
}

/// A string that is being built, within the script's limits.
pub struct Output<'a> {
    lua: &'a Lua,
    bytes: Vec<u8>,
    meter: Meter,
}

impl<'a> Output<'a> {
    pub fn new(lua: &'a Lua) -> Self {
        Self {
            lua,
            bytes: Vec::with_capacity(128),
            meter: Meter::default(),
        }
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn put(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        self.meter
            .step(self.lua, self.bytes.len() + bytes.as_ref().len())?;
        self.bytes.extend_from_slice(bytes.as_ref());
        Ok(())
    }

    /// Looks at the keys of a table that is about to be written. Returns their number, and the highest if all are
    /// indexes of an array.
    pub fn survey(&mut self, table: &Table) -> Result<(u64, Option<u64>)> {
        let (mut count, mut highest) = (0, Some(0));
        table.for_each(|key: Value, _: bool| {
            let index = key.as_i32().filter(|&index| index > 0);
            highest = highest
                .zip(index)
                .map(|(highest, index)| u64::max(highest, index as u64));
            count += 1;
            self.meter.step(self.lua, self.bytes.len())
        })?;
        Ok((count, highest))
    }

    pub fn finish(self) -> Result<LuaString> {
        self.lua.create_string(self.bytes)
    }
}
