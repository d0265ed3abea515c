//! A zeroed, fixed-size allocation that is never resized or moved, and is freed only when dropped.
//!
//! The allocator provides the zeroes, so that the operating system can commit each page on first touch; zeroing by hand
//! would commit them all. A region that is large enough is aligned to huge pages.

use std::alloc::{self, Layout};
use std::ops::Deref;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU16, AtomicU64};

use crate::{Error, ErrorKind, Result};

const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Types for which all zero bits are a valid value, and which may be shared between threads.
///
/// # Safety
/// The implementor must be valid when every byte of it is zero, and need no drop.
pub(super) unsafe trait Zeroable: Sync {}

// SAFETY: an atomic integer has the representation of the integer.
unsafe impl Zeroable for AtomicU64 {}
// SAFETY: as above.
unsafe impl Zeroable for AtomicU16 {}

pub(super) struct Region<T> {
    start: NonNull<T>,
    len: usize,
    allocation: NonNull<u8>,
    layout: Layout,
}

// SAFETY: a Region owns its memory as a Box<[T]> would, and hands out only shared references.
unsafe impl<T: Zeroable + Send> Send for Region<T> {}
// SAFETY: as above; Zeroable implies Sync.
unsafe impl<T: Zeroable> Sync for Region<T> {}

impl<T: Zeroable> Region<T> {
    pub(super) fn new(len: usize) -> Result<Self> {
        let alloc_error = || {
            let detail = format!(
                "cannot allocate {len} x {} bytes; lower the memory budget",
                size_of::<T>()
            );
            Error::new(ErrorKind::Invalid, "allocating memory", detail)
        };
        let bytes = len.max(1).checked_mul(size_of::<T>());
        let bytes = bytes.ok_or_else(alloc_error)?;
        let align = if bytes >= HUGE_PAGE_BYTES {
            HUGE_PAGE_BYTES
        } else {
            align_of::<T>()
        };
        // Align by hand: for large alignments, allocators zero every page themselves.
        let padded = bytes.checked_add(align).ok_or_else(alloc_error)?;
        let layout =
            Layout::from_size_align(padded, align_of::<u64>()).map_err(|_| alloc_error())?;
        // SAFETY: the layout is not empty: it holds at least one T and the alignment.
        let allocation =
            NonNull::new(unsafe { alloc::alloc_zeroed(layout) }).ok_or_else(alloc_error)?;
        let skip = allocation.as_ptr().align_offset(align);
        // SAFETY: `skip` is less than `align`, which was added to what the slice needs.
        let start = unsafe { allocation.add(skip) }.cast();
        Ok(Self {
            start,
            len,
            allocation,
            layout,
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.len * size_of::<T>()
    }
}

impl<T> Deref for Region<T> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        // SAFETY: `start` is aligned and valid for `len` values, zeroed when allocated; only shared
        // references to them are ever made.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.len) }
    }
}

impl<T> Drop for Region<T> {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with this layout; nothing borrows the region any more.
        unsafe { alloc::dealloc(self.allocation.as_ptr(), self.layout) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    #[test]
    fn a_large_region_starts_on_a_huge_page_and_is_zero() {
        let region = Region::<AtomicU64>::new((4 << 20) / 8).unwrap();
        assert_eq!(region.as_ptr() as usize % HUGE_PAGE_BYTES, 0);
        assert!(region.iter().all(|word| word.load(Relaxed) == 0));
    }

    #[test]
    fn an_impossible_size_is_an_error() {
        let error = Region::<AtomicU64>::new(usize::MAX / 16).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(Region::<AtomicU64>::new(usize::MAX / 2).is_err());
    }
}
