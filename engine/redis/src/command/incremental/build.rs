//! Large results, which the host builds incrementally while other commands continue.
//!
//! A command on an overlay that would write a large value produces a [`BuildPlan`] instead, and ends its transaction or
//! script with no effect. The host builds the value from the pinned state under a fresh id, and runs everything again. If
//! the command then produces the same plan, it *links* the [`BuiltValue`] to its key, which takes one small write.
//!
//! Until then the id counts as garbage, so a crash or a failover leaks nothing. Chunk 0 holds a [`BuildProgress`], which
//! prevents sweeping while its owner is alive. A sweep or flush removes that record first, which fails all later increments
//! and the link.
//!
//! Applying one entry incrementally instead would block the range's log, and in standalone mode every write. Removing
//! adjacent elements needs no build, so `LTRIM` and `ZREMRANGEBYSCORE` stay ordinary entries in a pipeline.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::codec::Decoder;

use crate::collection::{
    ChunkKey, ChunkWrites, Chunks, Limits, Merge, Namespace, ReadPages, Score, StoredValue, Type,
    ValueBuilder,
};
use crate::command::metadata::spec::LargeValueMode;
use crate::command::state::WrittenChunks;
use crate::command::{Call, Command, parse_integer};
use crate::double;

/// The number of the chunk that holds the [`BuildProgress`].
pub const BUILD_PROGRESS_CHUNK: u64 = 0;

/// A pop of up to this many elements fits any quota, because a quota allows for several copies of the largest element.
const MAX_UNCHECKED_POP_COUNT: i64 = 2;

/// The specification of a large value for the host to build.
pub struct BuildPlan {
    /// A hash of everything that the value depends on.
    pub fingerprint: u128,
    pub kind: Type,
    pub namespace: Namespace,
    /// The keys that the value is computed from. A write to any of them invalidates the plan.
    pub sources: Vec<(Namespace, Bytes)>,
    /// The sources' chunks that earlier commands of the transaction or script have modified.
    pub written: WrittenChunks,
    pub content: BuildInput,
}

/// The input from which a value is built.
pub enum BuildInput {
    /// A verbatim copy of the chunks of the value with this header.
    Chunks(Namespace, StoredValue),
    /// Pages of elements. Without a merge function, a duplicate field or member is an error.
    Pages(Box<dyn ReadPages>, Option<Merge>),
    /// Pages of elements to sort into a list.
    Sorted(Box<dyn ReadPages>, ListOrder),
}

/// The sort order of a list, and the ranks to keep.
#[derive(Clone, Hash)]
pub struct ListOrder {
    pub(crate) by: SortBy,
    pub(crate) is_descending: bool,
    pub ranks: Range<u64>,
}

#[derive(Clone, Copy, Hash)]
pub(crate) enum SortBy {
    Number,
    Bytes,
    Position,
}

impl ListOrder {
    /// The sort key for the element at `position`. `None` if the sort is numeric and the element is not a number.
    pub fn key(&self, position: u64, element: &[u8]) -> Option<Vec<u8>> {
        let key = match self.by {
            SortBy::Number => Score::new(double::parse(element)?).key(element),
            SortBy::Bytes => element.to_vec(),
            SortBy::Position => position.to_be_bytes().into(),
        };
        if !self.is_descending {
            return Some(key);
        }
        // The terminator makes a prefix sort last, so escape any byte that could be mistaken for it.
        let inverted = key
            .iter()
            .flat_map(|&byte| [!byte, 0].into_iter().take(1 + usize::from(byte == 0)));
        Some(inverted.chain([0xff, 0xff]).collect())
    }
}

/// The result of executing a [`BuildPlan`].
#[derive(Clone, Debug)]
pub struct BuiltValue {
    pub fingerprint: u128,
    /// `None` if an element occurred twice, or could not be sorted.
    pub value: Option<ValueBuilder>,
    /// The progress after the last increment.
    pub progress: BuildProgress,
}

/// The build plans and results exchanged between a host and the commands on its overlay.
#[derive(Default)]
pub struct BuildState {
    /// Built values that have not been linked yet.
    pub built: Vec<BuiltValue>,
    /// The plan that a command requested, which stopped the run.
    pub requested: Option<BuildPlan>,
    /// The ranges in which values were linked.
    pub(crate) linked_ranges: Vec<u16>,
}

impl BuildState {
    pub fn new(built: Vec<BuiltValue>) -> Box<Self> {
        Box::new(Self {
            built,
            ..Self::default()
        })
    }
}

/// A build's progress record: its owner, and the number of increments stored so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BuildProgress {
    pub owner: u64,
    pub increment_count: u64,
}

impl BuildProgress {
    pub(crate) fn encode(self) -> Bytes {
        [self.owner.to_le_bytes(), self.increment_count.to_le_bytes()]
            .concat()
            .into()
    }

    /// Whether this is the stored progress of `collection`.
    pub fn is_current(
        self,
        chunks: &dyn Chunks,
        namespace: Namespace,
        collection: u64,
    ) -> Result<bool, Abort> {
        let chunk = chunks.find(ChunkKey {
            namespace,
            collection,
            chunk: BUILD_PROGRESS_CHUNK,
        })?;
        Ok(chunk.as_deref().and_then(Self::decode) == Some(self))
    }

    pub fn decode(chunk: &[u8]) -> Option<Self> {
        let mut decoder = Decoder::new(chunk);
        Some(Self {
            owner: decoder.u64()?,
            increment_count: decoder.u64()?,
        })
    }
}

/// One increment of a build, as stored in the log. The first increment allocates the id.
#[derive(Debug, PartialEq, Eq)]
pub struct BuildIncrement {
    pub database: u8,
    pub id: u64,
    /// The progress that must be current for the increment to apply.
    pub progress: BuildProgress,
    pub chunks: ChunkWrites,
}

impl Command {
    /// Whether the command may write a value whose size is not bounded by its arguments, and can build it incrementally.
    pub fn may_build(&self, limits: Limits) -> bool {
        match self.split_database().1 {
            Self::Copy { .. } => true,
            Self::Restore(restore) => restore.is_large(limits),
            Self::Exec(transaction) => transaction
                .commands()
                .iter()
                .any(|command| command.may_build(limits)),
            Self::Call(call) => match call.spec().large_values {
                LargeValueMode::Builds => call.is_write() && !call.reads_unnamed_keys(),
                LargeValueMode::Pops => pop_count(call) > limits.chunk_bytes as i64,
                LargeValueMode::RemovesByName => call.arguments().len() > limits.chunk_bytes,
                LargeValueMode::Bounded
                | LargeValueMode::RemovesBySearch
                | LargeValueMode::LongReply => false,
            },
            _ => false,
        }
    }

    /// Whether the command may read an entire value. Only a trial run can determine whether that exceeds an entry's quota.
    pub fn may_read_whole_value(&self) -> bool {
        match self.split_database().1 {
            Self::Call(call) => match call.spec().large_values {
                LargeValueMode::RemovesBySearch if call.name() == "xtrim" => {
                    crate::command::streams::trim::examines_pending(call.arguments())
                }
                LargeValueMode::RemovesBySearch | LargeValueMode::LongReply => true,
                LargeValueMode::Pops => pop_count(call) > MAX_UNCHECKED_POP_COUNT,
                _ => false,
            },
            _ => false,
        }
    }

    /// Whether the command, if its key is a hash, reads fields that it does not name, and so may have to skip expired
    /// fields.
    pub fn may_walk_hash(&self) -> bool {
        matches!(self.split_database().1, Self::Call(call) if matches!(
            call.name(),
            "hgetall" | "hkeys" | "hvals" | "hrandfield" | "hscan" | "dump" | "object"
        ))
    }

    /// A fast pre-check for the `may_*` methods above, which rules out most commands and transactions of such commands.
    #[inline]
    pub fn may_be_large(&self) -> bool {
        match self.split_database().1 {
            Self::Call(call) => {
                call.spec().large_values != LargeValueMode::Bounded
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
