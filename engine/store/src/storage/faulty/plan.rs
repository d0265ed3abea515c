//! Fault plans. A plan is a list of rules, each of which has a condition and a fault to inject.
//!
//! Plans are deterministic: the same plan injects the same faults into the same sequence of operations.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::random::Random;
use crate::storage::{Durability, Object};
use crate::{Error, ErrorKind};

/// The type of an operation on a storage, writer or reader. Each variant is named after its method: `Room` is a free-space
/// query, `SettleWritten` a write, and `SettleSynced` a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum OpKind {
    Load,
    Commit,
    Create,
    Resume,
    Open,
    Replace,
    Remove,
    Checkpoint,
    Room,
    Append,
    SettleWritten,
    SettleSynced,
    Read,
}

impl OpKind {
    pub(super) fn for_durability(to: Durability) -> Self {
        match to {
            Durability::Written => Self::SettleWritten,
            Durability::Synced => Self::SettleSynced,
        }
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Load => "loading the store",
            Self::Commit => "writing the manifest",
            Self::Create => "creating an object",
            Self::Resume => "reopening an object",
            Self::Open => "opening an object",
            Self::Replace => "renaming an object",
            Self::Remove => "removing objects",
            Self::Checkpoint => "creating a checkpoint",
            Self::Room => "checking free space",
            Self::Append => "appending",
            Self::SettleWritten => "writing",
            Self::SettleSynced => "syncing",
            Self::Read => "reading",
        }
    }
}

/// A logged storage operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    /// Position in the sequence of all operations, starting at zero.
    pub index: u64,
    /// The type of the operation.
    pub kind: OpKind,
    /// The objects involved. For `replace`, the old name comes first.
    pub objects: Vec<Object>,
    /// Number of bytes appended, made durable, committed, copied or read.
    pub bytes: u64,
    /// The kind of error, if the operation failed.
    pub failed: Option<ErrorKind>,
}

/// When a crash happens, relative to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Moment {
    /// Before the operation has any effect.
    Before,
    /// Halfway through the operation. For an atomic operation this is the same as `After`.
    During,
    /// After the operation has taken effect, but before it returns.
    After,
}

impl Moment {
    /// All variants, in order.
    pub const ALL: [Self; 3] = [Self::Before, Self::During, Self::After];
}

/// A fault to inject into an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The storage crashes. The mode passed to [`FaultyStorage::restart`](super::FaultyStorage::restart) determines
    /// what survives.
    Crash(Moment),
    /// The operation fails with `Failed`, simulating an I/O error.
    Fail,
    /// The operation fails with `Full`.
    Full,
    /// A read, or a load of the metadata blob, returns data with this bit flipped. The bit index is taken modulo the
    /// number of bits read.
    FlipRead(u64),
    /// The operation stays pending for a pseudorandom number of polls.
    Delay {
        /// The minimum and maximum number of polls.
        polls: RangeInclusive<u64>,
        /// Seed for choosing the number, combined with the operation's index.
        seed: u64,
    },
    /// The operation stays pending until [`FaultyStorage::release`](super::FaultyStorage::release) is called.
    Hold,
}

/// A condition that selects the operations to which a fault applies.
#[derive(Clone)]
pub struct When {
    index: Option<u64>,
    kinds: Vec<OpKind>,
    object: Option<Object>,
    predicate: Option<Arc<Predicate>>,
    skip: u64,
}

type Predicate = dyn Fn(&Op) -> bool + Send + Sync;

impl When {
    /// Matches every operation.
    pub fn any() -> Self {
        Self {
            index: None,
            kinds: Vec::new(),
            object: None,
            predicate: None,
            skip: 0,
        }
    }

    /// Matches the operation with this index.
    pub fn index(index: u64) -> Self {
        Self {
            index: Some(index),
            ..Self::any()
        }
    }

    /// Matches operations of this type.
    pub fn kind(kind: OpKind) -> Self {
        Self::any().or_kind(kind)
    }

    /// Adds `kind` to the types that are matched.
    #[must_use]
    pub fn or_kind(mut self, kind: OpKind) -> Self {
        self.kinds.push(kind);
        self
    }

    /// Restricts the condition to operations on `object`.
    #[must_use]
    pub fn of(mut self, object: Object) -> Self {
        self.object = Some(object);
        self
    }

    /// Restricts the condition to operations for which `test` returns `true`.
    #[must_use]
    pub fn matching(mut self, test: impl Fn(&Op) -> bool + Send + Sync + 'static) -> Self {
        self.predicate = Some(Arc::new(test));
        self
    }

    /// Skips the first `skip` matching operations.
    #[must_use]
    pub fn after(mut self, skip: u64) -> Self {
        self.skip = skip;
        self
    }

    fn evaluate(&mut self, op: &Op) -> bool {
        let matches = self.index.is_none_or(|index| index == op.index)
            && (self.kinds.is_empty() || self.kinds.contains(&op.kind))
            && self.object.as_ref().is_none_or(|o| op.objects.contains(o))
            && self.predicate.as_ref().is_none_or(|test| test(op));
        if matches && self.skip > 0 {
            self.skip -= 1;
            return false;
        }
        matches
    }
}

impl fmt::Debug for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("When")
            .field("index", &self.index)
            .field("kinds", &self.kinds)
            .field("object", &self.object)
            .field("test", &self.predicate.is_some())
            .field("skip", &self.skip)
            .finish()
    }
}

/// A deterministic list of rules for injecting faults.
///
/// Every matching rule applies to an operation. Delays add up. If several rules specify a crash, an error or a bit
/// flip, the first rule for each wins.
///
/// # Examples
///
/// ```
/// # use trilith_store as trilith;
/// use trilith::Object;
/// use trilith::storage::faulty::{Fault, OpKind, Plan, When};
/// let plan = Plan::new()
///     .once(When::kind(OpKind::SettleSynced).of(Object::Segment(1)).after(2), Fault::Fail)
///     .always(When::kind(OpKind::Read), Fault::Delay { polls: 0..=3, seed: 7 });
/// # let _ = plan;
/// ```
#[derive(Clone, Debug, Default)]
pub struct Plan {
    rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
struct Rule {
    when: When,
    fault: Fault,
    once: bool,
    is_exhausted: bool,
}

/// A point at which a workload can crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CrashPoint {
    /// The index of the operation.
    pub index: u64,
    /// When the crash happens, relative to that operation.
    pub moment: Moment,
}

impl CrashPoint {
    /// Returns a plan whose only fault is a crash at this point.
    pub fn plan(self) -> Plan {
        Plan::new().once(When::index(self.index), Fault::Crash(self.moment))
    }
}

impl Plan {
    /// Creates a plan with no faults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns every crash point of a workload that performs `operations` operations.
    pub fn every_crash(operations: u64) -> impl Iterator<Item = CrashPoint> {
        (0..operations).flat_map(|index| Moment::ALL.map(|moment| CrashPoint { index, moment }))
    }

    /// Creates a plan that delays every operation by up to `max_polls` polls. Different seeds give different interleavings
    /// of tasks.
    pub fn slow(seed: u64, max_polls: u64) -> Self {
        let polls = 0..=max_polls;
        Self::new().always(When::any(), Fault::Delay { polls, seed })
    }

    /// Adds a rule that injects `fault` into the first matching operation.
    #[must_use]
    pub fn once(self, when: When, fault: Fault) -> Self {
        self.rule(when, fault, true)
    }

    /// Adds a rule that injects `fault` into every matching operation.
    #[must_use]
    pub fn always(self, when: When, fault: Fault) -> Self {
        self.rule(when, fault, false)
    }

    fn rule(mut self, when: When, fault: Fault, once: bool) -> Self {
        self.rules.push(Rule {
            when,
            fault,
            once,
            is_exhausted: false,
        });
        self
    }

    pub(super) fn plan_operation(&mut self, op: &Op) -> OpPlan {
        let mut op_plan = OpPlan {
            index: op.index,
            kind: op.kind,
            crash: None,
            error: None,
            flipped_bit: None,
            polls: 0,
            is_blocked: false,
        };
        for rule in &mut self.rules {
            if rule.is_exhausted || !rule.when.evaluate(op) {
                continue;
            }
            rule.is_exhausted = rule.once;
            op_plan.add(&rule.fault);
        }
        op_plan
    }
}

/// The faults to inject into one operation.
#[derive(Clone, Debug)]
pub(super) struct OpPlan {
    pub(super) index: u64,
    pub(super) kind: OpKind,
    pub(super) crash: Option<Moment>,
    pub(super) error: Option<ErrorKind>,
    pub(super) flipped_bit: Option<u64>,
    pub(super) polls: u64,
    pub(super) is_blocked: bool,
}

impl OpPlan {
    fn add(&mut self, fault: &Fault) {
        match fault {
            Fault::Crash(moment) => _ = self.crash.get_or_insert(*moment),
            Fault::Fail => _ = self.error.get_or_insert(ErrorKind::Failed),
            Fault::Full => _ = self.error.get_or_insert(ErrorKind::Full),
            Fault::FlipRead(bit) => _ = self.flipped_bit.get_or_insert(*bit),
            Fault::Hold => self.is_blocked = true,
            Fault::Delay { polls, seed } => {
                let mut random = Random::new(seed ^ self.index.rotate_left(32));
                let span = polls.end().saturating_sub(*polls.start());
                self.polls += polls.start() + random.below(span.saturating_add(1));
            }
        }
    }

    pub(super) fn planned_error(&self) -> Option<Error> {
        let error = |kind| Error::new(kind, self.kind.description(), "injected fault");
        self.error.map(error)
    }

    pub(super) fn crashes_during(&self) -> bool {
        self.crash == Some(Moment::During)
    }

    /// Applies the planned bit flip to bytes that were read.
    pub(super) fn corrupt(&self, bytes: &mut [u8]) {
        if let (Some(bit), false) = (self.flipped_bit, bytes.is_empty()) {
            let bit = bit % (bytes.len() as u64 * 8);
            bytes[(bit / 8) as usize] ^= 1 << (bit % 8);
        }
    }
}
