//! Hints that let the processor's cache misses overlap.

const LINE_BYTES: usize = 64;

/// How many entries ahead of the one that runs their keys are looked up, at most.
pub(crate) const MAX_PREFETCH_DISTANCE: usize = 24;

/// Prefetches a cache line. Any address may be given.
#[inline]
pub(crate) fn prefetch(at: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch reads nothing as far as the program can tell, and never faults.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(at.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = at;
}

/// Prefetches every cache line of `bytes`.
#[inline]
pub(crate) fn prefetch_all(bytes: &[u8]) {
    for line in bytes.chunks(LINE_BYTES) {
        prefetch(line.as_ptr());
    }
}
