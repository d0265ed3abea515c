//! Grows the module's memory in large steps.
//!
//! The standard allocator adds 64 KiB at a time, and in Node 20 every growth of a large memory starts a major collection.

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;

const STEP: Layout = Layout::new::<[u8; 16 << 20]>();

#[global_allocator]
static ALLOCATOR: Stepwise = Stepwise;

struct Stepwise;

/// The size of the module's memory.
pub(super) fn memory_bytes() -> u64 {
    core::arch::wasm32::memory_size(0) as u64 * (64 << 10)
}

/// If `allocate` has had to grow the memory, grows it by another step.
fn with_headroom(allocate: impl FnOnce() -> *mut u8) -> *mut u8 {
    let before = memory_bytes();
    let block = allocate();
    if memory_bytes() != before {
        // SAFETY: the layout is not empty, and the block is freed with the same one.
        unsafe {
            let headroom = black_box(System.alloc(STEP));
            if !headroom.is_null() {
                System.dealloc(headroom, STEP);
            }
        }
    }
    block
}

// SAFETY: every call is passed to `System` unchanged.
unsafe impl GlobalAlloc for Stepwise {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees.
        with_headroom(|| unsafe { System.alloc(layout) })
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller's guarantees.
        with_headroom(|| unsafe { System.realloc(block, layout, size) })
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's guarantees.
        unsafe { System.dealloc(block, layout) }
    }
}
