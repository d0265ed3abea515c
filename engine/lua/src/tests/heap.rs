//! A global allocator for the unit tests that tracks each thread's heap usage.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static BYTES: Cell<isize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<isize> = const { Cell::new(0) };
}

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn record_resize(old: usize, new: usize) {
    BYTES.set(BYTES.get().wrapping_add(new as isize - old as isize));
    PEAK_BYTES.set(PEAK_BYTES.get().max(BYTES.get()));
}

// SAFETY: every call is forwarded unchanged to the system allocator, and counting does not allocate.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record_resize(0, layout.size());
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        record_resize(0, layout.size());
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        record_resize(layout.size(), 0);
        // SAFETY: as above.
        unsafe { System.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        record_resize(layout.size(), size);
        // SAFETY: as above.
        unsafe { System.realloc(block, layout, size) }
    }
}

/// Heap growth of the current thread during [`measure`].
pub(super) struct Usage {
    pub(super) peak_bytes: isize,
    pub(super) retained_bytes: isize,
}

pub(super) fn measure(work: impl FnOnce()) -> Usage {
    let before = BYTES.get();
    PEAK_BYTES.set(before);
    work();
    Usage {
        peak_bytes: PEAK_BYTES.get() - before,
        retained_bytes: BYTES.get() - before,
    }
}
