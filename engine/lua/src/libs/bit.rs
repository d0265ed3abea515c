//! `bit`: bitwise operations on 32-bit integers. Results are signed.

use std::ops::{BitAnd, BitOr, BitXor, Not};

use crate::stack::{Exit, Stack};

pub fn push_library(stack: &Stack<'_>) {
    stack.push_table(0, 0);
    stack.define(&[
        ("tobit", |stack| unary(stack, |bits| bits)),
        ("bnot", |stack| unary(stack, u32::not)),
        ("bswap", |stack| unary(stack, u32::swap_bytes)),
        ("band", |stack| variadic(stack, u32::bitand)),
        ("bor", |stack| variadic(stack, u32::bitor)),
        ("bxor", |stack| variadic(stack, u32::bitxor)),
        ("lshift", |stack| shift(stack, u32::wrapping_shl)),
        ("rshift", |stack| shift(stack, u32::wrapping_shr)),
        ("arshift", |stack| {
            shift(stack, |bits, by| (bits as i32).wrapping_shr(by) as u32)
        }),
        ("rol", |stack| shift(stack, u32::rotate_left)),
        ("ror", |stack| shift(stack, u32::rotate_right)),
        ("tohex", tohex),
    ]);
}

fn unary(stack: &Stack<'_>, apply: fn(u32) -> u32) -> Result<i32, Exit> {
    push_result(stack, apply(bits_argument(stack, 1)?))
}

fn variadic(stack: &Stack<'_>, apply: fn(u32, u32) -> u32) -> Result<i32, Exit> {
    let mut accumulator = bits_argument(stack, 1)?;
    for at in (2..=stack.top()).rev() {
        accumulator = apply(accumulator, bits_argument(stack, at)?);
    }
    push_result(stack, accumulator)
}

fn shift(stack: &Stack<'_>, apply: fn(u32, u32) -> u32) -> Result<i32, Exit> {
    let bits = bits_argument(stack, 1)?;
    push_result(stack, apply(bits, bits_argument(stack, 2)?))
}

fn push_result(stack: &Stack<'_>, bits: u32) -> Result<i32, Exit> {
    stack.push_number((bits as i32).into());
    Ok(1)
}

/// Rounds an argument to the nearest integer and returns its low 32 bits.
fn bits_argument(stack: &Stack<'_>, at: i32) -> Result<u32, Exit> {
    // Adding this bias leaves the integer in the low bits of the mantissa, in two's complement.
    const BIAS: f64 = (3u64 << 51) as f64;
    Ok((stack.number_argument(at)? + BIAS).to_bits() as u32)
}

/// Formats a number as up to eight hex digits. A negative digit count selects upper case.
fn tohex(stack: &Stack<'_>) -> Result<i32, Exit> {
    let mut text = format!("{:08x}", bits_argument(stack, 1)?);
    let digits = match stack.top() {
        ..2 => 8,
        _ => bits_argument(stack, 2)? as i32,
    };
    if digits < 0 {
        text.make_ascii_uppercase();
    }
    stack.push_bytes(&text[text.len().saturating_sub(digits.unsigned_abs() as usize)..]);
    Ok(1)
}
