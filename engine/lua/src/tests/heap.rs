//! The allocator of the unit tests, which counts each thread's memory.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static BYTES: Cell<isize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<isize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(old: usize, new: usize) {
    BYTES.set(BYTES.get().wrapping_add(new as isize - old as isize));
    PEAK_BYTES.set(PEAK_BYTES.get().max(BYTES.get()));
}

// SAFETY: every call goes unchanged to the system's allocator, and counting allocates nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        // SAFETY: as above.
        unsafe { System.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(layout.size(), size);
        // SAFETY: as above.
        unsafe { System.realloc(block, layout, size) }
    }
}

/// What some work has added to its thread's memory.
pub(super) struct Usage {
    pub(super) peak_bytes: isize,
    pub(super) left_bytes: isize,
}

pub(super) fn measure(work: impl FnOnce()) -> Usage {
    let before = BYTES.get();
    PEAK_BYTES.set(before);
    work();
    Usage {
        peak_bytes: PEAK_BYTES.get() - before,
        left_bytes: BYTES.get() - before,
    }
}
