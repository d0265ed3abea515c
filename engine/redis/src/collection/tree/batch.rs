//! Changes of many keys at once. Keys that are adjacent in the tree take one descent a leaf, not one a key.

use super::write::inline_max;
use super::{Tree, new_key};
use crate::collection::buffer::Buffer;
use crate::collection::run::Run;
use crate::collection::{End, Nodes};
use trilith_store::abort::Abort;

/// Fewer new keys than this get no leaf of their own.
const LEAF_KEYS_MIN: usize = 8;

impl Tree {
    /// Sets the values of `keys`, in their order. `value` is given a key's index.
    pub(in crate::collection) fn insert_all<const N: usize>(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        keys: &[[u8; N]],
        value: &dyn Fn(usize) -> Vec<u8>,
    ) -> Result<(), Abort> {
        let appends = keys.len() >= LEAF_KEYS_MIN
            && ascend(keys)
            && self.rank(nodes, buffer, &keys[0])?.0 == self.len();
        if !appends {
            self.prefetch(nodes, buffer, keys)?;
            for (index, key) in keys.iter().enumerate() {
                self.insert(nodes, buffer, key, &value(index))?;
                buffer.charge(nodes)?;
            }
            return Ok(());
        }
        let mut leaf = Run::default();
        for (index, key) in keys.iter().enumerate() {
            let (key, value) = (new_key(buffer, key), value(index));
            let value = buffer.new_part(&value, inline_max(buffer), &[]);
            let (key, value) = (key.part(), value.part());
            if !leaf.is_empty()
                && leaf.size() + key.size() + value.size() >= buffer.limits().node_bytes
            {
                self.push_leaf(nodes, buffer, End::Back, std::mem::take(&mut leaf))?;
            }
            leaf = leaf.splice(leaf.end(End::Back), &[(key, value)]);
            buffer.charge(nodes)?;
        }
        self.push_leaf(nodes, buffer, End::Back, leaf)
    }

    /// Removes `keys`, all of which must be in the tree. A key may be given twice.
    pub(in crate::collection) fn remove_all<const N: usize>(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        keys: &[[u8; N]],
    ) -> Result<(), Abort> {
        if let [first, _, .., last] = keys
            && ascend(keys)
        {
            let start = self.rank(nodes, buffer, first)?.0;
            let end = self.rank(nodes, buffer, last)?.0 + 1;
            if start + keys.len() as u64 == end {
                return self.remove_range(nodes, buffer, start..end);
            }
        }
        self.prefetch(nodes, buffer, keys)?;
        keys.iter()
            .try_for_each(|key| self.remove(nodes, buffer, key).map(drop))
    }
}

fn ascend<const N: usize>(keys: &[[u8; N]]) -> bool {
    keys.is_sorted_by(|one, next| one < next)
}
