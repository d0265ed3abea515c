//! The index in which the leader finds hashes with expired fields. It lists each hash once, at its earliest deadline.

use bytes::Bytes;
use trilith_store::halt::Halt;
use trilith_store::ranges::Action;

use super::{State, Stop, Value, is_alive};
use crate::collection::{Hash, Home};
use crate::command::keyspace::{field_deadline_key, internal_key};

/// What the removal of a field counts as besides its name. It rewrites two buckets and a part of a leaf.
const FIELD_COST_BYTES: u64 = 2048;

impl State<'_> {
    /// Opens a hash to read only these fields. The expiry of others then does not make the read wait for the log.
    #[inline]
    pub(in crate::command) fn open_fields(
        &mut self,
        key: &Bytes,
        fields: &[Bytes],
    ) -> Result<Hash, Stop> {
        let hash = self.open_timeless::<Hash>(key)?.0.into_inner();
        hash.prefetch(self, fields)?;
        for field in fields {
            let deadline_ms = hash.stored_deadline(self, field)?;
            let is_alive = is_alive(deadline_ms, self.scope.now_ms);
            self.depend_on(key, !is_alive, is_alive.then_some(deadline_ms));
        }
        Ok(hash)
    }

    /// Moves a hash in the index; 0 is not in it.
    #[cold]
    pub(super) fn move_field_deadline(
        &mut self,
        home: Home,
        key: &[u8],
        old_ms: u64,
        new_ms: u64,
    ) -> Result<(), Halt> {
        if old_ms != 0 {
            self.changes
                .write(&field_deadline_key(home, key, old_ms), Action::Delete);
        } else if !self.census(home.range)?.has_field_deadlines(home.database) {
            self.change_census(home.range, |census| {
                census.field_deadlines |= 1 << home.database
            })?;
            self.ends_blind_writes = true;
        }
        if new_ms != 0 {
            self.put_plain(&field_deadline_key(home, key, new_ms), Bytes::new());
            self.tally.note_due(new_ms);
        }
        Ok(())
    }

    /// Removes one step's worth of expired fields from the hashes of these index entries, in order. A hash that has more
    /// stays in the index.
    pub(in crate::command) fn expire_fields(&mut self, due: &[(u64, &[u8])]) -> Result<(), Stop> {
        self.prefetch_keys(due.iter().map(|&(_, key)| key))?;
        let mut budget = self.scope.bounds.limits.step_bytes();
        for &(listed_ms, key) in due {
            let home = self.home(key);
            let record = self.record(&internal_key(home, key))?;
            let value = record
                .map(|(bytes, meta)| Value::stored(bytes, meta))
                .transpose()?;
            match value.filter(|value| value.field_deadline_ms() == listed_ms) {
                None => self.move_field_deadline(home, key, listed_ms, 0)?,
                Some(value) if !is_alive(value.deadline_ms, self.scope.now_ms) => {
                    _ = self.remove(home, key)?
                }
                Some(_) if budget == 0 => break,
                Some(_) => {
                    let name = Bytes::copy_from_slice(key);
                    let mut hash = self.open::<Hash>(&name)?;
                    for field in hash.remove_expired(self, budget.div_ceil(FIELD_COST_BYTES))? {
                        budget = budget.saturating_sub(FIELD_COST_BYTES + field.len() as u64);
                        self.tally.expired_fields += 1;
                    }
                    self.save_as(hash, &[('h', "hexpired")])?;
                }
            }
        }
        Ok(())
    }
}
