//! `os.clock`, the only function of Lua's `os` that scripts may use.

use crate::clock::{now, thread_time};
use crate::stack::{Exit, Stack};

/// Returns the thread's CPU time in seconds. Process CPU time would include work for other clients.
pub(super) fn clock(stack: &Stack<'_>) -> Result<i32, Exit> {
    let time = thread_time().unwrap_or_else(now);
    stack.push_number(time.as_secs_f64());
    Ok(1)
}
