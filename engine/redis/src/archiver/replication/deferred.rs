//! Deferred commands: too many to buffer, so each subscription generates them from a pinned state as it reads.

use std::sync::OnceLock;

use crate::archiver::KeyWalk;
use crate::archiver::clear::put_deletes;
use crate::archiver::value_commands::ValueCommands;
use crate::command::{CommandMachine, Placeholder};
use trilith_store::db::{Pin, Range};
use trilith_store::ranges::RangeDb;
use trilith_store::{Result, Runtime, Storage};

/// The change that deferred commands make.
pub(super) enum Effect {
    /// Creates a large value that was built incrementally.
    Create(Placeholder),
    /// Deletes the keys in a span.
    Delete(Range),
}

/// Commands that are generated on demand from a pinned state. Generation is deterministic, so offsets agree among replicas.
pub(super) struct DeferredCommands<S: Storage, R: Runtime> {
    pub pin: Pin<S, R>,
    pub effect: Effect,
    /// The length of the commands, once they have been generated.
    pub bytes: OnceLock<u64>,
}

/// Generates the bytes of [`DeferredCommands`].
pub(super) enum Generator<S: Storage, R: Runtime> {
    Create(Box<ValueCommands<S, R>>),
    Delete(Box<KeyWalk<S, R>>),
}

impl<S: Storage, R: Runtime> DeferredCommands<S, R> {
    pub fn generator(&self) -> Result<Generator<S, R>> {
        let pin = self.pin.clone();
        Ok(match &self.effect {
            Effect::Create(placeholder) => {
                Generator::Create(Box::new(ValueCommands::new(placeholder, pin)?))
            }
            Effect::Delete(span) => Generator::Delete(Box::new(KeyWalk::new(pin, span.clone()))),
        })
    }

    /// Returns the length of the commands, generating them unless a subscription already has.
    pub async fn measure(&self, db: &RangeDb<S, R, CommandMachine>) -> Result<u64> {
        let (mut generator, mut part, mut bytes) = (self.generator()?, Vec::new(), 0);
        while self.bytes.get().is_none() && generator.put_next(db, &mut part).await? {
            bytes += part.len() as u64;
            part.clear();
            db.context().runtime().let_others_go().await;
        }
        Ok(*self.bytes.get_or_init(|| bytes))
    }
}

impl<S: Storage, R: Runtime> Generator<S, R> {
    /// Appends the next commands. Returns false if none are left.
    pub async fn put_next(
        &mut self,
        db: &RangeDb<S, R, CommandMachine>,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        match self {
            Self::Create(value) => value.put_next(db, out).await,
            Self::Delete(walk) => {
                let keys = put_deletes(walk, out).await?;
                // The replica may be slow to read these commands, so release the memtables for writers.
                walk.pause();
                Ok(keys > 0)
            }
        }
    }
}
