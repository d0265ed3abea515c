//! Commands: what a client may ask for, as data, and what each does to a store.
//!
//! A [`Command`] is parsed from words by the one [`table`], encoded into a log entry, and run by
//! [`apply()`] at the moment the entry is applied: a deterministic function of the state, the entry's
//! time and the entry's seed. It therefore gives the same result on every replica and again on replay.
//! Nothing here may read a clock, draw a random number or depend on the host.

mod apply;
mod args;
mod author;
mod bitfield;
mod bitop;
mod bits;
mod build;
mod bulk;
mod call;
mod categories;
mod census;
mod classify;
#[expect(clippy::module_inception, reason = "the type that the module is about")]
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
mod extended;
mod floats;
pub mod fuzz;
mod geo;
mod growth;
mod hashes;
mod hyperloglog;
mod introspect;
mod keys;
mod keyspace;
mod lcs;
mod lists;
mod live_keys;
mod long;
mod lookup;
mod machine;
mod moving;
mod msetex;
mod natural;
mod number;
mod object;
mod ordered;
pub mod pattern;
mod payload;
mod pipeline;
mod placeholder;
mod positions;
mod publish;
mod random_key;
mod read_set;
mod receipts;
mod replayed;
mod reply;
mod reply_quota;
mod reply_read;
mod reply_stream;
mod routing;
mod script;
mod searches;
mod session;
mod sets;
mod sort;
mod sorted_sets;
mod spec;
mod state;
mod step_back;
mod streams;
mod strings;
mod subcommands;
mod substring;
pub mod table;
pub mod testing;
mod transaction;
mod usage;
mod volatile;
mod waits;
mod words;

pub use crate::collection::{SHORT_STRING_BYTES, Type};
pub use apply::{apply, step};
pub use author::Author;
pub use build::{BuildStep, Builds, Built, Content, ListOrder, Plan, STAMP_NODE, Stamp};
pub use bulk::BulkEncoder;
pub use call::{Call, Functions};
pub use categories::CATEGORIES;
pub use census::{Census, Databases};
pub use command::{Command, Condition, Deadline, Expire, ExpireCondition, Expiry, ScanArgs, Set};
pub use compare::SetIf;
pub use cursors::{Cursors, Position, SCAN_HASHES, SCAN_ISSUERS, issuer_of, scan_hash};
pub use data_size::{DataSize, key_size, stored_size};
pub use deferred::DeferredReads;
pub use dump::{KEY_EXISTS, Restore, restored_key};
pub use effects::{effect_payloads, no_effects_payload};
pub use encoding::{METERED_SINCE, SEMANTICS, SEMANTICS_0_3};
pub use events::{Event, EventKind, Message, Watcher};
pub use expiring_hashes::{ExpiringHashes, HashCounts};
pub use growth::STORAGE_FULL;
pub use hashes::field_args::FieldArgs;
pub use introspect::{answer_command, markdown};
pub use keys::explained;
pub use keyspace::PREFIX_BYTES as KEYS_PREFIX_BYTES;
pub(crate) use keyspace::split_key;
pub use keyspace::{
    DATABASES, DEADLINE_PREFIX_BYTES, InternalKeyKind, MAX_PREFETCHED_KEY_BYTES, census_key,
    deadlines_of, field_deadlines_of, garbage_of, internal_key, internal_key_kind, keys_of,
    prefetch_hash, pruning_of, span_of, split_deadline, split_garbage,
};
pub use live_keys::{KeyScan, KeySnapshot};
pub use long::{Long, Pager, Pages, Paging, ReadPage, Shape};
pub(crate) use lookup::interned;
pub use machine::{Commands, Tally, read_ahead_of_upkeep};
pub use moving::check_database;
pub use number::{format_integer, parse_integer};
pub use object::memory_usage;
pub use ordered::{KeyRange, keys_in_order};
pub use payload::{
    Bounds, Quota, Sweep, bounded_payload, build_step_payload, command_in, command_payload,
    conditional_payload, evict_payload, expire_fields_payload, expire_payload, prune_payload,
    put_payload, sweep_payload,
};
pub use pipeline::{Answer, MAX_SHARED_BYTES, Pipeline, ReadOptions, read_now};
pub(crate) use placeholder::Placeholder;
pub use publish::Published;
pub use random_key::{key_by_seeking, key_of_rank};
pub use read_set::{ReadSet, read_set_holds};
pub use receipts::{Receipt, receipts_in, with_receipts};
pub use reply::{Encoder, Protocol, Reply};
pub use reply_quota::ReplyQuota;
pub use reply_stream::ReplyStream;
pub use routing::KeyUse;
pub use script::{Calls, Interrupt, Scanner, Script, SharedScript};
pub use searches::{Search, SearchResult, SearchResults, Searches};
pub use state::{Meta, Open, Reads, Scope, State, Stop, Value, WrittenNodes, is_alive};
pub use step_back::{is_step_back, removes_expired, step_back_payload};
pub use subcommands::{SUBCOMMANDS, Subcommand, subcommand};
pub use table::{Flag, Parsed, Session, Spec, parse};
pub use transaction::{Transaction, Watch, WatchRegistration, Watched, exec};
pub use trilith_store::task::Task;
pub use volatile::Volatile;
pub use waits::{Source, Wait};

/// The longest key that a command may name, in bytes. Less than a record's: the store puts the range in
/// front, and in one of its entries the deadline too.
pub const KEY_BYTES_MAX: usize =
    trilith_store::record::MAX_KEY_BYTES - keyspace::DEADLINE_PREFIX_BYTES;
