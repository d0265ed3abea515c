//! Bulk insertion and removal. Keys that are adjacent in the tree need one descent per leaf instead of one per key.

use super::write::max_inline_bytes;
use super::{Tree, new_key};
use crate::collection::buffer::Buffer;
use crate::collection::run::Run;
use crate::collection::{Chunks, End};
use trilith_store::abort::Abort;

/// The minimum number of appended keys for which new leaves are built directly.
const MIN_BULK_APPEND_KEYS: usize = 8;

impl Tree {
    /// Inserts or updates `keys` in the given order. `value` returns the value for a key's index.
    pub(in crate::collection) fn insert_all<const N: usize>(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        keys: &[[u8; N]],
        value: &dyn Fn(usize) -> Vec<u8>,
    ) -> Result<(), Abort> {
        let appends = keys.len() >= MIN_BULK_APPEND_KEYS
            && is_ascending(keys)
            && self.rank(chunks, buffer, &keys[0])?.0 == self.len();
        if !appends {
            self.prefetch(chunks, buffer, keys)?;
            for (index, key) in keys.iter().enumerate() {
                self.insert(chunks, buffer, key, &value(index))?;
                buffer.charge(chunks)?;
            }
            return Ok(());
        }
        let mut leaf = Run::default();
        for (index, key) in keys.iter().enumerate() {
            let (key, value) = (new_key(buffer, key), value(index));
            let value = buffer.new_part(&value, max_inline_bytes(buffer), &[]);
            let (key, value) = (key.part(), value.part());
            let size = leaf.size() + key.size() + value.size();
            if !leaf.is_empty() && size >= buffer.limits().chunk_bytes {
                self.push_leaf(chunks, buffer, End::Back, std::mem::take(&mut leaf))?;
            }
            leaf = leaf.splice(leaf.end(End::Back), &[(key, value)]);
            buffer.charge(chunks)?;
        }
        self.push_leaf(chunks, buffer, End::Back, leaf)
    }

    /// Removes `keys`, all of which must be in the tree. A key may be given twice.
    pub(in crate::collection) fn remove_all<const N: usize>(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        keys: &[[u8; N]],
    ) -> Result<(), Abort> {
        if let [first, _, .., last] = keys
            && is_ascending(keys)
        {
            let start = self.rank(chunks, buffer, first)?.0;
            let end = self.rank(chunks, buffer, last)?.0 + 1;
            if start + keys.len() as u64 == end {
                return self.remove_range(chunks, buffer, start..end);
            }
        }
        self.prefetch(chunks, buffer, keys)?;
        keys.iter()
            .try_for_each(|key| self.remove(chunks, buffer, key).map(drop))
    }
}

fn is_ascending<const N: usize>(keys: &[[u8; N]]) -> bool {
    keys.is_sorted_by(|key, next| key < next)
}
