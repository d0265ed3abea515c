//! Deferred reads of a large transaction, which run only when their replies are sent.
//!
//! A read of keys that the transaction has not yet written gives the same reply on the pre-transaction state, which the
//! host pins. Any number of such reads therefore needs only one page of memory.

use trilith_store::abort::Abort;

use crate::command::{Command, Meta, Pager, Paging, Reply, Scope, Shape, State};

/// Reads are deferred once their transaction retains more than this multiple of `Limits::increment_bytes`.
const MAX_RETAINED_INCREMENTS: u64 = 8;

/// A transaction's deferred reads, in reply order.
pub struct DeferredReads {
    pub commands: Vec<Command>,
    /// The transaction's scope.
    pub scope: Scope,
}

/// Whether the next command of a transaction should be deferred.
#[inline]
pub(crate) fn should_defer(command: &Command, state: &State<'_>) -> bool {
    let is_written = |key: &bytes::Bytes| state.has_written(command.split_database().0, key);
    state.scope.paging != Paging::Never
        && state.retained_bytes()
            > MAX_RETAINED_INCREMENTS * state.scope.params.limits.increment_bytes()
        && !(command.is_write() || command.is_keyspace_wide() || command.touches_any_range())
        && !command.keys().any(is_written)
}

/// Queues a read for the host to run later, and returns the placeholder for its reply.
pub(crate) fn defer(command: &Command, state: &mut State<'_>) -> Result<Reply, Abort> {
    state.select(command.split_database().0);
    // The host must know now whether the reply depends on a deadline. Assume so for uncached keys: loading them fills memory.
    for key in command.keys() {
        match state.meta(key) {
            Err(Abort::CacheMiss(_))
            | Ok(Some(Meta {
                has_field_deadlines: true,
                ..
            })) => state.track_expiry(key, true, Some(state.now_ms())),
            found => drop(found?),
        }
    }
    let placeholder = |index: usize| Ok(Reply::Paged((Shape::Deferred, 1, index as u64)));
    for (index, pager) in state.pagers.iter_mut().enumerate() {
        if let Pager::Deferred(reads) = pager {
            reads.commands.push(command.clone());
            return placeholder(index);
        }
    }
    state.pagers.push(Pager::Deferred(DeferredReads {
        commands: vec![command.clone()],
        scope: state.scope.clone(),
    }));
    placeholder(state.pagers.len() - 1)
}
