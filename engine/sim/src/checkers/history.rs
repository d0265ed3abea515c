//! The history of client operations: requests, their timing, and their replies.
//!
//! Invocations and returns are recorded as numbered events. Event numbers, not timestamps, define their order, so two
//! events in the same microsecond are still ordered. Values written to a register and elements appended to a list should be
//! unique, which makes the checks exact and fast.

use trilith_store::sorted::SortedMap;

/// The number that the workload assigned to a key. A key belongs to one slot and holds one type of value.
pub type Key = u32;

/// The index of an operation in its history.
pub type OpId = usize;

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A value that is always written whole.
    Register(u64),
    /// The number of increments, starting at zero.
    Counter(i64),
    /// An append-only list.
    List(Vec<u64>),
}

/// A client's request. All of its keys belong to one slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Reads a key of any type. Returns [`Reply::Value`].
    Get(Key),
    /// Writes a register. Returns [`Reply::Done`].
    Set(Key, u64),
    /// Writes a register with a TTL. Checked only by [`expiry`](super::expiry). Returns [`Reply::Done`].
    SetWithTtl {
        /// The register's key.
        key: Key,
        /// The new value.
        value: u64,
        /// The time to live, in milliseconds.
        ttl_ms: u64,
    },
    /// Reads a key's remaining TTL. Checked only by [`expiry`](super::expiry). Returns [`Reply::Ttl`].
    Ttl(Key),
    /// Deletes a key. Returns [`Reply::Existed`].
    Delete(Key),
    /// Increments a counter. Returns the new value in [`Reply::Count`].
    Incr(Key),
    /// Appends an element to a list. Returns the new length in [`Reply::Length`].
    Append(Key, u64),
    /// Compare-and-swap on a register. Returns [`Reply::Swapped`].
    Cas {
        /// The register's key.
        key: Key,
        /// The value that the register must have; `None` if it must be absent.
        expected: Option<u64>,
        /// The new value.
        value: u64,
    },
    /// Reads all keys of the slot atomically. Returns [`Reply::Scan`].
    Scan,
    /// Runs several operations atomically. Returns [`Reply::Many`].
    Multi(Vec<Op>),
    /// A transaction guarded by a `WATCH`. Returns [`Reply::Many`] or [`Reply::Aborted`].
    Exec {
        /// The watched keys, with the values that the client read after the `WATCH`.
        watched: Vec<(Key, Option<Value>)>,
        /// The ID of the `WATCH` operation.
        watch_op: OpId,
        /// The transaction's operations.
        ops: Vec<Op>,
    },
    /// Starts to watch keys for an [`Op::Exec`]. Returns [`Reply::Done`].
    Watch(Vec<Key>),
}

/// The reply to an [`Op`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Success, without a result.
    Done,
    /// The key's value, or `None` if the key is absent.
    Value(Option<Value>),
    /// Whether the deleted key existed.
    Existed(bool),
    /// A counter's new value.
    Count(i64),
    /// A list's new length.
    Length(u64),
    /// Whether the register had the expected value, and so was written.
    Swapped(bool),
    /// The key's remaining TTL.
    Ttl(Ttl),
    /// All existing keys of the slot, with their values.
    Scan(SortedMap<Key, Value>),
    /// The replies to the operations of a transaction.
    Many(Vec<Reply>),
    /// The transaction was aborted because a watched key was modified.
    Aborted,
}

/// A key's remaining time to live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// There is no such key.
    Missing,
    /// The key does not expire.
    NoExpiry,
    /// The remaining milliseconds.
    RemainingMs(u64),
}

/// The outcome of an operation, as its client observed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded with this reply.
    Ok(Reply),
    /// The operation had no effect, and never will.
    Failed,
    /// The operation may have taken effect, may do so later, or may never do so.
    Unknown,
}

/// One operation of one client.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The client's number.
    pub client: u32,
    /// The hash slot of the operation's keys.
    pub slot: u16,
    /// The request.
    pub op: Op,
    /// [`Outcome::Unknown`] until the operation returns.
    pub outcome: Outcome,
    /// The virtual time of the invocation, in microseconds.
    pub invoked_at: u64,
    /// The virtual time of the return, in microseconds; `None` while the operation is pending.
    pub returned_at: Option<u64>,
    /// The event numbers of the invocation and the return.
    pub(super) invoked: u64,
    pub(super) returned: u64,
}

/// The event number of an event that never happens.
pub(super) const NEVER: u64 = u64::MAX;

impl Operation {
    /// The reply, if it is known.
    pub fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Failed | Outcome::Unknown => None,
        }
    }

    /// Whether the operation did not definitely fail.
    pub fn may_have_effect(&self) -> bool {
        self.outcome != Outcome::Failed
    }

    /// The event number by which the operation had certainly taken effect; [`NEVER`] unless it succeeded.
    pub(super) fn effective_by(&self) -> u64 {
        match self.outcome {
            Outcome::Ok(_) => self.returned,
            Outcome::Failed | Outcome::Unknown => NEVER,
        }
    }
}

/// All operations of a run, in invocation order.
#[derive(Clone, Debug, Default)]
pub struct History {
    ops: Vec<Operation>,
    events: u64,
}

impl History {
    /// Creates an empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records an invocation.
    pub fn invoke(&mut self, client: u32, slot: u16, op: Op, now: u64) -> OpId {
        let invoked = self.next_event();
        self.ops.push(Operation {
            client,
            slot,
            op,
            outcome: Outcome::Unknown,
            invoked_at: now,
            returned_at: None,
            invoked,
            returned: NEVER,
        });
        self.ops.len() - 1
    }

    /// Records a return. Ignores an operation that has already returned, or was never invoked.
    pub fn finish(&mut self, id: OpId, outcome: Outcome, now: u64) {
        let returned = self.next_event();
        if let Some(op) = self.ops.get_mut(id).filter(|op| op.returned_at.is_none()) {
            op.outcome = outcome;
            op.returned_at = Some(now);
            op.returned = returned;
        }
    }

    /// The operations, in invocation order.
    pub fn operations(&self) -> &[Operation] {
        &self.ops
    }

    fn next_event(&mut self) -> u64 {
        self.events += 1;
        self.events
    }

    /// Iterates over all operations, with transactions flattened into their sub-operations and the matching replies.
    /// Operations that certainly had no effect are omitted.
    pub(super) fn leaves(&self) -> impl Iterator<Item = Leaf<'_>> {
        self.ops.iter().enumerate().flat_map(|(id, op)| {
            let mut leaves = Vec::new();
            if op.may_have_effect() {
                push_leaves(&op.op, op.reply(), &mut |op, reply| {
                    leaves.push(Leaf { id, op, reply });
                });
            }
            leaves
        })
    }

    #[cfg(test)]
    pub(super) fn set_reply(&mut self, id: OpId, reply: Reply) {
        self.ops[id].outcome = Outcome::Ok(reply);
    }
}

/// A plain operation, or one sub-operation of a transaction.
pub(super) struct Leaf<'a> {
    pub(super) id: OpId,
    pub(super) op: &'a Op,
    pub(super) reply: Option<&'a Reply>,
}

pub(super) fn push_leaves<'a>(
    op: &'a Op,
    reply: Option<&'a Reply>,
    push: &mut impl FnMut(&'a Op, Option<&'a Reply>),
) {
    match op {
        Op::Multi(ops) | Op::Exec { ops, .. } => {
            if reply == Some(&Reply::Aborted) {
                return;
            }
            let replies = match reply {
                Some(Reply::Many(replies)) => replies.as_slice(),
                _ => &[],
            };
            for (index, op) in ops.iter().enumerate() {
                push_leaves(op, replies.get(index), push);
            }
        }
        _ => push(op, reply),
    }
}

/// Replaces each entry's second field with the running maximum, and its third with the operation that has that maximum. The
/// entries are in event order.
pub(super) fn prefix_max<T: Copy + PartialOrd>(entries: &mut [(u64, T, OpId)]) {
    for i in 1..entries.len() {
        let (_, max, op) = entries[i - 1];
        if max >= entries[i].1 {
            (entries[i].1, entries[i].2) = (max, op);
        }
    }
}
