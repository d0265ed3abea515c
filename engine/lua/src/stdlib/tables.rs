//! The functions that access tables raw, and so have to know which are read-only.

use crate::stack::{Exit, Kind, Native, Stack};
use crate::vm::Kept;

pub(super) const GLOBAL: &[(&str, Native)] = &[
    ("pairs", pairs),
    ("rawget", rawget),
    ("rawset", unless_read_only),
    ("setmetatable", unless_read_only),
    ("unpack", unpack),
];

pub(super) const TABLE: &[(&str, Native)] =
    &[("insert", insert), ("remove", remove), ("sort", sort)];

/// The work of moving one element. A table with a few dozen elements can have a length of a billion.
const MOVE_WORK: usize = 64;

/// If the first argument is a read-only table, replaces it by the table behind it.
fn reveal(stack: &Stack<'_>) -> bool {
    let top = stack.top();
    if top == 0 || !stack.push_metatable(1) {
        return false;
    }
    Kept::Contents.push(stack);
    stack.push_copy(1);
    // The table of contents is not there while the sandbox is being built.
    let is_read_only = stack.kind(-2) == Kind::Table && stack.get(-2) == Kind::Table;
    if is_read_only {
        stack.replace(1);
    }
    stack.set_top(top);
    is_read_only
}

fn check_writable(stack: &Stack<'_>) -> Result<(), Exit> {
    if reveal(stack) {
        stack.push_bytes("Attempt to modify a readonly table");
        return Err(Exit::Raise);
    }
    Ok(())
}

fn unless_read_only(stack: &Stack<'_>) -> Result<i32, Exit> {
    check_writable(stack).and(Err(Exit::Original))
}

fn rawget(stack: &Stack<'_>) -> Result<i32, Exit> {
    reveal(stack);
    Err(Exit::Original)
}

/// `pairs` returns its table, so it gets a copy of a read-only one.
fn pairs(stack: &Stack<'_>) -> Result<i32, Exit> {
    if reveal(stack) {
        stack.set_top(1);
        stack.push_table(0, 0);
        stack.for_each(1, || {
            stack.set(2);
            Ok(())
        })?;
        stack.replace(1);
    }
    Err(Exit::Original)
}

/// The length of the first argument, which must be a table.
fn length(stack: &Stack<'_>) -> Result<i32, Exit> {
    match stack.kind(1) {
        Kind::Table => Ok(stack.length(1).min(i32::MAX as usize - 1) as i32),
        _ => Err(stack.wrong_type(1, "table")),
    }
}

/// Lua's own overflows when it counts the results (CVE-2025-46817).
fn unpack(stack: &Stack<'_>) -> Result<i32, Exit> {
    let len = length(stack)?;
    let (first, last) = (stack.integer_or(2, 1)?, stack.integer_or(3, len)?);
    let count = last.saturating_sub(first).saturating_add(1).max(0);
    stack
        .reserve(count)
        .map_err(|_| "too many results to unpack")?;
    for index in first..=last {
        stack.get_element(1, index);
    }
    Ok(count)
}

fn move_element(stack: &Stack<'_>, from: i32, to: i32) -> Result<(), Exit> {
    stack.get_element(1, from);
    stack.set_element(1, to);
    Ok(stack.shared.work(MOVE_WORK)?)
}

fn insert(stack: &Stack<'_>) -> Result<i32, Exit> {
    let end = length(stack)? + 1;
    check_writable(stack)?;
    let position = match stack.top() {
        2 => end,
        3 => stack.integer_argument(2)?,
        _ => return Err("wrong number of arguments to 'insert'".into()),
    };
    (position..end)
        .rev()
        .try_for_each(|index| move_element(stack, index, index + 1))?;
    stack.set_element(1, position);
    Ok(0)
}

/// A read-only table has the length 0, so neither this nor `sort` can change one.
fn remove(stack: &Stack<'_>) -> Result<i32, Exit> {
    let last = length(stack)?;
    let position = stack.integer_or(2, last)?;
    if !(1..=last).contains(&position) {
        return Ok(0);
    }
    stack.get_element(1, position);
    (position..last).try_for_each(|index| move_element(stack, index + 1, index))?;
    stack.push_nil();
    stack.set_element(1, last);
    Ok(1)
}

/// Every comparison goes through a Lua function, in which the hook runs.
fn sort(stack: &Stack<'_>) -> Result<i32, Exit> {
    length(stack)?;
    if matches!(stack.kind(2), Kind::Nil | Kind::Function) {
        stack.set_top(2);
        Kept::Comparison.push(stack);
        stack.insert(2);
        stack.call(1, 1, 0)?;
    }
    Err(Exit::Original)
}
