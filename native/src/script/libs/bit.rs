//! `bit`: operations on numbers as 32-bit integers. Results are signed.

use std::ops::{BitAnd, BitOr, BitXor, Not};

use mlua::{Lua, Result, Table};

use super::call::{Call, define};

type Unary = fn(u32) -> u32;
type Binary = fn(u32, u32) -> u32;

const UNARY: [(&str, Unary); 3] = [
    ("tobit", |bits| bits),
    ("bnot", u32::not),
    ("bswap", u32::swap_bytes),
];
const VARIADIC: [(&str, Binary); 3] = [
    ("band", u32::bitand),
    ("bor", u32::bitor),
    ("bxor", u32::bitxor),
];
const SHIFTS: [(&str, Binary); 5] = [
    ("lshift", u32::wrapping_shl),
    ("rshift", u32::wrapping_shr),
    ("arshift", |bits, by| (bits as i32).wrapping_shr(by) as u32),
    ("rol", u32::rotate_left),
    ("ror", u32::rotate_right),
];

pub fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    for (name, apply) in UNARY {
        define(lua, &library, name, move |call| {
            Ok(apply(bits(call, 1)?) as i32)
        })?;
    }
    for (name, apply) in VARIADIC {
        define(lua, &library, name, move |call| {
            let mut result = bits(call, 1)?;
            for at in (2..=call.arguments.len()).rev() {
                result = apply(result, bits(call, at)?);
            }
            Ok(result as i32)
        })?;
    }
    for (name, apply) in SHIFTS {
        define(lua, &library, name, move |call| {
            Ok(apply(bits(call, 1)?, bits(call, 2)?) as i32)
        })?;
    }
    define(lua, &library, "tohex", tohex)?;
    Ok(library)
}

/// The low 32 bits of an argument, rounded to the nearest integer.
fn bits(call: &Call<'_>, at: usize) -> Result<u32> {
    // After adding this, the integer is in the low bits of the mantissa, in two's complement.
    const BIAS: f64 = (3u64 << 51) as f64;
    Ok((call.number(at)? + BIAS).to_bits() as u32)
}

/// Up to eight digits; a negative count asks for capitals.
fn tohex(call: &Call<'_>) -> Result<String> {
    let mut text = format!("{:08x}", bits(call, 1)?);
    let digits = if call.arguments.len() < 2 {
        8
    } else {
        bits(call, 2)? as i32
    };
    if digits < 0 {
        text.make_ascii_uppercase();
    }
    Ok(text.split_off(text.len().saturating_sub(digits.unsigned_abs() as usize)))
}
