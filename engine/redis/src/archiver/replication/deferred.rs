//! Commands that are too many to buffer, and that each subscription generates from a pinned state as it reads.

use std::sync::OnceLock;

use crate::archiver::KeyWalk;
use crate::archiver::clear::put_deletes;
use crate::archiver::value_commands::ValueCommands;
use crate::command::{Commands, Placeholder};
use trilith_store::db::{Pin, Range};
use trilith_store::ranges::RangeDb;
use trilith_store::{Result, Runtime, Storage};

/// What the commands do.
pub(super) enum Effect {
    /// Create a value that was built in steps.
    Create(Placeholder),
    /// Delete the keys in a span.
    Delete(Range),
}

/// See the module. The bytes are the same each time, so offsets agree among replicas.
pub(super) struct Deferred<S: Storage, R: Runtime> {
    pub pin: Pin<S, R>,
    pub effect: Effect,
    /// The length of the commands, once they have been generated.
    pub bytes: OnceLock<u64>,
}

/// Generates the commands of a [`Deferred`].
pub(super) enum Generator<S: Storage, R: Runtime> {
    Create(Box<ValueCommands<S, R>>),
    Delete(Box<KeyWalk<S, R>>),
}

impl<S: Storage, R: Runtime> Deferred<S, R> {
    pub fn generator(&self) -> Result<Generator<S, R>> {
        let pin = self.pin.clone();
        Ok(match &self.effect {
            Effect::Create(placeholder) => {
                Generator::Create(Box::new(ValueCommands::new(placeholder, pin)?))
            }
            Effect::Delete(span) => Generator::Delete(Box::new(KeyWalk::new(pin, span.clone()))),
        })
    }

    /// The length of the commands. Generates them if no subscription has.
    pub async fn measure(&self, db: &RangeDb<S, R, Commands>) -> Result<u64> {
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
    /// Appends the next commands. False if none are left.
    pub async fn put_next(
        &mut self,
        db: &RangeDb<S, R, Commands>,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        match self {
            Self::Create(value) => value.put_next(db, out).await,
            Self::Delete(walk) => {
                let keys = put_deletes(walk, out).await?;
                // The replica may take long to read these, and writers need the memtables back.
                walk.pause();
                Ok(keys > 0)
            }
        }
    }
}
