//! MULTI, as it is logged: commands that take effect atomically, if the watched keys have not changed.

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3Default;

use super::apply::apply_one;
use super::state::Stop;
use super::{Command, Reply, State, Type, Value};
use crate::Result;
use crate::db::Halt;

/// Commands that take effect atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    watched: Vec<Watched>,
    commands: Vec<Command>,
    /// The keys of all of them.
    keys: Vec<Bytes>,
}

/// A key that must not have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The key.
    pub key: Bytes,
    /// The answer of [`Command::Watch`] for it; `None` if it did not exist.
    pub seen: Option<Bytes>,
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
        }
    }

    /// The keys that must not have changed.
    pub fn watched(&self) -> &[Watched] {
        &self.watched
    }

    /// Its commands.
    pub fn commands(&self) -> &[Command] {
        &self.commands
    }

    /// Whether some command is about all keys: then no single range can run it.
    pub(crate) fn is_about_all(&self) -> bool {
        let is_about_all =
            |command: &Command| command.is_for_store() || matches!(command, Command::Clear);
        self.commands.iter().any(is_about_all)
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
    hasher.update(&value.bytes);
    if value.of != Type::String {
        hasher.update(value.of.name().as_bytes());
    }
    Bytes::copy_from_slice(&hasher.digest128().to_le_bytes())
}

pub(super) fn watch(keys: &[Bytes], state: &mut dyn State) -> Result<Reply, Stop> {
    let mut marks = Vec::with_capacity(keys.len());
    for key in keys {
        let value = state.get(key)?;
        marks.push(value.map_or(Reply::Null, |value| Reply::Bulk(mark(&value))));
    }
    Ok(Reply::Array(marks))
}

/// Whether the watched keys have not changed.
pub(crate) fn is_unchanged(transaction: &Transaction, state: &mut dyn State) -> Result<bool, Halt> {
    for Watched { key, seen } in &transaction.watched {
        if state.get(key)?.as_ref().map(mark) != *seen {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn exec(transaction: &Transaction, state: &mut dyn State) -> Result<Reply, Stop> {
    if !is_unchanged(transaction, state)? {
        return Ok(Reply::NullArray);
    }
    let mut replies = Vec::with_capacity(transaction.commands.len());
    for command in &transaction.commands {
        replies.push(apply_one(command, state)?);
    }
    Ok(Reply::Array(replies))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Store, parse, words};
    use super::super::{apply, testing};
    use super::*;

    fn exec(store: &mut Store, watched: Vec<Watched>, lines: &[&str]) -> Reply {
        let commands = lines.iter().map(|line| parse(line).unwrap()).collect();
        let command = Command::Exec(Box::new(Transaction::new(watched, commands)));
        testing::assert_encodes(&command);
        apply(&command, store).unwrap()
    }

    fn watch(store: &mut Store, keys: &str) -> Vec<Watched> {
        let keys = words(keys);
        let Reply::Array(marks) = apply(&Command::Watch(keys.clone()), store).unwrap() else {
            panic!("not a list");
        };
        let seen = marks.into_iter().map(|mark| match mark {
            Reply::Bulk(mark) => Some(mark),
            _ => None,
        });
        let watched = keys.into_iter().zip(seen);
        watched.map(|(key, seen)| Watched { key, seen }).collect()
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
            let mut store = Store {
                now_ms: store.now_ms,
                keys: store.keys.clone(),
            };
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
