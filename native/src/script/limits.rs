//! When a run has to stop.
//!
//! Three places ask: the interpreter's hook, its allocator, and every native function that loops. Once a run has
//! stopped, every further instruction raises an error, so no `pcall` can keep it going.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use super::interpreter::Shared;

/// The work between two looks at the clock, in bytes handled or steps taken.
const WORK_PER_CHECK: usize = 64 << 10;

const HOOK_INSTRUCTIONS_MAX: u64 = 1000;

/// What one run may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits<'a> {
    /// How long it may take.
    pub time: Duration,
    /// How much memory it may allocate, uncollected garbage and its reply included.
    pub memory_bytes: usize,
    /// Another thread sets this to end it.
    pub kill: Option<&'a AtomicBool>,
}

impl Limits<'_> {
    /// For compiling a script or loading a library. The time is that of Redis's FUNCTION LOAD.
    pub(super) const LOADING: Self = Self {
        time: Duration::from_millis(500),
        memory_bytes: 256 << 20,
        kill: None,
    };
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
    used_bytes: Cell<usize>,
    /// The size of the largest string or table that the VM has ever had.
    largest_block: Cell<usize>,
    bytes_max: Cell<Option<usize>>,
    deadline: Cell<Option<Instant>>,
    /// How late the run may notice that it has to stop.
    tolerance_ns: Cell<u64>,
    work: Cell<usize>,
    stopped: Cell<Option<Stopped>>,
}

impl Budget {
    pub(super) fn begin(&self, limits: &Limits<'_>) {
        self.bytes_max
            .set(self.used_bytes().checked_add(limits.memory_bytes));
        self.deadline.set(Instant::now().checked_add(limits.time));
        self.tolerance_ns
            .set(limits.time.min(Duration::from_secs(1)).as_nanos() as u64);
        self.stopped.set(None);
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.get()
    }

    pub(super) fn largest_block(&self) -> usize {
        self.largest_block.get()
    }

    /// Records that a block has changed its size.
    #[inline]
    pub(super) fn resized(&self, old: usize, new: usize) {
        self.used_bytes
            .set(self.used_bytes().saturating_sub(old) + new);
        self.largest_block.set(self.largest_block().max(new));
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

    /// Checks that there is room for `bytes` besides the VM's own memory.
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
        } else if budget
            .deadline
            .get()
            .is_some_and(|deadline| Instant::now() >= deadline)
        {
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
            Ok(())
        } else {
            self.check()
        }
    }
}

/// Checks all limits for a function written with `mlua`, which holds `extra_bytes` outside the VM.
pub(super) fn check(lua: &mlua::Lua, extra_bytes: usize) -> mlua::Result<()> {
    let Some(shared) = lua.app_data_ref::<Rc<Shared>>() else {
        return Ok(());
    };
    let outcome = shared.check().and(shared.budget.afford(extra_bytes));
    outcome.map_err(|_| mlua::Error::runtime("the script was stopped"))
}
