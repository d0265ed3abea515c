//! Running a command against the state, at the moment its log entry is applied.

use super::state::Stop;
use super::{Command, Reply, State, dump, expiry, keys, moving, strings, transaction};
use crate::db::Halt;

/// Runs `command` and returns its reply. An error of the command itself is a reply, the same on every replica.
///
/// # Errors
/// Those of the state: the command has to run again, or the store has failed.
pub fn apply(command: &Command, state: &mut dyn State) -> Result<Reply, Halt> {
    reply_of(match command {
        Command::Exec(transaction) => transaction::exec(transaction, state),
        command => run(command, state),
    })
}

/// As [`apply()`], for anything but a transaction.
pub(super) fn apply_one(command: &Command, state: &mut dyn State) -> Result<Reply, Halt> {
    reply_of(run(command, state))
}

fn reply_of(ended: Result<Reply, Stop>) -> Result<Reply, Halt> {
    match ended {
        Ok(reply) | Err(Stop::Reply(reply)) => Ok(reply),
        Err(Stop::Halt(halt)) => Err(halt),
    }
}

fn run(command: &Command, state: &mut dyn State) -> Result<Reply, Stop> {
    match command {
        Command::Call(call) => call.run(state),
        Command::Get(key) => strings::get(key, state),
        Command::Set(set) => strings::set(set, state),
        Command::SetNx { key, value } => strings::setnx(key, value, state),
        Command::GetSet { key, value } => strings::getset(key, value, state),
        Command::GetEx { key, expiry } => strings::getex(key, *expiry, state),
        Command::Append { key, value } => strings::append(key, value, state),
        Command::StrLen(key) => strings::strlen(key, state),
        Command::IncrBy { key, by } => strings::incr_by(key, *by, state),
        Command::MGet(keys) => strings::mget(keys, state),
        Command::MSet(pairs) => strings::mset(pairs, state),
        Command::MSetNx(pairs) => strings::msetnx(pairs, state),
        Command::Del(keys) => keys::del(keys, state),
        Command::Exists(keys) => keys::exists(keys, state),
        Command::Rename { keys, if_absent } => moving::rename(keys, *if_absent, state),
        Command::Copy { keys, replace } => moving::copy(keys, *replace, state),
        Command::Restore(restore) => dump::restore(restore, state),
        Command::Expire(expire) => expiry::expire(expire, state),
        Command::Persist(key) => expiry::persist(key, state),
        Command::Ttl { key, form } => expiry::ttl(key, *form, state),
        Command::Clear => keys::clear(state),
        Command::Watch(keys) => transaction::watch(keys, state),
        Command::Exec(_)
        | Command::Scan(_)
        | Command::ScanRange(_)
        | Command::RandomKey
        | Command::Keys(_)
        | Command::DbSize
        | Command::Explain { .. } => Ok(Reply::error("ERR this command cannot be part of another")),
    }
}
