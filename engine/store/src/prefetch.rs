//! Prefetch hints, which let CPU cache misses overlap.

const LINE_BYTES: usize = 64;

/// The maximum number of entries by which key prefetching runs ahead of the current entry.
pub(crate) const MAX_PREFETCH_DISTANCE: usize = 24;

/// Prefetches a cache line. The address need not be valid.
#[inline]
pub(crate) fn prefetch(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch has no observable effect, and never faults.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}

/// Prefetches every cache line of `bytes`.
#[inline]
pub(crate) fn prefetch_all(bytes: &[u8]) {
    for line in bytes.chunks(LINE_BYTES) {
        prefetch(line.as_ptr());
    }
}
