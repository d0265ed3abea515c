//! `struct`: packs values in the layout of a C struct. Sizes and the default byte order follow x86-64 on every platform.

use super::{VALUE_WORK, reserve_result};
use crate::buffer::Buffer;
use crate::stack::{Exit, Stack};

const MAX_INTEGER_BYTES: usize = 32;

pub fn push_library(stack: &Stack<'_>) {
    stack.push_table(0, 0);
    stack.define(&[("pack", pack), ("unpack", unpack), ("size", size)]);
}

#[derive(Clone, Copy)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Padding,
    /// A fixed-length string. A size of 0 means the whole string.
    FixedString,
    NulTerminated,
}

struct Field {
    kind: Kind,
    size: usize,
    alignment: usize,
    is_big_endian: bool,
}

impl Field {
    /// Returns the alignment padding that precedes this field at `offset`.
    fn padding(&self, offset: usize) -> usize {
        self.alignment.wrapping_sub(offset & (self.alignment - 1)) & (self.alignment - 1)
    }

    fn put_number(&self, number: f64, out: &mut Buffer<'_>) -> Result<(), Exit> {
        let bits = match (self.kind, self.size) {
            (Kind::Float, 4) => (number as f32).to_bits().into(),
            (Kind::Float, _) => number.to_bits(),
            _ if number < 0.0 => number as i64 as u64,
            _ => number as u64,
        };
        let mut bytes = [0; MAX_INTEGER_BYTES];
        bytes[..8].copy_from_slice(&bits.to_le_bytes());
        if self.is_big_endian {
            bytes[..self.size].reverse();
        }
        out.put(&bytes[..self.size])
    }

    fn read_number(&self, bytes: &[u8]) -> f64 {
        let append = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        let bits = match self.is_big_endian {
            true => bytes.iter().fold(0, append),
            false => bytes.iter().rfold(0, append),
        };
        let unused_bits = 64 - 8 * self.size.clamp(1, 8);
        match (self.kind, self.size) {
            (Kind::Float, 4) => f32::from_bits(bits as u32).into(),
            (Kind::Float, _) => f64::from_bits(bits),
            (Kind::Signed, _) => ((bits << unused_bits) as i64 >> unused_bits) as f64,
            _ => bits as f64,
        }
    }
}

fn for_each_field(
    stack: &Stack<'_>,
    mut format: &[u8],
    mut visit: impl FnMut(Field) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let (mut max_alignment, mut is_big_endian) = (1, false);
    while let Some(&option @ 1..) = format.split_off_first() {
        stack.shared.charge_work(VALUE_WORK)?;
        match option {
            b' ' => {}
            b'<' | b'>' => is_big_endian = option == b'>',
            b'!' => match read_size(&mut format, 8)? {
                size if size.is_power_of_two() => max_alignment = size,
                size => {
                    let message = format!("alignment {size} is not a power of 2");
                    return Err(Exit::Message(message));
                }
            },
            _ => {
                let (kind, size) = read_field(stack, option, &mut format)?;
                let alignment = match option {
                    b'c' => 1,
                    _ => size.clamp(1, max_alignment),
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

fn read_field(stack: &Stack<'_>, option: u8, format: &mut &[u8]) -> Result<(Kind, usize), Exit> {
    let integer = match option.is_ascii_lowercase() {
        true => Kind::Signed,
        false => Kind::Unsigned,
    };
    Ok(match option {
        b'b' | b'B' => (integer, 1),
        b'h' | b'H' => (integer, 2),
        b'l' | b'L' | b'T' => (integer, 8),
        b'i' | b'I' => match read_size(format, 4)? {
            size @ ..=MAX_INTEGER_BYTES => (integer, size),
            size => {
                return Err(Exit::Message(format!(
                    "integral size {size} is larger than limit of {MAX_INTEGER_BYTES}"
                )));
            }
        },
        b'f' => (Kind::Float, 4),
        b'd' => (Kind::Float, 8),
        b'x' => (Kind::Padding, 1),
        b'c' => (Kind::FixedString, read_size(format, 1)?),
        b's' => (Kind::NulTerminated, 0),
        _ => {
            let reason = format!("invalid format option '{}'", char::from(option));
            return Err(stack.bad_argument(1, &reason));
        }
    })
}

fn read_size(format: &mut &[u8], default: usize) -> Result<usize, Exit> {
    let end = format.iter().position(|byte| !byte.is_ascii_digit());
    let (digits, rest) = format.split_at(end.unwrap_or(format.len()));
    *format = rest;
    match String::from_utf8_lossy(digits).parse::<i32>() {
        Ok(size) => Ok(size as usize),
        Err(_) if digits.is_empty() => Ok(default),
        Err(_) => Err("integral size overflow".into()),
    }
}

fn pack(stack: &Stack<'_>) -> Result<i32, Exit> {
    let format = stack.string_argument(1)?;
    // In Redis a missing value is reported as nil.
    stack.push_nil();
    let (mut out, mut at) = (Buffer::new(stack), 1);
    for_each_field(stack, format, |field| {
        out.put(&[0; MAX_INTEGER_BYTES][..field.padding(out.len())])?;
        at += i32::from(!matches!(field.kind, Kind::Padding));
        match (field.kind, field.size) {
            (Kind::Padding, _) => out.put([0]),
            (Kind::NulTerminated, _) => {
                out.put(stack.string_argument(at)?)?;
                out.put([0])
            }
            (Kind::FixedString, 0) => out.put(stack.string_argument(at)?),
            (Kind::FixedString, size) => match stack.string_argument(at)?.get(..size) {
                Some(bytes) => out.put(bytes),
                // Redis reports the index of the following argument.
                None => Err(stack.bad_argument(at + 1, "string too short")),
            },
            _ => field.put_number(stack.number_argument(at)?, &mut out),
        }
    })?;
    out.finish().map(|()| 1)
}

/// Returns the unpacked values, followed by the position of the first unread byte.
fn unpack(stack: &Stack<'_>) -> Result<i32, Exit> {
    let (format, data) = (stack.string_argument(1)?, stack.string_argument(2)?);
    let position = usize::try_from(stack.integer_or(3, 1)?).unwrap_or(usize::MAX);
    let start = position.checked_sub(1);
    let mut at = start.ok_or_else(|| stack.bad_argument(3, "offset must be 1 or greater"))?;
    let too_short = || stack.bad_argument(2, "data string too short");
    if at > data.len() {
        return Err(too_short());
    }
    stack.set_top(2);
    for_each_field(stack, format, |field| {
        at = at.saturating_add(field.padding(at));
        let rest = data.get(at..).ok_or_else(too_short)?;
        let size = match (field.kind, field.size) {
            (Kind::NulTerminated, _) => {
                let end = rest.iter().position(|&byte| byte == 0);
                end.ok_or("unfinished string in data")? + 1
            }
            (Kind::FixedString, 0) => {
                let size = stack.number(-1).filter(|_| stack.top() > 2);
                let size = size.ok_or("format 'c0' needs a previous size")?;
                stack.pop(1);
                usize::try_from(size as i64).unwrap_or(usize::MAX)
            }
            (_, size) => size,
        };
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        at += size;
        reserve_result(stack)?;
        match field.kind {
            Kind::Padding => {}
            Kind::FixedString => stack.push_string(bytes)?,
            Kind::NulTerminated => stack.push_string(&bytes[..size - 1])?,
            _ => stack.push_number(field.read_number(bytes)),
        }
        Ok(())
    })?;
    reserve_result(stack)?;
    stack.push_number(at as f64 + 1.0);
    Ok(stack.top() - 2)
}

fn size(stack: &Stack<'_>) -> Result<i32, Exit> {
    let (format, mut total) = (stack.string_argument(1)?, 0u64);
    for_each_field(stack, format, |field| match (field.kind, field.size) {
        (Kind::NulTerminated, _) => Err(stack.bad_argument(1, "option 's' has no fixed size")),
        (Kind::FixedString, 0) => Err(stack.bad_argument(1, "option 'c0' has no fixed size")),
        (_, size) => {
            // The padding depends only on the low bits of the offset.
            total = total.saturating_add((field.padding(total as usize) + size) as u64);
            Ok(())
        }
    })?;
    stack.push_number(total as f64);
    Ok(1)
}
