//! Overrides for functions that coerce arbitrarily many string arguments to numbers.
//!
//! Thousands of arguments can be the same long string, and the originals would parse them all without checking the limits.
//! The overrides coerce the arguments first.

use std::iter;

use crate::stack::{Exit, Kind, NativeFn, Stack};

pub(super) const MATH: &[(&str, NativeFn)] = &[("max", coerce_all), ("min", coerce_all)];
pub(super) const STRING: &[(&str, NativeFn)] = &[("char", coerce_all), ("format", format)];

fn coerce_all(stack: &Stack<'_>) -> Result<i32, Exit> {
    for at in 1..=stack.top() {
        coerce(stack, at)?;
    }
    Err(Exit::CallOriginal)
}

fn format(stack: &Stack<'_>) -> Result<i32, Exit> {
    let template = stack.bytes(1).unwrap_or_default();
    stack.shared.charge_work(template.len())?;
    for (at, conversion) in (2..=stack.top()).zip(conversions(template)) {
        if !matches!(conversion, b's' | b'q') {
            coerce(stack, at)?;
        }
    }
    Err(Exit::CallOriginal)
}

/// Returns the conversion letter of each specifier that takes an argument. The original `format` rejects malformed
/// templates.
fn conversions(template: &[u8]) -> impl Iterator<Item = u8> {
    let mut bytes = template.iter().copied();
    iter::from_fn(move || {
        bytes.find(|&byte| byte == b'%')?;
        bytes.find(|&byte| byte == b'%' || byte.is_ascii_alphabetic())
    })
    .filter(|&conversion| conversion != b'%')
}

/// Replaces a numeric string with its value. Any other argument is left for the original to accept or reject.
fn coerce(stack: &Stack<'_>, at: i32) -> Result<(), Exit> {
    if stack.kind(at) == Kind::String {
        stack.shared.charge_work(stack.length(at))?;
        if let Some(number) = stack.number(at) {
            stack.push_number(number);
            stack.replace(at);
        }
    }
    Ok(())
}
