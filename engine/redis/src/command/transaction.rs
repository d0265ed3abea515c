//! MULTI, as it is logged: commands that take effect atomically, if the watched keys have not changed.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3Default;

use super::deferred::{defer, should_defer};
use super::state::Stop;
use super::{Command, Paging, Reply, State, Type, Value};
use crate::collection::detached_in;
use trilith_store::Result;
use trilith_store::abort::{Abort, CacheMiss};

/// A transaction stops looking for further records to load once it has found this many.
const MAX_COLD_KEYS: usize = 100_000;

/// Commands that take effect atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    watched: Vec<Watched>,
    commands: Vec<Command>,
    /// The keys of all of them.
    keys: Vec<Bytes>,
    registrations: Registrations,
}

/// The registration of watched keys with the leader of their range, which sees every write to them. Fingerprints alone
/// would miss a key that was changed and then restored. The registration ends when this is dropped.
pub trait WatchRegistration: Debug + Send + Sync {
    /// Identifies it in the whole cluster.
    fn id(&self) -> u128;
}

/// A registration that another node owns.
impl WatchRegistration for u128 {
    fn id(&self) -> u128 {
        *self
    }
}

/// Not logged, and so no part of a transaction's identity. They are checked before the transaction gets its position
/// in the log, and must never decide the result of an entry, as other replicas do not have them.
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
pub struct Watch {
    /// The keys, with their fingerprints.
    pub keys: Vec<Watched>,
    /// Their registration.
    pub registration: Arc<dyn WatchRegistration>,
}

/// A key that must not have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The key's database.
    pub database: u8,
    /// The key.
    pub key: Bytes,
    /// The answer of [`Command::Watch`] for it; `None` if it did not exist.
    pub seen: Option<Bytes>,
}

impl Watched {
    /// Pairs keys with the reply of [`Command::Watch`] for them.
    ///
    /// # Errors
    /// The reply, if it is an error.
    pub fn from_reply(database: u8, keys: &[Bytes], reply: Reply) -> Result<Vec<Self>, Reply> {
        let Reply::Array(marks) = reply else {
            return Err(reply);
        };
        let watched = keys.iter().zip(marks).map(|(key, mark)| Self {
            database,
            key: key.clone(),
            seen: match mark {
                Reply::Bulk(mark) => Some(mark),
                _ => None,
            },
        });
        Ok(watched.collect())
    }
}

impl Transaction {
    /// A transaction from watched keys and commands, none of which may be a transaction.
    pub fn new(watched: Vec<Watched>, commands: Vec<Command>) -> Self {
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

    /// Adds the registrations of its watched keys.
    #[must_use]
    pub fn registered(mut self, registrations: Vec<Arc<dyn WatchRegistration>>) -> Self {
        self.registrations = Registrations(registrations);
        self
    }

    /// The ids of those registrations.
    pub fn registration_ids(&self) -> impl Iterator<Item = u128> {
        self.registrations.0.iter().map(|one| one.id())
    }

    /// The keys that must not have changed.
    pub fn watched(&self) -> &[Watched] {
        &self.watched
    }

    /// Its commands.
    pub fn commands(&self) -> &[Command] {
        &self.commands
    }

    /// All keys that it names.
    pub(super) fn keys(&self) -> &[Bytes] {
        &self.keys
    }
}

/// A hash of a key's value and deadline. The index of its last change would do as well, but each record would have to
/// store it. A key that was set to the same value and deadline again counts as unchanged.
fn mark(value: &Value) -> Bytes {
    let mut hasher = Xxh3Default::new();
    hasher.update(&value.deadline_ms.to_le_bytes());
    let detached = detached_in(&value.bytes).filter(|_| value.is_large);
    hasher.update(detached.map_or(&value.bytes, |(version, _)| version));
    if value.of != Type::String {
        hasher.update(value.of.name().as_bytes());
    }
    Bytes::copy_from_slice(&hasher.digest128().to_le_bytes())
}

pub(super) fn watch(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut marks = Vec::with_capacity(keys.len());
    for key in keys {
        let value = state.get(key)?;
        marks.push(value.map_or(Reply::Null, |value| Reply::Bulk(mark(&value))));
    }
    Ok(Reply::Array(marks))
}

/// Whether the watched keys have not changed.
pub(super) fn is_unchanged(
    transaction: &Transaction,
    state: &mut State<'_>,
) -> Result<bool, Abort> {
    for Watched {
        database,
        key,
        seen,
    } in &transaction.watched
    {
        state.select(*database);
        if state.get(key)?.as_ref().map(mark) != *seen {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Runs one command of a transaction.
type Step<'a> = dyn FnMut(&Command, &mut State<'_>) -> Result<Reply, Abort> + 'a;

/// Runs a transaction, each of its commands by `step`.
pub fn exec(
    transaction: &Transaction,
    state: &mut State<'_>,
    step: &mut Step<'_>,
) -> Result<Reply, Abort> {
    if !is_unchanged(transaction, state)? {
        return Ok(Reply::NullArray);
    }
    state.scope.paging = Paging::indirect(state.scope.paging != Paging::Never);
    let mut replies = Vec::with_capacity(transaction.commands.len());
    let mut cold = Box::new(CacheMiss {
        keys: Vec::new(),
        with_value: false,
    });
    for command in &transaction.commands {
        let ended = match should_defer(command, state) {
            true => defer(command, state),
            false => step(command, state),
        };
        match ended {
            Ok(reply) => replies.push(reply),
            // The others still run, to find what they need: a halt for each would take quadratic time.
            Err(Abort::CacheMiss(more)) => {
                cold.keys.extend(more.keys);
                cold.with_value |= more.with_value;
                if cold.keys.len() >= MAX_COLD_KEYS {
                    break;
                }
            }
            // Commands were skipped, so only a run with their records can tell.
            Err(Abort::OverQuota) if !cold.keys.is_empty() => break,
            Err(halt) => return Err(halt),
        }
    }
    match cold.keys.is_empty() {
        true => Ok(Reply::Array(replies)),
        false => Err(Abort::CacheMiss(cold)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Store, parse, words};

    use super::*;

    fn exec(store: &mut Store, watched: Vec<Watched>, lines: &[&str]) -> Reply {
        let commands = lines.iter().map(|line| parse(line).unwrap()).collect();
        let command = Command::Exec(Transaction::new(watched, commands).into());
        store.apply(&command)
    }

    fn watch(store: &mut Store, keys: &str) -> Vec<Watched> {
        let keys = words(keys);
        let reply = store.apply(&Command::Watch(keys.clone()));
        Watched::from_reply(0, &keys, reply).unwrap()
    }

    #[test]
    fn commands_of_a_transaction_see_each_other() {
        let mut store = Store::at(1_000_000);
        let reply = exec(
            &mut store,
            vec![],
            &["SET a 1", "INCR a", "GET a", "INCR b"],
        );
        let two = Reply::fixed("2");
        let expected = vec![Reply::OK, Reply::Int(2), two, Reply::Int(1)];
        assert_eq!(reply, Reply::Array(expected));
    }

    #[test]
    fn a_key_that_has_changed_since_it_was_watched_stops_everything() {
        let mut store = Store::at(1_000_000);
        store.run("SET a 1 PX 500");
        for (change, goes_on) in [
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
            assert_eq!(reply != Reply::NullArray, goes_on, "{change}");
            assert_eq!(store.run("EXISTS b") == ":1", goes_on, "{change}");
        }
        let watched = watch(&mut store, "a");
        store.now_ms += 500;
        assert_eq!(exec(&mut store, watched, &["SET b 1"]), Reply::NullArray);
    }
}
