//! Finds the writes that may have missed a hash field, because it expired at the target while they were under way.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use trilith::command::{Command, Expiry, FieldArgs, Reply, parse_integer};

/// A generation of counters is dropped once a newer one has so many.
const MAX_COUNTERS: usize = 1 << 20;

/// See the module.
#[derive(Default)]
pub struct FieldDoubts {
    hasher: RandomState,
    /// Two generations of fields that HINCRBY has counted from zero. If one had only expired early, the source either deletes
    /// it, or renews its deadline; only then does the wrong count matter.
    counters: [HashSet<u64>; 2],
}

impl FieldDoubts {
    /// Whether the key of a write has to be copied again, given the target's reply.
    pub fn is_in_doubt(&mut self, command: &Command, reply: &Reply, now_ms: u64) -> bool {
        let (database, Command::Call(call)) = command.split_database() else {
            return false;
        };
        let id = |key: &Bytes, field: &Bytes| self.hasher.hash_one((database, key, field));
        let misses_field = || matches!(reply, Reply::Array(results) if results.iter().any(|result| matches!(result, Reply::Int(..0))));
        match (call.name(), call.arguments()) {
            ("hincrby", [key, field, by]) if parse_integer(by).map(Reply::Int).as_ref() == Some(reply) => {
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
                // That may have removed the last field, and with it the key's own deadline.
                let has_passed = matches!(args.expiry, Some(Expiry::Set(deadline)) if deadline.resolve(now_ms).is_none());
                renews_counter || has_passed || misses_field() || *reply == Reply::Int(0)
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use trilith::command::testing::{Store, parse};

    use super::*;

    #[test]
    fn a_write_is_in_doubt_only_if_its_field_has_expired_at_the_target() {
        for lines in [
            &["HPERSIST h FIELDS 1 f"][..],
            &["HPEXPIREAT h 900 FIELDS 1 f"],
            &["HINCRBY h f 1", "HPEXPIREAT h 900 FIELDS 1 f"],
            &["HSETEX h FXX FIELDS 1 f 1"],
            &["HSETEX h PXAT 150 FIELDS 1 g 1"],
        ] {
            for now_ms in [50, 200] {
                let (mut target, mut doubts) = (Store::at(1), FieldDoubts::default());
                target.run("HSETEX h PXAT 100 FIELDS 1 f 7");
                target.now_ms = now_ms;
                let mut commands = lines.iter().map(|line| parse(line).unwrap());
                let is_in_doubt = commands
                    .any(|command| doubts.is_in_doubt(&command, &target.apply(&command), now_ms));
                assert_eq!(is_in_doubt, now_ms > 100, "{lines:?}");
            }
        }
    }
}
