//! Large results, which the host builds in steps while other commands continue.
//!
//! A command on an overlay that would write a large value states a [`Plan`] instead, and ends its transaction or script
//! without an effect. The host builds the value from the pinned state under a fresh id, and runs everything again. If the
//! command then states the same plan, it *links* the [`Built`] value to its key, which takes one small write.
//!
//! Until then the id counts as garbage, so a crash or a failover leaks nothing. Node 0 has a [`Stamp`], which keeps the
//! sweep away while the owner lives. A sweep or flush removes it first, and thereby fails all later steps and the link.
//!
//! Applying one entry in several steps instead would stop the range's log, which in standalone mode is every write.
//! Removing adjacent elements needs no build, so `LTRIM` and `ZREMRANGEBYSCORE` stay ordinary entries in a pipeline.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::codec::Decoder;

use super::number::parse_integer;
use super::spec::Growth;
use super::state::WrittenNodes;
use super::{Call, Command};
use crate::collection::{
    Draft, Home, Limits, Merge, NodeKey, NodeWrites, Nodes, ReadPages, Score, Stored, Type,
};
use crate::double;

/// The number of the node that has the stamp.
pub const STAMP_NODE: u64 = 0;

/// A pop of so few elements fits any quota, which allows for several copies of the largest.
const MAX_UNTRIED_POP: i64 = 2;

/// A value to be built.
pub struct Plan {
    /// A hash of everything that the value depends on.
    pub fingerprint: u128,
    pub of: Type,
    pub home: Home,
    /// The keys that it is computed from. A write to one of them makes it void.
    pub sources: Vec<(Home, Bytes)>,
    /// What earlier commands of the transaction or script have changed in their nodes.
    pub written: WrittenNodes,
    pub content: Content,
}

/// What a value is built from.
pub enum Content {
    /// The nodes of the value with this header, as they are.
    Nodes(Home, Stored),
    /// Pages. Without a way to merge them, two equal fields or members are an error.
    Pages(Box<dyn ReadPages>, Option<Merge>),
    /// The elements of pages, as a sorted list.
    Sorted(Box<dyn ReadPages>, ListOrder),
}

/// How a list is sorted, and which part of it is kept.
#[derive(Clone, Hash)]
pub struct ListOrder {
    pub(super) by: SortBy,
    pub(super) is_descending: bool,
    pub ranks: Range<u64>,
}

#[derive(Clone, Copy, Hash)]
pub(super) enum SortBy {
    Number,
    Bytes,
    Position,
}

impl ListOrder {
    /// A key that sorts as the element at `position` has to. `None` if that should be a number and is not.
    pub fn key(&self, position: u64, element: &[u8]) -> Option<Vec<u8>> {
        let key = match self.by {
            SortBy::Number => Score::new(double::parse(element)?).key(element),
            SortBy::Bytes => element.to_vec(),
            SortBy::Position => position.to_be_bytes().into(),
        };
        if !self.is_descending {
            return Some(key);
        }
        // The terminator sorts a prefix last, so no other pair of bytes may equal it.
        let inverted = key
            .iter()
            .flat_map(|&byte| [!byte, 0].into_iter().take(1 + usize::from(byte == 0)));
        Some(inverted.chain([0xff, 0xff]).collect())
    }
}

/// The result of a plan.
#[derive(Clone, Debug)]
pub struct Built {
    pub fingerprint: u128,
    /// `None` if an element occurred twice, or could not be sorted.
    pub draft: Option<Draft>,
    /// That of the last step.
    pub stamp: Stamp,
}

/// What a host and the commands on its overlay exchange.
#[derive(Default)]
pub struct Builds {
    /// Values that are yet to be linked.
    pub built: Vec<Built>,
    /// The plan at which the commands have stopped.
    pub wanted: Option<Plan>,
    /// The ranges in which values were linked.
    pub(super) linked: Vec<u16>,
}

impl Builds {
    pub fn new(built: Vec<Built>) -> Box<Self> {
        Box::new(Self {
            built,
            ..Self::default()
        })
    }
}

/// Who builds a value, and how many steps are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub owner: u64,
    pub steps: u64,
}

impl Stamp {
    pub(super) fn encode(self) -> Bytes {
        [self.owner.to_le_bytes(), self.steps.to_le_bytes()]
            .concat()
            .into()
    }

    /// Whether the value with this id has this stamp.
    pub fn is_on(self, nodes: &dyn Nodes, home: Home, collection: u64) -> Result<bool, Abort> {
        let node = nodes.find(NodeKey {
            home,
            collection,
            node: STAMP_NODE,
        })?;
        Ok(node.as_deref().and_then(Self::decode) == Some(self))
    }

    pub fn decode(node: &[u8]) -> Option<Self> {
        let mut decoder = Decoder::new(node);
        Some(Self {
            owner: decoder.u64()?,
            steps: decoder.u64()?,
        })
    }
}

/// One step of a build, as it is logged. The first one allocates the id.
#[derive(Debug, PartialEq, Eq)]
pub struct BuildStep {
    pub database: u8,
    pub id: u64,
    /// The stamp that the step expects.
    pub stamp: Stamp,
    pub nodes: NodeWrites,
}

impl Command {
    /// Whether it writes a value whose size does not follow from the size of its arguments, and can build that in steps.
    pub fn may_build(&self, limits: Limits) -> bool {
        match self.unwrapped().1 {
            Self::Copy { .. } => true,
            Self::Restore(restore) => restore.is_large(limits),
            Self::Exec(transaction) => transaction
                .commands()
                .iter()
                .any(|command| command.may_build(limits)),
            Self::Call(call) => match call.spec().growth {
                Growth::Builds => call.is_write() && !call.reads_unnamed_keys(),
                Growth::Pops => pop_count(call) > limits.node_bytes as i64,
                Growth::RemovesByName => call.arguments().len() > limits.node_bytes,
                Growth::Bounded | Growth::Searches | Growth::LongReply => false,
            },
            _ => false,
        }
    }

    /// Whether it may read all of a value. Only a trial can tell whether that is too much for an entry.
    pub fn may_read_much(&self) -> bool {
        match self.unwrapped().1 {
            Self::Call(call) => match call.spec().growth {
                Growth::Searches if call.name() == "xtrim" => {
                    super::streams::trim::searches(call.arguments())
                }
                Growth::Searches | Growth::LongReply => true,
                Growth::Pops => pop_count(call) > MAX_UNTRIED_POP,
                _ => false,
            },
            _ => false,
        }
    }

    /// Whether it reads fields that it does not name if its key has a hash, and so may pass over expired ones.
    pub fn may_walk_hash(&self) -> bool {
        matches!(self.unwrapped().1, Self::Call(call) if matches!(
            call.name(),
            "hgetall" | "hkeys" | "hvals" | "hrandfield" | "hscan" | "dump" | "object"
        ))
    }

    /// A quick test that rules out all of the above for most commands, and for a transaction of them.
    #[inline]
    pub fn may_be_large(&self) -> bool {
        match self.unwrapped().1 {
            Self::Call(call) => {
                call.spec().growth != Growth::Bounded
                    && call.is_write()
                    && call.arguments().len() > 1
            }
            command => matches!(
                command,
                Self::Copy { .. } | Self::Restore(_) | Self::Exec(_)
            ),
        }
    }
}

fn pop_count(call: &Call) -> i64 {
    match call.arguments() {
        [_, .., last] => parse_integer(last).unwrap_or(1),
        _ => 1,
    }
}
