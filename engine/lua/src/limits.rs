//! Time and memory limits of a script run.
//!
//! The limits are checked by the interpreter's hook, its allocator, and every native function that loops. Once a run is
//! stopped, every further instruction raises an error, so `pcall` cannot keep it running.

use std::cell::Cell;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::clock::{self, thread_time};
use super::interpreter::Shared;

/// Work units (bytes processed or loop iterations) between two checks of the clock.
const WORK_PER_CHECK: usize = 64 << 10;

const MAX_HOOK_INSTRUCTIONS: u64 = 1000;

/// An allocation of at least this size stops the run, regardless of the memory limit. This prevents the error that Lua
/// raises, even inside a native function, when a table's hash part would exceed 2^26 slots: a growing table makes an
/// allocation of this size first.
const MAX_BLOCK_BYTES: usize = 1 << 31;

/// Caps the memory limit on 32-bit targets: a stopped run may still double a block, which must fit in the address space.
const MAX_RUN_BYTES: usize = usize::MAX / 8;

/// The elapsed time limit as a multiple of the CPU time limit; the result is at least [`MIN_ELAPSED_TIME`]. It bounds runs
/// that wait for the disk or the scheduler, and so use no CPU time.
const ELAPSED_TIME_FACTOR: u32 = 20;
const MIN_ELAPSED_TIME: Duration = Duration::from_secs(60);

/// Resource limits for one run of a script.
#[derive(Clone, Copy, Debug)]
pub struct Limits<'a> {
    /// Maximum elapsed time.
    pub time: Duration,
    /// Maximum CPU time of the thread, if limited separately.
    pub cpu_time: Option<Duration>,
    /// Maximum memory to allocate, including uncollected garbage, the script's messages and its reply.
    pub memory_bytes: usize,
    /// A flag that another thread sets to kill the script.
    pub kill: Option<&'a AtomicBool>,
}

impl Limits<'_> {
    /// Limits for compiling a script or loading a library. The time limit matches Redis's `FUNCTION LOAD`.
    pub(super) fn for_loading() -> Self {
        Self::new(Duration::from_millis(500), 256 << 20)
    }

    /// Creates limits based on CPU time, so that load on the machine does not make a script fail.
    pub fn new(cpu_time: Duration, memory_bytes: usize) -> Self {
        let time = cpu_time.saturating_mul(ELAPSED_TIME_FACTOR);
        Self {
            time: time.max(MIN_ELAPSED_TIME),
            cpu_time: Some(cpu_time),
            memory_bytes,
            kill: None,
        }
    }
}

/// The reason why a run was terminated. Scripts cannot catch this error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The host stopped the script during a command.
    Host,
    /// The kill flag was set.
    Killed,
    /// The time limit was exceeded.
    Time,
    /// The memory limit was exceeded.
    Memory,
}

/// A VM's resource usage, and the limits of the current run.
#[derive(Default)]
pub(super) struct Budget {
    /// Lua's allocations, plus the memory that native functions and the host hold for the run.
    used_bytes: Cell<usize>,
    /// The host's share of `used_bytes`.
    host_bytes: Cell<usize>,
    /// Size of the largest allocation, for a string or table, that the VM has ever requested.
    largest_block: Cell<usize>,
    max_bytes: Cell<Option<usize>>,
    deadline: Cell<Option<Duration>>,
    /// The thread CPU time at which the run must stop.
    cpu_deadline: Cell<Option<Duration>>,
    /// The earliest time at which a deadline can expire. Until then, checks skip the system call that reads the CPU clock.
    next_deadline_check: Cell<Option<Duration>>,
    /// Acceptable delay in detecting that the run must stop.
    tolerance_ns: Cell<u64>,
    work_since_check: Cell<usize>,
    stop_reason: Cell<Option<StopReason>>,
}

impl Budget {
    pub(super) fn begin(&self, limits: &Limits<'_>) {
        let run_bytes = limits.memory_bytes.min(MAX_RUN_BYTES);
        self.max_bytes.set(self.used_bytes().checked_add(run_bytes));
        let time = limits.time.min(limits.cpu_time.unwrap_or(Duration::MAX));
        let now = clock::now();
        self.deadline.set(now.checked_add(limits.time));
        let cpu_deadline = |time| thread_time()?.checked_add(time);
        self.cpu_deadline
            .set(limits.cpu_time.and_then(cpu_deadline));
        self.next_deadline_check.set(now.checked_add(time));
        self.tolerance_ns
            .set(time.min(Duration::from_secs(1)).as_nanos() as u64);
        self.stop_reason.set(None);
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.get()
    }

    pub(super) fn largest_block(&self) -> usize {
        self.largest_block.get()
    }

    /// Records that an allocation changed from `old` to `new` bytes.
    #[inline]
    pub(super) fn record_resize(&self, old: usize, new: usize) {
        self.used_bytes
            .set(self.used_bytes().saturating_sub(old) + new);
    }

    /// Records how much memory the host holds for the run.
    pub(super) fn set_host_bytes(&self, bytes: usize) {
        self.record_resize(self.host_bytes.replace(bytes), bytes);
    }

    /// Records an allocation request from Lua. Returns whether it is the largest so far.
    #[inline]
    pub(super) fn record_block(&self, bytes: usize) -> bool {
        if bytes <= self.largest_block() {
            return false;
        }
        self.largest_block.set(bytes);
        if bytes >= MAX_BLOCK_BYTES {
            self.stop(StopReason::Memory);
        }
        true
    }

    fn is_out_of_time(&self) -> bool {
        let now = clock::now();
        if self.next_deadline_check.get().is_none_or(|next| now < next) {
            return false;
        }
        // On platforms without a per-thread CPU clock, elapsed time is used instead.
        let cpu_deadline = self.cpu_deadline.get();
        let remaining = cpu_deadline.and_then(|end| end.checked_sub(thread_time()?));
        let next = remaining.and_then(|remaining| now.checked_add(remaining));
        let next = next.map(|next| next.min(self.deadline.get().unwrap_or(next)));
        self.next_deadline_check.set(next.or(Some(now)));
        next.is_none_or(|next| next <= now)
    }

    /// Returns the number of instructions between hook calls. One instruction can take a nanosecond per byte of a string or
    /// table, so the interval shrinks once a large one exists.
    pub(super) fn hook_instructions(&self) -> i32 {
        match self.status() {
            Ok(()) => (self.tolerance_ns.get() / self.largest_block().max(1) as u64)
                .clamp(1, MAX_HOOK_INSTRUCTIONS) as i32,
            Err(_) => 1,
        }
    }

    #[inline]
    pub(super) fn status(&self) -> Result<(), StopReason> {
        self.stop_reason.get().map_or(Ok(()), Err)
    }

    /// Stops the run. Only the first reason is kept.
    pub(super) fn stop(&self, reason: StopReason) {
        self.stop_reason.update(|first| first.or(Some(reason)));
    }

    /// Checks that `bytes` more would fit in the memory limit, and stops the run if not.
    #[inline]
    pub(super) fn check_memory(&self, bytes: usize) -> Result<(), StopReason> {
        let is_exceeded = |limit| self.used_bytes().saturating_add(bytes) > limit;
        if self.max_bytes.get().is_some_and(is_exceeded) {
            self.stop(StopReason::Memory);
        }
        self.status()
    }
}

impl Shared {
    /// Checks the kill flag and the time limit.
    pub(super) fn check_limits(&self) -> Result<(), StopReason> {
        let budget = &self.budget;
        budget.work_since_check.set(0);
        if self.is_killed() {
            budget.stop(StopReason::Killed);
        } else if budget.is_out_of_time() {
            budget.stop(StopReason::Time);
        }
        budget.status()
    }

    /// Charges work done outside Lua code, where the hook does not run, and periodically calls [`Self::check_limits`].
    #[inline]
    pub(super) fn charge_work(&self, amount: usize) -> Result<(), StopReason> {
        let work = self.budget.work_since_check.get().saturating_add(amount);
        self.budget.work_since_check.set(work);
        if work < WORK_PER_CHECK {
            self.budget.status()
        } else {
            self.check_limits()
        }
    }
}
