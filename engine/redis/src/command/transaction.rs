//! Transactions as they are logged: commands that take effect atomically, unless a watched key has changed.

use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3Default;

use super::reply::deferred::{defer, should_defer};
use super::{Command, Paging, Reply, State, Stop, Type, Value};
use crate::collection::parse_detached;
use trilith_store::abort::{Abort, CacheMiss};

/// A transaction stops collecting cache misses once it has this many.
const MAX_MISSED_KEYS: usize = 100_000;

/// Commands that take effect atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    watched: Vec<WatchedKey>,
    commands: Vec<Command>,
    /// The watched keys, followed by the keys of the commands.
    keys: Vec<Bytes>,
    registrations: Registrations,
}

/// The registration of watched keys with the leader of their range, which sees every write to them. Fingerprints alone
/// would miss a key that was changed and then restored. The registration ends when this is dropped.
pub trait WatchRegistration: Send + Sync {
    /// A cluster-wide unique id.
    fn id(&self) -> u128;
}

trilith_store::opaque_debug!(WatchRegistration);

/// A registration that another node owns.
impl WatchRegistration for u128 {
    fn id(&self) -> u128 {
        *self
    }
}

/// WATCH registrations, which are not logged and so are ignored in comparisons. They are checked before the transaction
/// gets its log index, and must never affect the result of an entry, because other replicas do not have them.
#[derive(Clone, Debug, Default)]
struct Registrations(Vec<Arc<dyn WatchRegistration>>);

impl PartialEq for Registrations {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Registrations {}

/// The result of WATCH for the keys of one range.
#[derive(Debug)]
pub struct WatchResult {
    /// The keys, with their fingerprints.
    pub keys: Vec<WatchedKey>,
    /// The keys' registration with their leader.
    pub registration: Arc<dyn WatchRegistration>,
}

/// A key that must not have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedKey {
    /// The key's database.
    pub database: u8,
    /// The key.
    pub key: Bytes,
    /// The key's fingerprint, as returned by [`Command::Watch`]; `None` if the key did not exist.
    pub fingerprint: Option<Bytes>,
}

impl WatchedKey {
    /// Pairs keys with the reply of [`Command::Watch`] for them.
    ///
    /// # Errors
    /// The reply, if it is an error.
    pub fn from_reply(database: u8, keys: &[Bytes], reply: Reply) -> Result<Vec<Self>, Reply> {
        let Reply::Array(fingerprints) = reply else {
            return Err(reply);
        };
        let watched = |(key, fingerprint): (&Bytes, Reply)| Self {
            database,
            key: key.clone(),
            fingerprint: match fingerprint {
                Reply::Bulk(fingerprint) => Some(fingerprint),
                _ => None,
            },
        };
        Ok(keys.iter().zip(fingerprints).map(watched).collect())
    }
}

impl Transaction {
    /// Creates a transaction. None of `commands` may itself be a transaction.
    pub fn new(watched: Vec<WatchedKey>, commands: Vec<Command>) -> Self {
        let watched_keys = watched.iter().map(|watched| &watched.key);
        let keys = watched_keys.chain(commands.iter().flat_map(Command::keys));
        let keys = keys.cloned().collect();
        Self {
            watched,
            commands,
            keys,
            registrations: Registrations::default(),
        }
    }

    /// Attaches the registrations of the watched keys.
    #[must_use]
    pub fn with_registrations(mut self, registrations: Vec<Arc<dyn WatchRegistration>>) -> Self {
        self.registrations = Registrations(registrations);
        self
    }

    /// The ids of the WATCH registrations.
    pub fn registration_ids(&self) -> impl Iterator<Item = u128> {
        let Registrations(registrations) = &self.registrations;
        registrations.iter().map(|registration| registration.id())
    }

    /// The keys that must not have changed.
    pub fn watched(&self) -> &[WatchedKey] {
        &self.watched
    }

    /// The queued commands.
    pub fn commands(&self) -> &[Command] {
        &self.commands
    }

    /// All keys that the transaction watches or its commands name.
    pub(super) fn keys(&self) -> &[Bytes] {
        &self.keys
    }
}

/// Hashes a key's value and deadline. The index of its last change would also work, but every record would have to store
/// it. A key that was set to the same value and deadline again counts as unchanged.
fn fingerprint_of(value: &Value) -> Bytes {
    let mut hasher = Xxh3Default::new();
    hasher.update(&value.deadline_ms.to_le_bytes());
    let detached = parse_detached(&value.bytes).filter(|_| value.is_large);
    hasher.update(detached.map_or(&value.bytes, |(version, _)| version));
    if value.kind != Type::String {
        hasher.update(value.kind.name().as_bytes());
    }
    Bytes::copy_from_slice(&hasher.digest128().to_le_bytes())
}

pub(super) fn watch(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut fingerprints = Vec::with_capacity(keys.len());
    for key in keys {
        let value = state.get(key)?;
        fingerprints.push(value.map_or(Reply::Null, |value| Reply::Bulk(fingerprint_of(&value))));
    }
    Ok(Reply::Array(fingerprints))
}

/// Whether the watched keys have not changed.
pub(super) fn is_unchanged(
    transaction: &Transaction,
    state: &mut State<'_>,
) -> Result<bool, Abort> {
    for watched in &transaction.watched {
        state.select(watched.database);
        if state.get(&watched.key)?.as_ref().map(fingerprint_of) != watched.fingerprint {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Runs one command of a transaction.
type RunCommand<'a> = dyn FnMut(&Command, &mut State<'_>) -> Result<Reply, Abort> + 'a;

/// Runs a transaction, executing each of its commands with `run_command`.
pub fn exec(
    transaction: &Transaction,
    state: &mut State<'_>,
    run_command: &mut RunCommand<'_>,
) -> Result<Reply, Abort> {
    if !is_unchanged(transaction, state)? {
        return Ok(Reply::NullArray);
    }
    state.scope.paging = Paging::indirect(state.scope.paging != Paging::Never);
    let mut replies = Vec::with_capacity(transaction.commands.len());
    let mut miss = Box::new(CacheMiss {
        keys: Vec::new(),
        with_value: false,
    });
    for command in &transaction.commands {
        let result = match should_defer(command, state) {
            true => defer(command, state),
            false => run_command(command, state),
        };
        match result {
            Ok(reply) => replies.push(reply),
            // The remaining commands still run, to collect their cache misses too: aborting once for each would take
            // quadratic time.
            Err(Abort::CacheMiss(more)) => {
                miss.keys.extend(more.keys);
                miss.with_value |= more.with_value;
                if miss.keys.len() >= MAX_MISSED_KEYS {
                    break;
                }
            }
            // Commands were skipped on cache misses, so only a retry with their records loaded can decide on the quota.
            Err(Abort::OverQuota) if !miss.keys.is_empty() => break,
            Err(abort) => return Err(abort),
        }
    }
    match miss.keys.is_empty() {
        true => Ok(Reply::Array(replies)),
        false => Err(Abort::CacheMiss(miss)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::{Store, parse, split_args};

    fn exec(store: &mut Store, watched: Vec<WatchedKey>, lines: &[&str]) -> Reply {
        let commands = lines.iter().map(|line| parse(line).unwrap()).collect();
        let command = Command::Exec(Transaction::new(watched, commands).into());
        store.apply(&command)
    }

    fn watch(store: &mut Store, keys: &str) -> Vec<WatchedKey> {
        let keys = split_args(keys);
        let reply = store.apply(&Command::Watch(keys.clone()));
        WatchedKey::from_reply(0, &keys, reply).unwrap()
    }

    #[test]
    fn commands_of_a_transaction_see_each_other() {
        let mut store = Store::at(1_000_000);
        let lines = ["SET a 1", "INCR a", "GET a", "INCR b"];
        let reply = exec(&mut store, vec![], &lines);
        let two = Reply::fixed("2");
        let expected = vec![Reply::OK, Reply::Int(2), two, Reply::Int(1)];
        assert_eq!(reply, Reply::Array(expected));
    }

    #[test]
    fn changing_a_watched_key_aborts_the_transaction() {
        let mut store = Store::at(1_000_000);
        store.run("SET a 1 PX 500");
        for (change, commits) in [
            ("GET a", true),
            ("SET a 2", false),
            ("PERSIST a", false),
            ("SET none 1", false),
            ("SET other 1", true),
            ("DEL a", false),
        ] {
            let mut store = Store::at(1_000_000);
            store.run("SET a 1 PX 500");
            let watched = watch(&mut store, "a none");
            store.run(change);
            let reply = exec(&mut store, watched, &["SET b 1"]);
            assert_eq!(reply != Reply::NullArray, commits, "{change}");
            assert_eq!(store.run("EXISTS b") == ":1", commits, "{change}");
        }
        let watched = watch(&mut store, "a");
        store.now_ms += 500;
        assert_eq!(exec(&mut store, watched, &["SET b 1"]), Reply::NullArray);
    }
}
