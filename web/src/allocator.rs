//! A global allocator that grows the module's memory in large increments, and leaves new pages untouched.
//!
//! The standard allocator adds 64 KiB at a time, and in Node 20 every growth of a large memory starts a major collection.

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;

const PAGE_BYTES: usize = 64 << 10;
const MAX_HEADROOM_BYTES: u64 = 16 << 20;

#[global_allocator]
static ALLOCATOR: HeadroomAllocator = HeadroomAllocator;

struct HeadroomAllocator;

/// The size of the module's memory.
pub(crate) fn memory_bytes() -> u64 {
    core::arch::wasm32::memory_size(0) as u64 * PAGE_BYTES as u64
}

/// Calls `allocate` and, if that grew the memory, adds headroom of a quarter of the previous size.
fn with_headroom(allocate: impl FnOnce() -> *mut u8) -> *mut u8 {
    let before = memory_bytes();
    let block = allocate();
    if memory_bytes() != before
        && let Ok(layout) = Layout::array::<u8>((before / 4).min(MAX_HEADROOM_BYTES) as usize)
    {
        // SAFETY: the layout is not empty, and the block is freed with the same one.
        unsafe {
            let headroom = black_box(System.alloc(layout));
            if !headroom.is_null() {
                System.dealloc(headroom, layout);
            }
        }
    }
    block
}

// SAFETY: all blocks come from `System`. New pages are zero, and `System` writes only at the edges of blocks.
unsafe impl GlobalAlloc for HeadroomAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees.
        with_headroom(|| unsafe { System.alloc(layout) })
    }

    /// Skips fresh pages: zeroing the store's arena would take longer than the rest of startup, and make all of it
    /// resident.
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let old_end = memory_bytes();
        // SAFETY: the caller's guarantees.
        let block = unsafe { self.alloc(layout) };
        if !block.is_null() {
            let (size, old_bytes) = (layout.size(), old_end.saturating_sub(block.addr() as u64));
            let head = (old_bytes + PAGE_BYTES as u64).min(size as u64) as usize;
            let tail = PAGE_BYTES.min(size - head);
            // SAFETY: both ranges are within the block.
            unsafe {
                block.write_bytes(0, head);
                block.add(size - tail).write_bytes(0, tail);
            }
        }
        block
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
