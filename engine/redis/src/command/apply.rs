//! Runs a command against the state when its log entry is applied.

use super::keys::{self, dump, expiry, rename};
use super::keyspace::internal_key;
use super::strings::{self, compare};
use super::{Command, Reply, State, Stop, transaction};
use trilith_store::abort::Abort;

/// Runs `command` and returns its reply. A command error is returned as a reply, which is the same on every replica. A
/// command or transaction that exceeds its quota has no effect.
///
/// # Errors
/// A cache miss, after which the command must run again, or a store failure.
pub fn apply(command: &Command, state: &mut State<'_>) -> Result<Reply, Abort> {
    state.within_quota(command, |state| apply_nested(command, state))
}

/// Runs a command within a transaction or script, which the caller must roll back if the quota is exceeded.
pub fn apply_nested(command: &Command, state: &mut State<'_>) -> Result<Reply, Abort> {
    let (database, command) = command.split_database();
    if let Command::Exec(transaction) = command {
        return transaction::exec(transaction, state, &mut apply_nested);
    }
    state.select(database);
    let before = state.begin(command.is_write().then(|| command.spec()).flatten());
    let reply = match run(command, state).inspect_err(|_| state.undo(before)) {
        Ok(reply) | Err(Stop::Reply(reply)) => reply,
        Err(Stop::Abort(Abort::CacheMiss(mut miss))) => {
            // Load the other keys too. Otherwise a command with a thousand uncached keys would run a thousand times.
            let others = command
                .keys()
                .skip(1)
                .map(|key| internal_key(state.namespace(key), key));
            miss.keys.extend(others.map(|key| key.to_vec().into()));
            return Err(Abort::CacheMiss(miss));
        }
        Err(Stop::Abort(abort)) => return Err(abort),
    };
    state.end(&reply)?;
    Ok(reply)
}

#[inline]
fn run(command: &Command, state: &mut State<'_>) -> Result<Reply, Stop> {
    match command {
        Command::Call(call) => call.run(state),
        Command::Get(key) => strings::get(key, state),
        Command::Set(set) => strings::set(set, state),
        Command::SetIf(command) => compare::set_if(command, state),
        Command::GetEx { key, expiry } => strings::getex(key, *expiry, state),
        Command::IncrBy { key, by } => strings::incr_by(key, *by, state),
        Command::MGet(keys) => strings::mget(keys, state),
        Command::MSet(pairs) => strings::mset(pairs, state),
        Command::Del(keys) => keys::del(keys, state),
        Command::Exists(keys) => keys::exists(keys, state),
        Command::Rename { keys, if_absent } => rename::rename(keys, *if_absent, state),
        Command::Copy {
            keys,
            replace,
            database,
        } => rename::copy(keys, *replace, *database, state),
        Command::Restore(restore) => dump::restore(restore, state),
        Command::Expire(expire) => expiry::expire(expire, state),
        Command::FlushAll => keys::clear(None, state),
        Command::FlushDb => keys::clear(Some(state.database()), state),
        Command::Publish {
            published,
            receivers,
        } => {
            state.publish(published);
            Ok(Reply::Int((*receivers).into()))
        }
        Command::DbSize => Ok(Reply::Int(state.key_count()?)),
        Command::Watch(keys) => transaction::watch(keys, state),
        Command::Exec(_)
        | Command::Scan(_)
        | Command::ScanRange(_)
        | Command::RandomKey
        | Command::Keys(_)
        | Command::SwapDatabases(_)
        | Command::InDatabase { .. }
        | Command::Script(_)
        | Command::Explain { .. } => {
            Ok(Reply::error("ERR this command cannot be nested in another"))
        }
    }
}
