//! When a run has to stop.
//!
//! Three places ask: the interpreter's hook, its allocator, and every native function that loops. Once a run has
//! stopped, every further instruction raises an error, so no `pcall` can keep it going.

use std::cell::Cell;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::clock::{self, thread_time};
use super::interpreter::Shared;

/// The work between two looks at the clock, in bytes handled or steps taken.
const WORK_PER_CHECK: usize = 64 << 10;

const HOOK_INSTRUCTIONS_MAX: u64 = 1000;

/// A block of this size stops the run under any limit. Lua raises an error when a table's hash part would outgrow
/// 2^26 nodes, even in a native function; a table gets that far only after it has taken such a block.
const BLOCK_BYTES_MAX: usize = 1 << 31;

/// Caps the memory limit where addresses have 32 bits: a stopped run may still double a block, which has to fit.
const MAX_RUN_BYTES: usize = usize::MAX / 8;

/// Processor time does not pass while a run waits, for the disk or for a processor. So that one that mostly waits ends
/// too, it is stopped after this multiple of its processor time, but not before [`ELAPSED_TIME_MIN`].
const ELAPSED_TIME_FACTOR: u32 = 20;
const ELAPSED_TIME_MIN: Duration = Duration::from_secs(60);

/// What one run may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits<'a> {
    /// How long it may take by the clock.
    pub time: Duration,
    /// How much processor time its thread may use, if that is limited separately.
    pub processor_time: Option<Duration>,
    /// How much memory it may allocate, uncollected garbage, its messages and its reply included.
    pub memory_bytes: usize,
    /// Another thread sets this to end it.
    pub kill: Option<&'a AtomicBool>,
}

impl Limits<'_> {
    /// For compiling a script or loading a library. The time is that of Redis's FUNCTION LOAD.
    pub(super) fn loading() -> Self {
        Self::new(Duration::from_millis(500), 256 << 20)
    }

    /// Limits by processor time, which does not depend on how busy the host is.
    /// A busy host must not make a script fail.
    pub fn new(processor_time: Duration, memory_bytes: usize) -> Self {
        Self {
            time: processor_time
                .saturating_mul(ELAPSED_TIME_FACTOR)
                .max(ELAPSED_TIME_MIN),
            processor_time: Some(processor_time),
            memory_bytes,
            kill: None,
        }
    }
}

/// Why a run was ended from outside. A script cannot catch this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// The host ended it in a call.
    Host,
    /// The kill flag was set.
    Killed,
    /// It took too long.
    Time,
    /// It took too much memory.
    Memory,
}

/// What a VM uses, and what the current run may use.
#[derive(Default)]
pub(super) struct Budget {
    /// The blocks of Lua, and what native functions and the host hold for the run.
    used_bytes: Cell<usize>,
    /// The host's part of that.
    host_bytes: Cell<usize>,
    /// The size of the largest string or table that the VM has ever asked for.
    largest_block: Cell<usize>,
    bytes_max: Cell<Option<usize>>,
    deadline: Cell<Option<Duration>>,
    /// The reading of the thread's processor clock at which the run has to stop.
    processor_deadline: Cell<Option<Duration>>,
    /// The earliest moment at which a deadline can have passed. Reading the processor clock takes a system call.
    next_reading: Cell<Option<Duration>>,
    /// How late the run may notice that it has to stop.
    tolerance_ns: Cell<u64>,
    work: Cell<usize>,
    stopped: Cell<Option<Stopped>>,
}

impl Budget {
    pub(super) fn begin(&self, limits: &Limits<'_>) {
        self.bytes_max.set(
            self.used_bytes()
                .checked_add(limits.memory_bytes.min(MAX_RUN_BYTES)),
        );
        let time = limits
            .time
            .min(limits.processor_time.unwrap_or(Duration::MAX));
        let now = clock::now();
        self.deadline.set(now.checked_add(limits.time));
        self.processor_deadline.set(
            limits
                .processor_time
                .and_then(|time| thread_time()?.checked_add(time)),
        );
        self.next_reading.set(now.checked_add(time));
        self.tolerance_ns
            .set(time.min(Duration::from_secs(1)).as_nanos() as u64);
        self.stopped.set(None);
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.get()
    }

    pub(super) fn largest_block(&self) -> usize {
        self.largest_block.get()
    }

    /// Records that the memory which something holds has changed its size.
    #[inline]
    pub(super) fn held(&self, old: usize, new: usize) {
        self.used_bytes
            .set(self.used_bytes().saturating_sub(old) + new);
    }

    /// Records how much the host holds for the run.
    pub(super) fn held_by_host(&self, bytes: usize) {
        self.held(self.host_bytes.replace(bytes), bytes);
    }

    /// Records that Lua asks for a block. Returns whether it is the largest so far.
    #[inline]
    pub(super) fn record_block(&self, bytes: usize) -> bool {
        if bytes <= self.largest_block() {
            return false;
        }
        self.largest_block.set(bytes);
        if bytes >= BLOCK_BYTES_MAX {
            self.stop(Stopped::Memory);
        }
        true
    }

    fn is_out_of_time(&self) -> bool {
        let now = clock::now();
        if self.next_reading.get().is_none_or(|next| now < next) {
            return false;
        }
        // Where the system has no processor clock for threads, the elapsed time stands in for it.
        let processor_deadline = self.processor_deadline.get();
        let left = processor_deadline.and_then(|end| end.checked_sub(thread_time()?));
        let next = left.and_then(|left| now.checked_add(left));
        let next = next.map(|next| next.min(self.deadline.get().unwrap_or(next)));
        self.next_reading.set(next.or(Some(now)));
        next.is_none_or(|next| next <= now)
    }

    /// The instructions between two calls of the hook. One instruction can take a nanosecond for each byte of a string
    /// or table, so there are fewer once a large one exists.
    pub(super) fn hook_instructions(&self) -> i32 {
        match self.status() {
            Ok(()) => (self.tolerance_ns.get() / self.largest_block().max(1) as u64)
                .clamp(1, HOOK_INSTRUCTIONS_MAX) as i32,
            Err(_) => 1,
        }
    }

    #[inline]
    pub(super) fn status(&self) -> Result<(), Stopped> {
        self.stopped.get().map_or(Ok(()), Err)
    }

    /// Stops the run. The first reason counts.
    pub(super) fn stop(&self, reason: Stopped) {
        self.stopped.set(self.stopped.get().or(Some(reason)));
    }

    /// Checks that there is room for `bytes` besides what is held already.
    #[inline]
    pub(super) fn afford(&self, bytes: usize) -> Result<(), Stopped> {
        if self
            .bytes_max
            .get()
            .is_some_and(|most| self.used_bytes().saturating_add(bytes) > most)
        {
            self.stop(Stopped::Memory);
        }
        self.status()
    }
}

impl Shared {
    /// Looks at the kill flag and the clock.
    pub(super) fn check(&self) -> Result<(), Stopped> {
        let budget = &self.budget;
        budget.work.set(0);
        if self.is_killed() {
            budget.stop(Stopped::Killed);
        } else if budget.is_out_of_time() {
            budget.stop(Stopped::Time);
        }
        budget.status()
    }

    /// Counts work that the hook does not see, and [checks](Self::check) now and then.
    #[inline]
    pub(super) fn work(&self, amount: usize) -> Result<(), Stopped> {
        let work = self.budget.work.get().saturating_add(amount);
        self.budget.work.set(work);
        if work < WORK_PER_CHECK {
            self.budget.status()
        } else {
            self.check()
        }
    }
}
