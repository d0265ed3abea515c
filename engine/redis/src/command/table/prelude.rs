//! The imports that all table files share.

pub(super) use crate::command::call::call;
pub(super) use crate::command::metadata::key_positions::{
    ALL_KEYS, KEY_VALUES, KEYS_BEFORE_LAST, KEYS_FROM_SECOND, MovableKeys, NO_KEY, ONE_KEY,
    SECOND_IS_KEY, TWO_KEYS,
};
pub(super) use crate::command::metadata::routing::{
    CREATE, DELETE, DELETE_KEY, FROM_ALL_SHARDS, INSERT, MULTI_SHARD_SUM, NONDETERMINISTIC,
    ON_ALL_SHARDS, OVERWRITE, READ, READ_AND_CACHE, READ_DELETE, READ_INSERT, READ_METADATA,
    READ_UPDATE, SHARD_CHANNEL, UNORDERED, UPDATE, VARIABLE, VARIABLE_DELETE,
};
pub(super) use crate::command::metadata::spec::Flag::*;
pub(super) use crate::command::metadata::spec::Handler::{Session as ForSession, Store};
pub(super) use crate::command::metadata::spec::{Group, LargeValueMode, ROW, Spec};
pub(super) use crate::command::metadata::subcommands::{Subcommand, row};
pub(super) use crate::command::session::SessionCommand;
