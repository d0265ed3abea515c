//! `os.clock`, the only function of Lua's `os` that scripts may use.

use std::sync::LazyLock;
use std::time::Instant;

use crate::limits::thread_time;
use crate::stack::{Exit, Stack};

/// Returns the thread's CPU time in seconds. The process's would include the work of other clients.
pub(super) fn clock(stack: &Stack<'_>) -> Result<i32, Exit> {
    static FIRST_CALL: LazyLock<Instant> = LazyLock::new(Instant::now);
    let time = thread_time().unwrap_or_else(|| FIRST_CALL.elapsed());
    stack.push_number(time.as_secs_f64());
    Ok(1)
}
