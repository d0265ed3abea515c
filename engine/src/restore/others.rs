//! Keys with values that Trilith does not support, and their effect on later commands.
//!
//! A log lists what a server did to all of its keys. If commands about lists and the like are skipped, commands about
//! strings must still find such a key taken, as they did there; and a string whose new value cannot be known is
//! dropped.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::interpret::Interpreter;
use super::passed_over::{Effect, effects};
use super::sink::Sink;
use crate::Result;
use crate::command::{Command, Condition, KEY_BYTES_MAX};
use crate::record::hash_key;

/// The first bytes of a HyperLogLog, which is stored as a string.
const HYPERLOGLOG_MAGIC: &[u8] = b"HYLL";

/// What is known of such a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Other {
    /// Whether it certainly exists.
    is_there: bool,
    /// Whether it may be a string, with any value.
    is_string: bool,
}

impl Other {
    /// A list, a set, a hash.
    pub(super) const COLLECTION: Self = Self::new(true, false);
    /// A collection that may have become empty, and so be deleted.
    pub(super) const EMPTIED: Self = Self::new(false, false);
    /// A string with an unknown value.
    pub(super) const STRING: Self = Self::new(true, true);
    /// Any value, or none.
    pub(super) const UNCLEAR: Self = Self::new(false, true);

    const fn new(is_there: bool, is_string: bool) -> Self {
        Self {
            is_there,
            is_string,
        }
    }

    fn is_collection(self) -> bool {
        self == Self::COLLECTION
    }
}

/// The most keys that are remembered: they take some 200 MB.
const REMEMBERED_MOST: usize = 10_000_000;

/// How keys beyond that are reported.
const FORGOTTEN: &str =
    "key of another type beyond 10,000,000, which SETNX and the like may have set";

/// The keys, by their hashes, as their names could take too much memory.
#[derive(Debug, Default)]
pub(super) struct Others(BTreeMap<u64, Other>);

impl Others {
    /// Returns false if there are `most` keys already, and this is a new one.
    fn insert(&mut self, key: &[u8], other: Other, most: usize) -> bool {
        let hash = hash_key(key);
        let is_remembered = self.0.len() < most || self.0.contains_key(&hash);
        if is_remembered {
            self.0.insert(hash, other);
        }
        is_remembered
    }

    fn remove(&mut self, key: &[u8]) {
        self.0.remove(&hash_key(key));
    }

    fn get(&self, key: &[u8]) -> Option<Other> {
        self.0.get(&hash_key(key)).copied()
    }
}

/// How keys that are too long are reported.
pub(super) fn too_long() -> String {
    format!("key of more than {KEY_BYTES_MAX} bytes")
}

fn is_short(key: &Bytes) -> bool {
    key.len() <= KEY_BYTES_MAX
}

impl<K: Sink> Interpreter<'_, K> {
    /// Remembers what a key holds.
    pub(super) fn remember(&mut self, key: &[u8], other: Other) {
        if !self.others.insert(key, other, REMEMBERED_MOST) {
            self.pass_over(FORGOTTEN);
        }
    }

    /// Applies the known effects of a command that is skipped.
    pub(super) async fn follow(&mut self, offset: u64, args: &[Bytes]) -> Result<()> {
        for effect in effects(args, self.database) {
            match effect {
                Effect::Is(key, other) => {
                    if !self.others.get(key).is_some_and(|now| now.is_string) {
                        self.remember(key, other);
                    }
                }
                Effect::Becomes(key, other) => self.become_other(offset, key, other).await?,
                Effect::Counts(key) => {
                    if self.others.get(key).is_none()
                        && let Some(value) = self.value(offset, key).await?
                        && !value.starts_with(HYPERLOGLOG_MAGIC)
                    {
                        continue;
                    }
                    if !self.others.get(key).is_some_and(Other::is_collection) {
                        self.become_other(offset, key, Other::STRING).await?;
                    }
                }
                Effect::Leaves(key) => {
                    self.others.remove(key);
                    self.delete(offset, key).await?;
                }
                Effect::Everything => {
                    self.others = Others::default();
                    self.apply_blind(offset, Command::Clear).await?;
                }
            }
        }
        Ok(())
    }

    async fn become_other(&mut self, offset: u64, key: &Bytes, other: Other) -> Result<()> {
        self.remember(key, other);
        self.delete(offset, key).await
    }

    async fn delete(&mut self, offset: u64, key: &Bytes) -> Result<()> {
        self.apply_blind(offset, Command::Del(vec![key.clone()]))
            .await
    }

    /// What a key has instead of a known string.
    async fn other(&mut self, offset: u64, key: &Bytes) -> Result<Option<Other>> {
        let Some(other) = self.others.get(key) else {
            return Ok(None);
        };
        if self.deadline(offset, key).await?.is_none() {
            return Ok(Some(other));
        }
        // It has been a string all the time, so the skipped command had failed.
        self.others.remove(key);
        Ok(None)
    }

    /// Removes the keys that are too long from a command; `None` if nothing is left.
    pub(super) async fn shortened(
        &mut self,
        offset: u64,
        command: Command,
    ) -> Result<Option<Command>> {
        if command.keys().all(is_short) {
            return Ok(Some(command));
        }
        if !matches!(command, Command::Del(_)) {
            self.pass_over(&too_long());
        }
        Ok(match command {
            Command::Del(mut keys) => {
                keys.retain(is_short);
                (!keys.is_empty()).then_some(Command::Del(keys))
            }
            Command::MSet(pairs) | Command::MSetNx(pairs) => {
                let short = pairs.chunks(2).filter(|pair| is_short(&pair[0]));
                let short: Vec<Bytes> = short.flatten().cloned().collect();
                (!short.is_empty()).then_some(Command::MSet(short))
            }
            Command::Rename { keys, .. } | Command::Copy { keys, .. } if is_short(&keys[1]) => {
                self.become_other(offset, &keys[1], Other::STRING).await?;
                None
            }
            Command::Rename { keys, .. } if is_short(&keys[0]) => {
                Some(Command::Del(vec![keys[0].clone()]))
            }
            Command::Call(ref call) if call.spec().name == "bitop" => {
                if let Some(to) = command.keys().next().filter(|key| is_short(key)) {
                    self.become_other(offset, to, Other::UNCLEAR).await?;
                }
                None
            }
            _ => None,
        })
    }

    /// Whether a command takes effect: it does not if a key has a value of the wrong type.
    pub(super) async fn takes_place(&mut self, offset: u64, command: &Command) -> Result<bool> {
        if self.others.0.is_empty() {
            return Ok(true);
        }
        match command {
            Command::Clear => self.others = Others::default(),
            Command::Del(keys) => keys.iter().for_each(|key| self.others.remove(key)),
            Command::MSet(pairs) => {
                let keys = pairs.iter().step_by(2);
                keys.for_each(|key| self.others.remove(key));
            }
            Command::MSetNx(pairs) => {
                for key in pairs.iter().step_by(2) {
                    if self.is_taken(offset, key).await? {
                        return Ok(false);
                    }
                }
                let keys = pairs.iter().step_by(2);
                keys.for_each(|key| self.others.remove(key));
            }
            Command::Rename { keys, if_absent } => {
                return self.passes_on(offset, keys, *if_absent, true).await;
            }
            Command::Copy { keys, replace, .. } => {
                return self.passes_on(offset, keys, !replace, false).await;
            }
            Command::Call(call) if call.spec().name == "bitop" => {
                let keys: Vec<Bytes> = command.keys().cloned().collect();
                return self.combines(offset, &keys).await;
            }
            _ => {
                let Some(key) = command.keys().next() else {
                    return Ok(true);
                };
                let Some(other) = self.other(offset, key).await? else {
                    return Ok(true);
                };
                if !finds_what_it_needs(command, other) {
                    return Ok(false);
                }
                self.others.remove(key);
                if let Command::Set(set) = command
                    && set.condition == Condition::Present
                {
                    self.set(offset, set.clone()).await?;
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn is_taken(&mut self, offset: u64, key: &Bytes) -> Result<bool> {
        let other = self.other(offset, key).await?;
        Ok(other.is_some_and(|other| other.is_there))
    }

    /// One key becomes a copy of another one. Returns whether that is a known string.
    async fn passes_on(
        &mut self,
        offset: u64,
        [from, to]: &[Bytes; 2],
        if_absent: bool,
        moves: bool,
    ) -> Result<bool> {
        if from == to || if_absent && self.is_taken(offset, to).await? {
            return Ok(false);
        }
        let Some(other) = self.other(offset, from).await? else {
            self.others.remove(to);
            return Ok(true);
        };
        if moves {
            self.others.remove(from);
        }
        self.become_other(offset, to, other).await?;
        Ok(false)
    }

    /// BITOP: the first key gets the result of the others. Returns whether that is known.
    async fn combines(&mut self, offset: u64, keys: &[Bytes]) -> Result<bool> {
        let Some((to, from)) = keys.split_first() else {
            return Ok(true);
        };
        let mut is_known = true;
        for key in from {
            let other = self.other(offset, key).await?;
            if other.is_some_and(Other::is_collection) {
                return Ok(false);
            }
            is_known &= !other.is_some_and(|other| other.is_string);
        }
        self.others.remove(to);
        if !is_known {
            self.become_other(offset, to, Other::UNCLEAR).await?;
        }
        Ok(is_known)
    }
}

/// Whether a command has any effect on a key with such a value.
fn finds_what_it_needs(command: &Command, other: Other) -> bool {
    match command {
        Command::Set(set) if set.get && other.is_collection() => false,
        Command::Set(set) => set.condition != Condition::Absent || !other.is_there,
        Command::SetNx { .. } => !other.is_there,
        Command::Restore(restore) => restore.replace || !other.is_there,
        Command::GetSet { .. } => !other.is_collection(),
        Command::Call(call) if call.spec().name == "getdel" => !other.is_collection(),
        Command::Expire(_) | Command::Persist(_) | Command::GetEx { .. } => false,
        // These change a part of a string, which is not known, or create one.
        _ => other == Other::EMPTIED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn so_many_keys_are_remembered_and_no_more() {
        let mut others = Others::default();
        assert!(others.insert(b"a", Other::COLLECTION, 2));
        assert!(others.insert(b"b", Other::COLLECTION, 2));
        assert!(!others.insert(b"c", Other::COLLECTION, 2));
        assert!(others.insert(b"a", Other::EMPTIED, 2), "it is one of them");
        others.remove(b"b");
        assert!(others.insert(b"c", Other::COLLECTION, 2));
        assert_eq!(others.get(b"a"), Some(Other::EMPTIED));
    }
}
