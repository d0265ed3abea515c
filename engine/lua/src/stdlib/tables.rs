//! Overrides for functions that use raw table access, and so must handle read-only tables explicitly.

use crate::stack::{Exit, Kind, NativeFn, Stack};
use crate::vm::RegistrySlot;

pub(super) const GLOBAL: &[(&str, NativeFn)] = &[
    ("pairs", pairs),
    ("rawget", rawget),
    ("rawset", delegate_if_writable),
    ("setmetatable", delegate_if_writable),
    ("unpack", unpack),
];

pub(super) const TABLE: &[(&str, NativeFn)] =
    &[("insert", insert), ("remove", remove), ("sort", sort)];

/// Work units charged for moving one element. A table with a few dozen elements can have a length of a billion.
const MOVE_WORK: usize = 64;

/// If the first argument is a read-only proxy, replaces it with its backing table and returns `true`.
fn unwrap_read_only(stack: &Stack<'_>) -> bool {
    let top = stack.top();
    if top == 0 || !stack.push_metatable(1) {
        return false;
    }
    RegistrySlot::BackingTables.push(stack);
    stack.push_copy(1);
    // The map of backing tables does not exist yet while the sandbox is being built.
    let is_read_only = stack.kind(-2) == Kind::Table && stack.get(-2) == Kind::Table;
    if is_read_only {
        stack.replace(1);
    }
    stack.set_top(top);
    is_read_only
}

fn check_writable(stack: &Stack<'_>) -> Result<(), Exit> {
    if unwrap_read_only(stack) {
        stack.push_bytes("Attempt to modify a readonly table");
        return Err(Exit::Raise);
    }
    Ok(())
}

fn delegate_if_writable(stack: &Stack<'_>) -> Result<i32, Exit> {
    check_writable(stack).and(Err(Exit::CallOriginal))
}

fn rawget(stack: &Stack<'_>) -> Result<i32, Exit> {
    unwrap_read_only(stack);
    Err(Exit::CallOriginal)
}

/// Iterates over a copy of a read-only table, because `pairs` returns the table to its caller.
fn pairs(stack: &Stack<'_>) -> Result<i32, Exit> {
    if unwrap_read_only(stack) {
        stack.set_top(1);
        stack.push_table(0, 0);
        stack.for_each(1, || {
            stack.set(2);
            Ok(())
        })?;
        stack.replace(1);
    }
    Err(Exit::CallOriginal)
}

/// The length of the first argument, which must be a table.
fn length(stack: &Stack<'_>) -> Result<i32, Exit> {
    match stack.kind(1) {
        Kind::Table => Ok(stack.length(1).min(i32::MAX as usize - 1) as i32),
        _ => Err(stack.wrong_type(1, "table")),
    }
}

/// Overrides Lua's `unpack`, whose result count can overflow (CVE-2025-46817).
fn unpack(stack: &Stack<'_>) -> Result<i32, Exit> {
    let len = length(stack)?;
    let (first, last) = (stack.integer_or(2, 1)?, stack.integer_or(3, len)?);
    let count = last.saturating_sub(first).saturating_add(1).max(0);
    let reserved = stack.reserve(count);
    reserved.map_err(|_| "too many results to unpack")?;
    for index in first..=last {
        stack.get_element(1, index);
    }
    Ok(count)
}

fn move_element(stack: &Stack<'_>, from: i32, to: i32) -> Result<(), Exit> {
    stack.get_element(1, from);
    stack.set_element(1, to);
    Ok(stack.shared.charge_work(MOVE_WORK)?)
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

/// A read-only table has length 0, so neither `remove` nor `sort` can modify one.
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

/// Routes every comparison through a Lua function, so that the hook runs during the sort.
fn sort(stack: &Stack<'_>) -> Result<i32, Exit> {
    length(stack)?;
    if matches!(stack.kind(2), Kind::Nil | Kind::Function) {
        stack.set_top(2);
        RegistrySlot::WrapComparator.push(stack);
        stack.insert(2);
        stack.call(1, 1, 0)?;
    }
    Err(Exit::CallOriginal)
}
