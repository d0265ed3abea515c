//! Reads of a large transaction that run only when their replies are sent.
//!
//! A read of keys that the transaction has not written so far has the same reply on the state before it, which the host
//! pins. So any number of such reads takes the memory of one page.

use trilith_store::abort::Abort;

use super::{Command, Meta, Pager, Paging, Reply, Scope, Shape, State};

/// Reads are deferred once their transaction holds the memory of this many steps of a build.
const MAX_HELD_STEPS: u64 = 8;

/// Reads in the order of their replies.
pub struct DeferredReads {
    pub commands: Vec<Command>,
    /// That of their transaction.
    pub scope: Scope,
}

/// Whether the next command of a transaction should be deferred.
#[inline]
pub(super) fn should_defer(command: &Command, state: &State<'_>) -> bool {
    let is_written = |key: &bytes::Bytes| state.has_written(command.unwrapped().0, key);
    state.scope.paging != Paging::Never
        && state.retained_bytes() > MAX_HELD_STEPS * state.scope.bounds.limits.step_bytes()
        && !(command.is_write() || command.is_about_all() || command.touches_any_range())
        && !command.keys().any(is_written)
}

/// Leaves a read to the host, and returns the placeholder for its reply.
pub(super) fn defer(command: &Command, state: &mut State<'_>) -> Result<Reply, Abort> {
    state.select(command.unwrapped().0);
    // The host has to know now whether the reply depends on a deadline. Loading cold keys for that would fill memory.
    for key in command.keys() {
        match state.meta(key) {
            Err(Abort::CacheMiss(_))
            | Ok(Some(Meta {
                has_field_deadlines: true,
                ..
            })) => state.depend_on(key, true, Some(state.now_ms())),
            found => drop(found?),
        }
    }
    let placeholder = |number: usize| Ok(Reply::Paged((Shape::Deferred, 1, number as u64)));
    for (number, pager) in state.pagers.iter_mut().enumerate() {
        if let Pager::Deferred(reads) = pager {
            reads.commands.push(command.clone());
            return placeholder(number);
        }
    }
    state.pagers.push(Pager::Deferred(DeferredReads {
        commands: vec![command.clone()],
        scope: state.scope.clone(),
    }));
    placeholder(state.pagers.len() - 1)
}
