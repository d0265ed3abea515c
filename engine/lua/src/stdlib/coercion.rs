//! The functions that convert any number of string arguments to numbers.
//!
//! Thousands of arguments can be the same long string, and the originals would parse them all without checking the
//! limits. These convert the arguments first.

use std::iter;

use crate::stack::{Exit, Kind, Native, Stack};

pub(super) const MATH: &[(&str, Native)] = &[("max", coerce_all), ("min", coerce_all)];
pub(super) const STRING: &[(&str, Native)] = &[("char", coerce_all), ("format", format)];

fn coerce_all(stack: &Stack<'_>) -> Result<i32, Exit> {
    for at in 1..=stack.top() {
        coerce(stack, at)?;
    }
    Err(Exit::Original)
}

fn format(stack: &Stack<'_>) -> Result<i32, Exit> {
    let template = stack.bytes(1).unwrap_or_default();
    stack.shared.work(template.len())?;
    for (at, conversion) in (2..=stack.top()).zip(conversions(template)) {
        if !matches!(conversion, b's' | b'q') {
            coerce(stack, at)?;
        }
    }
    Err(Exit::Original)
}

/// The letter of each specifier that takes an argument. The original rejects a malformed template.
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
        stack.shared.work(stack.length(at))?;
        if let Some(number) = stack.number(at) {
            stack.push_number(number);
            stack.replace(at);
        }
    }
    Ok(())
}
