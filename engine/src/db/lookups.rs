//! The look-ups of an entry or a command that runs: answered at once, from memory.
//!
//! What runs never waits. A key that only the disk has halts it: its host [loads](Lookups::load) the key and runs it
//! again from the start, and what it had written is dropped. So a command is a plain function, and the task that
//! applies entries waits for the disk only where a key was not read ahead.

use bytes::Bytes;
use hashbrown::HashMap;

use super::core::Core;
use super::machine::Machine;
use super::read::Found;
use crate::record::{ValueType, hash_key};
use crate::{Error, Result, Runtime, Storage};

/// Why something could not run to its end.
#[derive(Debug)]
pub enum Halt {
    /// This has to be loaded first.
    Cold(Cold),
    /// Keys that were written without a look-up have to be counted first.
    Uncounted,
    /// The store cannot go on.
    Failed(Error),
}

impl From<Error> for Halt {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// A key that memory does not know.
#[derive(Debug)]
pub struct Cold {
    key: Bytes,
    /// Whether its value is wanted, even if that is separated.
    with_value: bool,
}

/// What is stored of a key besides its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// What kind of value it is.
    pub of: ValueType,
    /// When it expires, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
}

/// The state at one sequence number, and what was loaded of it.
pub(crate) struct Lookups<'a, S: Storage, R: Runtime, M: Machine> {
    core: &'a Core<S, R, M>,
    seq: u64,
    loaded: HashMap<Bytes, Option<Found>, foldhash::fast::FixedState>,
}

impl<'a, S: Storage, R: Runtime, M: Machine> Lookups<'a, S, R, M> {
    /// The caller holds the sequence number, or nothing newer is there.
    pub(crate) fn new(core: &'a Core<S, R, M>, seq: u64) -> Self {
        Self {
            core,
            seq,
            loaded: HashMap::default(),
        }
    }

    pub(crate) fn core(&self) -> &'a Core<S, R, M> {
        self.core
    }

    pub(crate) fn seq(&self) -> u64 {
        self.seq
    }

    /// What is stored of `key` besides its value, expired or not.
    ///
    /// # Errors
    /// `Cold`, and those of storage.
    pub(crate) fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        if let Some(loaded) = self.loaded_of(key) {
            return Ok(loaded.as_ref().map(Found::meta));
        }
        match self.core.meta_now(hash_key(key), key, self.seq)? {
            Some(found) => Ok(found),
            None => Err(cold(key, false)),
        }
    }

    /// The value of `key`, expired or not.
    ///
    /// # Errors
    /// As [`Self::meta`].
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Halt> {
        let found = match self.loaded_of(key) {
            Some(loaded) => loaded.clone(),
            None => match self.core.find_now(hash_key(key), key, self.seq)? {
                Some(found) => found,
                None => return Err(cold(key, true)),
            },
        };
        let Some(found) = found else {
            return Ok(None);
        };
        match self.core.value_now(&found) {
            Some(value) => Ok(Some((value, found.meta()))),
            None => Err(cold(key, true)),
        }
    }

    #[inline]
    fn loaded_of(&self, key: &[u8]) -> Option<&Option<Found>> {
        match self.loaded.is_empty() {
            true => None,
            false => self.loaded.get(key),
        }
    }

    /// Reads a key, so that it is known when what wanted it runs again.
    ///
    /// # Errors
    /// Those of storage.
    pub(crate) async fn load(&mut self, cold: Cold) -> Result<()> {
        let found = loop {
            let found = self.core.find(&cold.key, self.seq, &mut ()).await?;
            match found {
                Some(found) if cold.with_value => {
                    // A large value may have moved since its reference was read.
                    if let Some(whole) = self.core.whole(found).await? {
                        break Some(whole);
                    }
                }
                found => break found,
            }
        };
        self.loaded.insert(cold.key, found);
        Ok(())
    }
}

fn cold(key: &[u8], with_value: bool) -> Halt {
    Halt::Cold(Cold {
        key: Bytes::copy_from_slice(key),
        with_value,
    })
}
