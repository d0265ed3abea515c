//! `struct`: values as the bytes of a C structure. Sizes and the default byte order are those of x86-64 everywhere.

use mlua::{Lua, LuaString, MultiValue, Result, Table, Value};

use super::call::{Call, Meter, Output, define};

const INTEGER_BYTES_MAX: usize = 32;

pub fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    define(lua, &library, "pack", pack)?;
    define(lua, &library, "unpack", unpack)?;
    define(lua, &library, "size", size)?;
    Ok(library)
}

#[derive(Clone, Copy)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Padding,
    /// So many bytes; with a size of 0, a whole string.
    Characters,
    /// A string that ends with a zero byte.
    Terminated,
}

struct Field {
    kind: Kind,
    size: usize,
    alignment: usize,
    is_big_endian: bool,
}

impl Field {
    /// The bytes that are skipped before it at an offset.
    fn gap(&self, offset: usize) -> usize {
        self.alignment.wrapping_sub(offset & (self.alignment - 1)) & (self.alignment - 1)
    }

    fn put_number(&self, number: f64, out: &mut Output<'_>) -> Result<()> {
        let bits = match (self.kind, self.size) {
            (Kind::Float, 4) => (number as f32).to_bits().into(),
            (Kind::Float, _) => number.to_bits(),
            _ if number < 0.0 => number as i64 as u64,
            _ => number as u64,
        };
        let mut bytes = [0; INTEGER_BYTES_MAX];
        bytes[..8].copy_from_slice(&bits.to_le_bytes());
        if self.is_big_endian {
            bytes[..self.size].reverse();
        }
        out.put(&bytes[..self.size])
    }

    fn number(&self, bytes: &[u8]) -> f64 {
        let append = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        let bits = match self.is_big_endian {
            true => bytes.iter().fold(0, append),
            false => bytes.iter().rfold(0, append),
        };
        let unused = 64 - 8 * self.size.clamp(1, 8);
        match (self.kind, self.size) {
            (Kind::Float, 4) => f32::from_bits(bits as u32).into(),
            (Kind::Float, _) => f64::from_bits(bits),
            (Kind::Signed, _) => ((bits << unused) as i64 >> unused) as f64,
            _ => bits as f64,
        }
    }
}

/// Visits the fields of the format, which is the first argument.
fn for_each_field(call: &Call<'_>, mut visit: impl FnMut(Field) -> Result<()>) -> Result<()> {
    let format = call.string(1)?;
    let format = format.as_bytes();
    let (mut left, mut meter) = (&format[..], Meter::default());
    let (mut alignment_max, mut is_big_endian) = (1, false);
    while let Some(&option @ 1..) = left.split_off_first() {
        meter.step(call.lua, 0)?;
        match option {
            b' ' => {}
            b'<' | b'>' => is_big_endian = option == b'>',
            b'!' => match read_size(call, &mut left, 8)? {
                size if size.is_power_of_two() => alignment_max = size,
                size => {
                    return Err(call.error(format_args!("alignment {size} is not a power of 2")));
                }
            },
            _ => {
                let (kind, size) = read_field(call, option, &mut left)?;
                let alignment = if option == b'c' {
                    1
                } else {
                    size.clamp(1, alignment_max)
                };
                visit(Field {
                    kind,
                    size,
                    alignment,
                    is_big_endian,
                })?;
            }
        }
    }
    Ok(())
}

fn read_field(call: &Call<'_>, option: u8, left: &mut &[u8]) -> Result<(Kind, usize)> {
    let integer = if option.is_ascii_lowercase() {
        Kind::Signed
    } else {
        Kind::Unsigned
    };
    Ok(match option {
        b'b' | b'B' => (integer, 1),
        b'h' | b'H' => (integer, 2),
        b'l' | b'L' | b'T' => (integer, 8),
        b'i' | b'I' => match read_size(call, left, 4)? {
            size @ ..=INTEGER_BYTES_MAX => (integer, size),
            size => {
                return Err(call.error(format_args!(
                    "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                )));
            }
        },
        b'f' => (Kind::Float, 4),
        b'd' => (Kind::Float, 8),
        b'x' => (Kind::Padding, 1),
        b'c' => (Kind::Characters, read_size(call, left, 1)?),
        b's' => (Kind::Terminated, 0),
        _ => {
            return Err(call.bad_argument(
                1,
                format_args!("invalid format option '{}'", char::from(option)),
            ));
        }
    })
}

fn read_size(call: &Call<'_>, left: &mut &[u8], default: usize) -> Result<usize> {
    let digits;
    (digits, *left) = left.split_at(left.iter().take_while(|byte| byte.is_ascii_digit()).count());
    match String::from_utf8_lossy(digits).parse::<i32>() {
        Ok(size) => Ok(size as usize),
        Err(_) if digits.is_empty() => Ok(default),
        Err(_) => Err(call.error("integral size overflow")),
    }
}

fn pack(call: &Call<'_>) -> Result<LuaString> {
    // In Redis a missing value is reported as nil.
    let mut arguments = call.arguments.clone();
    arguments.push_back(Value::Nil);
    let values = Call {
        lua: call.lua,
        arguments,
    };
    let (mut out, mut at) = (Output::new(call.lua), 1);
    for_each_field(call, |field| {
        out.put(&[0; INTEGER_BYTES_MAX][..field.gap(out.len())])?;
        at += usize::from(!matches!(field.kind, Kind::Padding));
        match (field.kind, field.size) {
            (Kind::Padding, _) => out.put([0]),
            (Kind::Terminated, _) => out.put(values.string(at)?.as_bytes_with_nul()),
            (Kind::Characters, 0) => out.put(values.string(at)?.as_bytes()),
            (Kind::Characters, size) => match values.string(at)?.as_bytes().get(..size) {
                Some(bytes) => out.put(bytes),
                // Redis names the argument after it.
                None => Err(call.bad_argument(at + 1, "string too short")),
            },
            _ => field.put_number(values.number(at)?, &mut out),
        }
    })?;
    out.finish()
}

/// Returns the values, and then the position after them.
fn unpack(call: &Call<'_>) -> Result<MultiValue> {
    let data = call.string(2)?;
    let data = data.as_bytes();
    let start = usize::try_from(call.integer_or(3, 1)?)
        .unwrap_or(usize::MAX)
        .checked_sub(1);
    let mut at = start.ok_or_else(|| call.bad_argument(3, "offset must be 1 or greater"))?;
    let too_short = || call.bad_argument(2, "data string too short");
    if at > data.len() {
        return Err(too_short());
    }
    let mut results = MultiValue::new();
    for_each_field(call, |field| {
        at = at.saturating_add(field.gap(at));
        let rest = data.get(at..).ok_or_else(too_short)?;
        let size = match (field.kind, field.size) {
            (Kind::Terminated, _) => {
                let end = rest.iter().position(|&byte| byte == 0);
                end.ok_or_else(|| call.error("unfinished string in data"))? + 1
            }
            (Kind::Characters, 0) => match call
                .lua
                .coerce_number(results.pop_back().unwrap_or_default())?
            {
                Some(size) => usize::try_from(size as i64).unwrap_or(usize::MAX),
                None => return Err(call.error("format 'c0' needs a previous size")),
            },
            (_, size) => size,
        };
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        at += size;
        let value = match field.kind {
            Kind::Padding => return Ok(()),
            Kind::Characters => Value::String(call.lua.create_string(bytes)?),
            Kind::Terminated => Value::String(call.lua.create_string(&bytes[..size - 1])?),
            _ => Value::Number(field.number(bytes)),
        };
        call.push_result(&mut results, value)
    })?;
    call.push_result(&mut results, Value::Number(at as f64 + 1.0))?;
    Ok(results)
}

fn size(call: &Call<'_>) -> Result<usize> {
    let mut total = 0usize;
    for_each_field(call, |field| match (field.kind, field.size) {
        (Kind::Terminated, _) => Err(call.bad_argument(1, "option 's' has no fixed size")),
        (Kind::Characters, 0) => Err(call.bad_argument(1, "option 'c0' has no fixed size")),
        (_, size) => {
            total = total.saturating_add(field.gap(total) + size);
            Ok(())
        }
    })?;
    Ok(total)
}
