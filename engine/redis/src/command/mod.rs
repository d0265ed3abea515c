//! Redis commands: their representation as data, and their execution against a store.
//!
//! A [`Command`] is parsed from its arguments using the command [`table`], encoded into a log entry, and run by [`apply()`]
//! when the entry is applied. It is a deterministic function of the state and the entry's timestamp and seed, so it gives
//! the same result on every replica and on replay. Nothing here may read a clock, use other randomness or depend on the
//! host.

mod apply;
mod blocking;
mod call;
#[expect(clippy::module_inception, reason = "defines the module's main type")]
mod command;
mod entry;
pub mod fuzz;
mod geo;
mod hashes;
mod hyperloglog;
mod incremental;
mod keys;
mod keyspace;
mod lists;
mod metadata;
mod number;
mod parse;
pub mod pattern;
mod publish;
mod reply;
mod script;
mod session;
mod sets;
mod sorted_sets;
mod state;
mod streams;
mod strings;
pub mod table;
pub mod testing;
mod transaction;
mod unconditional;

pub use crate::collection::{SHORT_STRING_BYTES, Type};
pub use apply::{apply, apply_nested};
pub use blocking::{BlockingCommand, WaitSource};
pub use call::{Call, CallFns};
pub use command::{Command, Condition, Deadline, Expire, ExpireCondition, Expiry, ScanArgs, Set};
pub use entry::author::Author;
pub use entry::clock_step::{clock_step_back_payload, is_clock_step_back, removes_expired};
pub use entry::effects::{effect_payloads, no_effects_payload};
pub use entry::encoding::{METERED_SINCE, SEMANTICS, SEMANTICS_0_3};
pub use entry::machine::{CommandMachine, EntrySummary, prefetch_for_maintenance};
pub use entry::payload::{
    ApplyParams, Quota, Sweep, build_increment_payload, command_in, command_payload,
    conditional_payload, evict_payload, expire_fields_payload, expire_payload, payload_with_params,
    prune_payload, put_payload, sweep_payload,
};
pub use entry::pipeline::{
    MAX_SHARED_BYTES, Pipeline, PipelineResult, ReadOptions, try_read_inline,
};
pub use entry::read_set::{ReadSet, is_read_set_valid};
pub use entry::receipts::{Receipt, receipts_in, with_receipts};
pub use hashes::field_args::FieldArgs;
pub use incremental::build::{
    BUILD_PROGRESS_CHUNK, BuildIncrement, BuildInput, BuildPlan, BuildProgress, BuildState,
    BuiltValue, ListOrder,
};
pub(crate) use incremental::placeholder::Placeholder;
pub use incremental::searches::{Search, SearchResult, SearchResults, Searches};
pub use keys::cursors::{Cursors, Position, SCAN_HASHES, SCAN_ISSUERS, issuer_of, scan_hash};
pub use keys::dump::{KEY_EXISTS, Restore, restore_target_key};
pub use keys::explained_command_index;
pub use keys::live_keys::{KeyScan, KeySnapshot};
pub use keys::object::memory_usage;
pub use keys::random_key::{key_at_rank, random_key_by_seeking};
pub use keys::rename::parse_database;
pub use keys::scan_range::{KeyRange, keys_in_order};
pub use keyspace::bulk::BulkEncoder;
pub use keyspace::data_size::{DataSize, key_size, stored_size};
pub use keyspace::events::{Event, EventKind, KeyspaceListener, Message};
pub use keyspace::expiring_hashes::{ExpiringHashes, HashCounts};
pub use keyspace::range_meta::{DatabaseCounts, RangeMeta};
pub(crate) use keyspace::split_key;
pub use keyspace::{
    DATABASES, DEADLINE_PREFIX_BYTES, InternalKeyKind, MAX_PREFETCHED_KEY_BYTES,
    PREFIX_BYTES as KEYS_PREFIX_BYTES, deadline_index_bounds, field_deadline_index_bounds,
    garbage_marker_bounds, internal_key, internal_key_kind, key_record_bounds, prefetch_hash,
    pruning_marker_bounds, range_meta_key, span_of, split_deadline, split_garbage,
};
pub use metadata::categories::CATEGORIES;
pub use metadata::introspect::{command_reply, markdown};
pub use metadata::routing::KeyAccess;
pub use metadata::storage_full::STORAGE_FULL;
pub use metadata::subcommands::{SUBCOMMANDS, Subcommand, subcommand};
pub use number::{format_integer, parse_integer};
pub(crate) use parse::lookup::interned;
pub use publish::PubSubMessage;
pub use reply::deferred::DeferredReads;
pub use reply::long::{LongReply, Pager, Pages, Paging, ReadPage, Shape};
pub use reply::quota::ReplyQuota;
pub use reply::stream::ReplyStream;
pub use reply::{Encoder, Protocol, Reply};
pub use script::{Interrupt, Scanner, Script, ScriptContext, SharedScript};
pub use state::{
    Meta, OpenCollection, ReadSummary, Scope, State, Stop, Value, WrittenChunks, is_alive,
};
pub use strings::compare::SetIf;
pub use table::{Flag, Parsed, SessionCommand, Spec, parse};
pub use testing::memory_keyspace::MemoryKeyspace;
pub use transaction::{Transaction, WatchRegistration, WatchResult, WatchedKey, exec};
pub use trilith_store::task::Task;

/// The maximum length of a command's key, in bytes. It is below the store's limit, because internal keys have a prefix with
/// the range and, in the expiry index, the deadline.
pub const MAX_KEY_BYTES: usize =
    trilith_store::record::MAX_KEY_BYTES - keyspace::DEADLINE_PREFIX_BYTES;
