//! The program's allocator: mimalloc, with a cache of free blocks in each thread that serves clients.
//!
//! mimalloc hands out all free blocks of a page before it reuses one that was just freed. A command makes dozens of
//! short-lived allocations, so they cycle through megabytes, and most begin with a cache miss. The thread cache returns
//! the block that was freed last, which is still in the processor's cache.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::{Cell, OnceCell};
use std::ffi::c_long;
use std::ptr;

use libmimalloc_sys::{mi_free, mi_malloc, mi_zalloc};
use mimalloc::MiMalloc;

/// mimalloc's `mi_option_purge_delay`, which the bindings do not name.
const PURGE_DELAY_OPTION: libmimalloc_sys::mi_option_t = 15;

/// How long freed memory is kept for reuse. With mimalloc's default of a second, the buffers that steady writes free
/// added 60 MiB to the resident size. `MIMALLOC_PURGE_DELAY` overrides it.
const PURGE_DELAY_MS: c_long = 25;

/// The alignment of cached blocks, and the unit of their sizes. `mi_malloc` guarantees it. [`MiMalloc`] would add padding
/// to align each block, which moves it into the next size class.
const ALIGN: usize = 16;
/// The block size of each size class. These match mimalloc's classes, so rounding up wastes no extra memory.
const SIZES: [usize; 28] = [
    16, 32, 48, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384, 448, 512, 640, 768, 896, 1024,
    1280, 1536, 1792, 2048, 2560, 3072, 3584, 4096,
];
const MAX_SIZE: usize = SIZES[SIZES.len() - 1];
/// Per-thread limits for each size class: enough for a batch of commands, and about 2 MiB for all classes.
const MAX_BLOCKS: usize = 512;
const MAX_CLASS_BYTES: usize = 96 << 10;

/// The smallest size class that fits each multiple of [`ALIGN`].
static CLASSES: [u8; MAX_SIZE / ALIGN + 1] = {
    let (mut classes, mut units, mut class) = ([0; _], 0, 0);
    while units <= MAX_SIZE / ALIGN {
        if SIZES[class] < units * ALIGN {
            class += 1;
        }
        classes[units] = class as u8;
        units += 1;
    }
    classes
};

#[inline]
fn class_of(size: usize, align: usize) -> Option<usize> {
    (size <= MAX_SIZE && align <= ALIGN).then(|| CLASSES[size.div_ceil(ALIGN)].into())
}

/// Free blocks of one size class. It is not an intrusive list, because a freed block may not be in the CPU cache.
struct Stack {
    len: Cell<usize>,
    blocks: Box<[Cell<*mut u8>]>,
}

impl Stack {
    fn new(block_bytes: usize) -> Self {
        let capacity = MAX_BLOCKS.min(MAX_CLASS_BYTES / block_bytes);
        Self {
            len: Cell::new(0),
            blocks: vec![Cell::new(ptr::null_mut()); capacity].into(),
        }
    }

    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let top = self.len.get().checked_sub(1)?;
        self.len.set(top);
        self.blocks.get(top).map(Cell::get)
    }

    /// Returns false if the stack is full.
    #[inline]
    fn push(&self, block: *mut u8) -> bool {
        let Some(slot) = self.blocks.get(self.len.get()) else {
            return false;
        };
        slot.set(block);
        self.len.update(|len| len + 1);
        true
    }
}

struct ThreadCache([Stack; SIZES.len()]);

impl Drop for ThreadCache {
    fn drop(&mut self) {
        for stack in &self.0 {
            while let Some(block) = stack.pop() {
                // SAFETY: the cache owns its blocks, which mimalloc allocated.
                unsafe { mi_free(block.cast()) };
            }
        }
    }
}

thread_local! {
    // The standard library never calls the global allocator for thread-local storage. Once a thread that exits has
    // dropped its cache, `try_with` fails and mimalloc is used directly.
    static CACHE: OnceCell<ThreadCache> = const { OnceCell::new() };
}

/// Gives this thread a cache. The store's threads get none: they are often idle, and cached blocks keep pages resident.
pub(crate) fn enable_thread_cache() {
    CACHE.with(|cache| {
        cache.get_or_init(|| ThreadCache(SIZES.map(Stack::new)));
    });
}

/// Calls `f` with this thread's stack for `layout`, if there is one.
#[inline]
fn with_stack<T>(layout: Layout, f: impl FnOnce(&Stack) -> T) -> Option<T> {
    let class = class_of(layout.size(), layout.align())?;
    CACHE
        .try_with(|cache| Some(f(&cache.get()?.0[class])))
        .ok()?
}

/// The global allocator: mimalloc behind optional per-thread caches.
#[derive(Debug)]
pub struct Allocator;

impl Allocator {
    /// Sets mimalloc's options.
    ///
    /// # Safety
    /// No other thread may be running.
    pub unsafe fn configure() {
        // SAFETY: options may be set while no other thread runs.
        unsafe { libmimalloc_sys::mi_option_set_default(PURGE_DELAY_OPTION, PURGE_DELAY_MS) };
    }
}

// SAFETY: every block comes from mimalloc and, if its layout has a class, is large and aligned enough for any request
// of that class. A block is in at most one cache, and only between its deallocation and its next allocation.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if let Some(block) = with_stack(layout, Stack::pop).flatten() {
            return block;
        }
        // SAFETY: the size is not zero.
        unsafe {
            match class_of(layout.size(), layout.align()) {
                Some(class) => mi_malloc(SIZES[class]).cast(),
                None => MiMalloc.alloc(layout),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero.
        unsafe {
            match class_of(layout.size(), layout.align()) {
                Some(class) => mi_zalloc(SIZES[class]).cast(),
                None => MiMalloc.alloc_zeroed(layout),
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if with_stack(layout, |stack| stack.push(block)) == Some(true) {
            return;
        }
        // SAFETY: mimalloc allocated the block.
        unsafe { mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        match (class_of(size, align), class_of(new_size, align)) {
            // SAFETY: neither size is padded, so the caller's guarantees hold for mimalloc.
            (None, None) => unsafe { MiMalloc.realloc(block, layout, new_size) },
            (old, new) if old == new => block,
            // SAFETY: the caller guarantees a valid new layout. The blocks are distinct, and both hold the copied bytes.
            _ => unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(new_size, align));
                if !moved.is_null() {
                    ptr::copy_nonoverlapping(block, moved, size.min(new_size));
                    self.dealloc(block, layout);
                }
                moved
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use trilith_store::random::Random;

    use super::*;

    /// A block that is filled with one byte.
    struct Block(*mut u8, Layout, u8);

    impl Block {
        fn new(size: usize, align: usize, byte: u8) -> Self {
            let layout = Layout::from_size_align(size, align).unwrap();
            // SAFETY: no test requests zero bytes.
            let mut block = Self(unsafe { Allocator.alloc(layout) }, layout, byte);
            block.fill_from(0);
            block
        }

        fn resize(&mut self, size: usize) {
            let preserved = self.1.size().min(size);
            // SAFETY: the block has this layout.
            self.0 = unsafe { Allocator.realloc(self.0, self.1, size) };
            self.1 = Layout::from_size_align(size, self.1.align()).unwrap();
            self.fill_from(preserved);
        }

        fn fill_from(&mut self, start: usize) {
            assert!(self.0.addr().is_multiple_of(self.1.align()));
            // SAFETY: the block is live, and its size is checked first.
            unsafe {
                assert!(libmimalloc_sys::mi_usable_size(self.0.cast()) >= self.1.size());
                self.0.add(start).write_bytes(self.2, self.1.size() - start);
            }
        }
    }

    impl Drop for Block {
        fn drop(&mut self) {
            // SAFETY: the block is live, and all of it has been filled.
            let bytes = unsafe { std::slice::from_raw_parts(self.0, self.1.size()) };
            assert!(bytes.iter().all(|&byte| byte == self.2));
            // SAFETY: the block has this layout.
            unsafe { Allocator.dealloc(self.0, self.1) };
        }
    }

    #[test]
    fn freed_blocks_are_reused_in_lifo_order() {
        enable_thread_cache();
        let address = Block::new(100, 1, 0).0;
        assert_eq!(Block::new(112, 16, 0).0, address);
    }

    #[test]
    fn a_block_is_no_larger_than_its_size_class() {
        for size in SIZES {
            // More blocks than are in mimalloc's free list, so that its slow path runs too.
            for block in Vec::from_iter((0..1000).map(|_| Block::new(size, ALIGN, 0))) {
                // SAFETY: the block is live.
                let usable = unsafe { libmimalloc_sys::mi_usable_size(block.0.cast()) };
                assert_eq!(usable, size);
            }
        }
    }

    #[test]
    fn blocks_keep_their_contents_and_alignment_through_reuse_and_resizing() {
        let (mut rng, mut blocks) = (Random::new(1), Vec::new());
        for iteration in 0..60_000_usize {
            // Some blocks predate the cache, which resembles blocks allocated by other threads.
            if iteration == 5000 {
                enable_thread_cache();
            }
            let size = 1 + rng.index((2 * MAX_SIZE) >> (iteration % 8));
            let index = rng.index(blocks.len().max(1));
            match rng.index(4) {
                0 if !blocks.is_empty() => drop(blocks.swap_remove(index)),
                1 if !blocks.is_empty() => Block::resize(&mut blocks[index], size),
                _ => blocks.push(Block::new(size, 1 << rng.index(7), iteration as u8)),
            }
        }
    }
}
