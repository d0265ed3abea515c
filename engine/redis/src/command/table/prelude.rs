//! The names that rows are written with.

pub(super) use crate::command::call::call;
pub(super) use crate::command::positions::{
    ALL_KEYS, KEY_VALUES, KEYS_BEFORE_LAST, KEYS_FROM_SECOND, Movable, NO_KEY, ONE_KEY,
    SECOND_IS_KEY, TWO_KEYS,
};
pub(super) use crate::command::routing::{
    ASKED_ABOUT, CHANGED, CHANGED_UNSEEN, EXTENDED, FROM_ALL_SHARDS, MADE, MERGED_INTO,
    ON_ALL_SHARDS, OVERWRITTEN, RANDOM, READ, READ_AND_CACHED, REMOVED, SHARD_CHANNEL, SHRUNK,
    SUM_BY_KEY, TAKEN, UNORDERED, VARIABLE, VARIABLY_REMOVED,
};
pub(super) use crate::command::session::Session;
pub(super) use crate::command::spec::Flag::*;
pub(super) use crate::command::spec::Handler::{Session as ForSession, Store};
pub(super) use crate::command::spec::{Group, Growth, ROW, Spec};
pub(super) use crate::command::subcommands::{Subcommand, row};
