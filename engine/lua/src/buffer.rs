//! A string that a native function builds outside the VM.

use super::stack::{Exit, Stack};

const MIN_GROWTH_BYTES: usize = 256;

/// A string buffer whose capacity counts against the run's memory limit until it is dropped. Appending checks the other
/// limits.
pub(super) struct Buffer<'a> {
    stack: &'a Stack<'a>,
    bytes: Vec<u8>,
}

impl<'a> Buffer<'a> {
    pub(super) fn new(stack: &'a Stack<'a>) -> Self {
        Self {
            stack,
            bytes: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn put(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), Exit> {
        let bytes = bytes.as_ref();
        self.stack.shared.charge_work(8 + bytes.len())?;
        if self.bytes.capacity() - self.len() < bytes.len() {
            self.grow(bytes.len())?;
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Grows by a quarter, because doubling would charge for much that is never used.
    fn grow(&mut self, needed: usize) -> Result<(), Exit> {
        let (budget, old) = (&self.stack.shared.budget, self.bytes.capacity());
        let additional = needed + MIN_GROWTH_BYTES.max(self.len() / 4);
        budget.check_memory(self.len() + additional - old)?;
        self.bytes.reserve_exact(additional);
        budget.record_resize(old, self.bytes.capacity());
        Ok(())
    }

    /// Pushes the string onto the Lua stack.
    pub(super) fn finish(self) -> Result<(), Exit> {
        self.stack.push_string(&self.bytes)
    }
}

impl Drop for Buffer<'_> {
    fn drop(&mut self) {
        let budget = &self.stack.shared.budget;
        budget.record_resize(self.bytes.capacity(), 0);
    }
}
