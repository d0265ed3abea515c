//! Detects writes that may have missed a hash field, because the field expired on the target while they were in transit.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use trilith_redis::command::{Command, Expiry, FieldArgs, Reply, parse_integer};

/// The older generation of counters is dropped once the newer one reaches this size.
const MAX_COUNTERS: usize = 1 << 20;

/// Detects writes whose effect on the target may differ because a hash field expired early.
#[derive(Default)]
pub struct FieldExpiryTracker {
    hasher: RandomState,
    /// Hashes of the fields that HINCRBY incremented from zero, in two generations. Such a field may have expired early on
    /// the target, so that its count is wrong. That matters only if the source renews its expiry time instead of deleting it.
    counters: [HashSet<u64>; 2],
}

impl FieldExpiryTracker {
    /// Whether the key of a write has to be copied again, given the target's reply.
    pub fn needs_recopy(&mut self, command: &Command, reply: &Reply, now_ms: u64) -> bool {
        let (database, Command::Call(call)) = command.split_database() else {
            return false;
        };
        let id = |key: &Bytes, field: &Bytes| self.hasher.hash_one((database, key, field));
        let misses_field = || matches!(reply, Reply::Array(results) if results.iter().any(|result| matches!(result, Reply::Int(..0))));
        match (call.name(), call.arguments()) {
            ("hincrby", [key, field, increment]) if parse_integer(increment).map(Reply::Int).as_ref() == Some(reply) => {
                if self.counters[0].len() == MAX_COUNTERS {
                    self.counters[1] = std::mem::take(&mut self.counters[0]);
                }
                self.counters[0].insert(id(key, field));
                false
            }
            ("hpersist", _) => misses_field(),
            _ => FieldArgs::from_call(call).is_some_and(|(key, args)| {
                let mut renews_counter = false;
                for field in args.fields() {
                    for counters in &mut self.counters {
                        renews_counter |= counters.remove(&id(key, field));
                    }
                }
                // An expiry time in the past may have removed the last field, and with it the key's own expiry time.
                let is_expired = matches!(args.expiry, Some(Expiry::Set(deadline)) if deadline.resolve(now_ms).is_none());
                renews_counter || is_expired || misses_field() || *reply == Reply::Int(0)
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use trilith_redis::command::testing::{Store, parse};

    use super::*;

    #[test]
    fn a_key_is_recopied_only_if_the_field_expired_on_the_target() {
        for lines in [
            &["HPERSIST h FIELDS 1 f"][..],
            &["HPEXPIREAT h 900 FIELDS 1 f"],
            &["HINCRBY h f 1", "HPEXPIREAT h 900 FIELDS 1 f"],
            &["HSETEX h FXX FIELDS 1 f 1"],
            &["HSETEX h PXAT 150 FIELDS 1 g 1"],
        ] {
            for now_ms in [50, 200] {
                let (mut target, mut tracker) = (Store::at(1), FieldExpiryTracker::default());
                target.run("HSETEX h PXAT 100 FIELDS 1 f 7");
                target.now_ms = now_ms;
                let mut commands = lines.iter().map(|line| parse(line).unwrap());
                let needs_recopy = commands
                    .any(|command| tracker.needs_recopy(&command, &target.apply(&command), now_ms));
                assert_eq!(needs_recopy, now_ms > 100, "{lines:?}");
            }
        }
    }
}
