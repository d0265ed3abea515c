//! Overrides for protected calls, coroutines, `loadstring` and `collectgarbage`.

use crate::stack::{ALL_RESULTS, Exit, Kind, NativeFn, Stack, before_nul};

pub(super) const GLOBAL: &[(&str, NativeFn)] = &[
    ("pcall", pcall),
    ("xpcall", xpcall),
    ("loadstring", loadstring),
    ("collectgarbage", collectgarbage),
];

pub(super) const COROUTINE: &[(&str, NativeFn)] = &[("resume", resume)];

/// Replaces the error on top of the stack with its message, if it is an error reply.
pub(crate) fn unwrap_error(stack: &Stack<'_>) {
    if stack.kind(-1) == Kind::Table {
        match stack.get_field(-1, "err") {
            Kind::String | Kind::Number => stack.replace(-2),
            _ => stack.pop(1),
        }
    }
}

/// Returns whether a protected call succeeded. A Lua error stays on the stack; a stopped run propagates to the caller.
fn succeeded(outcome: Result<(), Exit>) -> Result<bool, Exit> {
    match outcome {
        Err(Exit::Raise) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}

fn pcall(stack: &Stack<'_>) -> Result<i32, Exit> {
    if stack.top() == 0 {
        return Err(stack.bad_argument(1, "value expected"));
    }
    stack.push_bool(true);
    stack.insert(1);
    if !succeeded(stack.call(stack.top() - 2, ALL_RESULTS, 0))? {
        unwrap_error(stack);
        stack.push_bool(false);
        stack.replace(1);
    }
    Ok(stack.top())
}

/// Runs the handler after the stack has unwound. Standard Lua runs it where the error is raised, which can be inside the
/// hook, where the limits could not interrupt it.
fn xpcall(stack: &Stack<'_>) -> Result<i32, Exit> {
    if stack.top() < 2 {
        return Err(stack.bad_argument(2, "value expected"));
    }
    stack.set_top(2);
    stack.push_bool(true);
    stack.push_copy(1);
    if succeeded(stack.call(0, ALL_RESULTS, 0))? {
        return Ok(stack.top() - 2);
    }
    stack.replace(3);
    if !succeeded(stack.call(1, 1, 0))? {
        stack.push_bytes("error in error handling");
    }
    stack.push_bool(false);
    stack.insert(-2);
    Ok(2)
}

fn resume(stack: &Stack<'_>) -> Result<i32, Exit> {
    // Switching threads resets the hook's instruction count.
    stack.shared.check_limits()?;
    let outcome = stack.in_thread(1, || {
        stack.push_copy(1);
        stack.insert(2);
        stack.push_original();
        stack.insert(2);
        stack.call(stack.top() - 2, ALL_RESULTS, 0)
    });
    outcome.ok_or_else(|| stack.bad_argument(1, "coroutine expected"))??;
    stack.shared.check_limits()?;
    Ok(stack.top() - 1)
}

fn loadstring(stack: &Stack<'_>) -> Result<i32, Exit> {
    let source = stack.string_argument(1)?;
    let name = match stack.kind(2) {
        Kind::Nil => source,
        _ => stack.string_argument(2)?,
    };
    if succeeded(stack.compile(source, name))? {
        return Ok(1);
    }
    stack.push_nil();
    stack.insert(-2);
    Ok(2)
}

/// Ignores the options that tune the garbage collector, because they would persist for later scripts.
fn collectgarbage(stack: &Stack<'_>) -> Result<i32, Exit> {
    stack.shared.check_limits()?;
    match stack.bytes(1).map(before_nul) {
        Some(b"stop" | b"setpause" | b"setstepmul") => {
            stack.push_number(0.0);
            Ok(1)
        }
        _ => Err(Exit::CallOriginal),
    }
}
