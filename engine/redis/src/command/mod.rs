//! Redis commands: their representation as data, and their execution against a store.
//!
//! A [`Command`] is parsed from its arguments using the command [`table`], encoded into a log entry, and run by [`apply()`]
//! when the entry is applied. It is a deterministic function of the state and the entry's timestamp and seed, so it gives
//! the same result on every replica and on replay. Nothing here may read a clock, use other randomness or depend on the
//! host.

mod apply;
mod args;
mod argv;
mod author;
mod bignum;
mod bitfield;
mod bitop;
mod bits;
mod blocking;
mod build;
mod bulk;
mod call;
mod categories;
mod census;
mod classify;
mod clock_step;
#[expect(clippy::module_inception, reason = "defines the module's main type")]
mod command;
mod compare;
mod cursors;
mod data_size;
mod deferred;
mod digest;
mod dump;
mod effects;
mod elements;
mod encoding;
mod events;
mod expiring_hashes;
mod expiry;
mod floats;
pub mod fuzz;
mod geo;
mod hashes;
mod hyperloglog;
mod introspect;
mod key_positions;
mod keys;
mod keyspace;
mod lcs;
mod lists;
mod live_keys;
mod long_double;
mod long_reply;
mod lookup;
mod machine;
mod memory_keyspace;
mod moving;
mod msetex;
mod number;
mod object;
pub mod pattern;
mod payload;
mod pipeline;
mod placeholder;
mod publish;
mod random_key;
mod read_set;
mod receipts;
mod replayed;
mod reply;
mod reply_decode;
mod reply_quota;
mod reply_stream;
mod routing;
mod scan_range;
mod script;
mod searches;
mod session;
mod sets;
mod sort;
mod sorted_sets;
mod spec;
mod state;
mod storage_full;
mod streams;
mod strings;
mod subcommands;
mod substring;
pub mod table;
pub mod testing;
mod transaction;
mod usage;

pub use crate::collection::{SHORT_STRING_BYTES, Type};
pub use apply::{apply, apply_nested};
pub use author::Author;
pub use blocking::{BlockingCommand, Source};
pub use build::{
    BuildIncrement, BuildInput, BuildPlan, BuildStamp, BuildState, BuiltValue, ListOrder,
    STAMP_CHUNK,
};
pub use bulk::BulkEncoder;
pub use call::{Call, Functions};
pub use categories::CATEGORIES;
pub use census::{Census, DatabaseCounts};
pub use clock_step::{clock_step_back_payload, is_clock_step_back, removes_expired};
pub use command::{Command, Condition, Deadline, Expire, ExpireCondition, Expiry, ScanArgs, Set};
pub use compare::SetIf;
pub use cursors::{Cursors, Position, SCAN_HASHES, SCAN_ISSUERS, issuer_of, scan_hash};
pub use data_size::{DataSize, key_size, stored_size};
pub use deferred::DeferredReads;
pub use dump::{KEY_EXISTS, Restore, restore_target_key};
pub use effects::{effect_payloads, no_effects_payload};
pub use encoding::{METERED_SINCE, SEMANTICS, SEMANTICS_0_3};
pub use events::{Event, EventKind, KeyspaceListener, Message};
pub use expiring_hashes::{ExpiringHashes, HashCounts};
pub use hashes::field_args::FieldArgs;
pub use introspect::{command_reply, markdown};
pub use keys::explained_command_index;
pub use keyspace::PREFIX_BYTES as KEYS_PREFIX_BYTES;
pub(crate) use keyspace::split_key;
pub use keyspace::{
    DATABASES, DEADLINE_PREFIX_BYTES, InternalKeyKind, MAX_PREFETCHED_KEY_BYTES, census_key,
    deadline_index_bounds, field_deadline_index_bounds, garbage_marker_bounds, internal_key,
    internal_key_kind, key_record_bounds, prefetch_hash, pruning_marker_bounds, span_of,
    split_deadline, split_garbage,
};
pub use live_keys::{KeyScan, KeySnapshot};
pub use long_reply::{LongReply, Pager, Pages, Paging, ReadPage, Shape};
pub(crate) use lookup::interned;
pub use machine::{CommandMachine, EntryTally, prefetch_for_maintenance};
pub use memory_keyspace::MemoryKeyspace;
pub use moving::parse_database;
pub use number::{format_integer, parse_integer};
pub use object::memory_usage;
pub use payload::{
    Bounds, Quota, Sweep, bounded_payload, build_increment_payload, command_in, command_payload,
    conditional_payload, evict_payload, expire_fields_payload, expire_payload, prune_payload,
    put_payload, sweep_payload,
};
pub use pipeline::{MAX_SHARED_BYTES, Pipeline, PipelineResult, ReadOptions, read_now};
pub(crate) use placeholder::Placeholder;
pub use publish::PubSubMessage;
pub use random_key::{key_at_rank, random_key_by_seeking};
pub use read_set::{ReadSet, read_set_holds};
pub use receipts::{Receipt, receipts_in, with_receipts};
pub use reply::{Encoder, Protocol, Reply};
pub use reply_quota::ReplyQuota;
pub use reply_stream::ReplyStream;
pub use routing::KeyAccess;
pub use scan_range::{KeyRange, keys_in_order};
pub use script::{Interrupt, Scanner, Script, ScriptContext, SharedScript};
pub use searches::{Search, SearchResult, SearchResults, Searches};
pub use state::{
    Meta, OpenCollection, ReadSummary, Scope, State, Stop, Value, WrittenChunks, is_alive,
};
pub use storage_full::STORAGE_FULL;
pub use subcommands::{SUBCOMMANDS, Subcommand, subcommand};
pub use table::{Flag, Parsed, Session, Spec, parse};
pub use transaction::{Transaction, WatchRegistration, WatchResult, WatchedKey, exec};
pub use trilith_store::task::Task;

/// The maximum length of a command's key, in bytes. It is below the store's limit, because internal keys have a prefix with
/// the range and, in the expiry index, the deadline.
pub const MAX_KEY_BYTES: usize =
    trilith_store::record::MAX_KEY_BYTES - keyspace::DEADLINE_PREFIX_BYTES;
