//! Keys whose values cannot be known: a module's, one that a script or a newer server's command has written, one that
//! Trilith cannot hold.
//!
//! A missing key is better than a wrong one. So such a key is removed, and later commands on it are skipped until one
//! deletes or replaces it.

use bytes::Bytes;

use super::{Hold, Interpreter, Key, Sink};
use trilith_redis::archive::rdb::DumpError;
use trilith_redis::command::table::find;
use trilith_redis::command::{
    Command, Condition, DATABASES, MAX_KEY_BYTES, Reply, Set, parse_integer,
};
use trilith_store::Result;
use trilith_store::record::hash_key;

/// The most keys that are remembered: they take some 300 MB.
const REMEMBERED_MAX: usize = 10_000_000;

impl<K: Sink> Interpreter<'_, K> {
    /// Whether Trilith can hold a key. If not, it is counted or an error.
    pub(in crate::restore) fn admits(&mut self, key: &Key) -> Result<bool> {
        if key.name.len() > MAX_KEY_BYTES {
            self.lost += 1;
            self.pass_over(&format!("key of more than {MAX_KEY_BYTES} bytes"));
        } else if !key.fits() {
            let why = format!("only databases 0 to {} are supported", DATABASES - 1);
            self.unsupported(&format!("database {}", key.database), &why)?;
        }
        Ok(key.fits())
    }

    /// Whether the sink has of a key what the log's server had.
    pub(super) fn is_known(&self, key: &Key) -> bool {
        key.fits() && !self.unknown.contains(&(key.database, hash_key(&key.name)))
    }

    pub(super) fn mark_known(&mut self, key: &Key) {
        self.unknown.remove(&(key.database, hash_key(&key.name)));
    }

    /// Remembers a key whose value was skipped, if commands follow.
    pub(in crate::restore) fn mark_unknown(&mut self, key: &Key) {
        if self.unknown.len() >= REMEMBERED_MAX {
            self.pass_over("skipped key beyond 10,000,000, which later commands may have set");
        } else if self.hold != Hold::Nothing {
            self.unknown.insert((key.database, hash_key(&key.name)));
        }
    }

    /// Removes a key whose value is no longer known.
    pub(super) async fn drop_unknown(&mut self, key: &Key) -> Result<()> {
        if !self.is_known(key) {
            return Ok(());
        }
        self.mark_unknown(key);
        self.delete(key).await
    }

    async fn drop_all(&mut self, names: Vec<Bytes>) -> Result<()> {
        for name in names {
            let key = self.key(name);
            self.drop_unknown(&key).await?;
        }
        Ok(())
    }

    /// Counts a command that Trilith refuses with `why`. Unless it is about the deadlines of members, the keys that it
    /// may have written are removed.
    pub(super) async fn skip_command(&mut self, words: &[Bytes], why: &Reply) -> Result<()> {
        let name = String::from_utf8_lossy(&words[0]).to_ascii_uppercase();
        let shown = match why {
            Reply::Error(why) => why,
            _ => "invalid arguments",
        };
        self.unsupported(&format!("command {name}"), shown)?;
        match name == "RESTORE" && shown == format!("ERR {}", DumpError::MemberTtls) {
            true => self.restore_expiring_set(words.to_vec()).await,
            false => self.drop_all(keys_of_refused(&name, words, why)).await,
        }
    }

    /// The part of a write that can be applied, if there is one.
    pub(super) async fn known_part(&mut self, command: Command) -> Result<Option<Command>> {
        let database = self.databases.selected();
        match command {
            Command::FlushAll => self.unknown.clear(),
            _ if !self.admits(&self.key(Bytes::new()))? => return Ok(None),
            Command::FlushDb => self.unknown.retain(|&(other, _)| other != database),
            _ if command
                .keys()
                .all(|name| self.is_known(&self.key(name.clone()))) => {}
            _ => return self.without_unknown_keys(command).await,
        }
        Ok(Some(command))
    }

    async fn without_unknown_keys(&mut self, command: Command) -> Result<Option<Command>> {
        let keys: Vec<Key> = command.keys().map(|name| self.key(name.clone())).collect();
        let is_short = |name: &Bytes| name.len() <= MAX_KEY_BYTES;
        let fits = match keys.iter().find(|key| !key.fits()) {
            Some(key) if !matches!(command, Command::Del(_)) => self.admits(key)?,
            _ => true,
        };
        // A log only lists writes that were done, so their conditions were met.
        let set_all = |pairs: &[Bytes]| {
            let pairs = pairs.chunks(2).filter(|pair| is_short(&pair[0]));
            Command::MSet(pairs.flatten().cloned().collect())
        };
        let replacement = match command {
            Command::Del(names) => Command::Del(names.into_iter().filter(is_short).collect()),
            Command::MSet(pairs) => set_all(&pairs),
            Command::Call(call) if call.name() == "msetnx" => set_all(call.arguments()),
            Command::Set(set) if fits => Command::Set(Set {
                condition: Condition::Always,
                ..set
            }),
            Command::Call(ref call) if fits && matches!(call.name(), "setnx" | "getset") => command,
            Command::Restore(_) if fits => command,
            _ => {
                if fits {
                    self.pass_over("command on a key that was skipped");
                }
                self.drop_all(written_keys(&command)).await?;
                return Ok(None);
            }
        };
        keys.iter().for_each(|key| self.mark_known(key));
        Ok(keys.iter().any(Key::fits).then_some(replacement))
    }
}

/// The keys that a write changes: it only reads the sources of a result that it stores.
pub fn written_keys(command: &Command) -> Vec<Bytes> {
    let keys = command.keys().cloned();
    let Command::Call(call) = command else {
        return keys.collect();
    };
    match call.name() {
        "bitop" | "pfmerge" => keys.take(1).collect(),
        "sort" | "georadius" | "georadiusbymember" => keys.skip(1).collect(),
        name if name.ends_with("store") => keys.take(1).collect(),
        _ => keys.collect(),
    }
}

/// The keys that a command may have written, which Trilith refuses with `why`.
fn keys_of_refused(name: &str, words: &[Bytes], why: &Reply) -> Vec<Bytes> {
    let count = |place: usize| usize::try_from(parse_integer(words.get(place)?)?).ok();
    let (first, step, count) = match (name, find(name.as_bytes())) {
        ("EVAL" | "EVALSHA" | "FCALL", _) => (3, 1, count(2).unwrap_or(0)),
        ("MSETEX", _) => (2, 2, count(1).unwrap_or(0)),
        ("FUNCTION" | "SCRIPT", _) => return Vec::new(),
        ("BITOP" | "XGROUP", _) => (2, 1, 1),
        ("RESTORE", _) | (_, None) => (1, 1, 1),
        // An option of a newer server. A command that is wrong in another way has failed there too.
        (_, Some(spec)) if spec.is_store_command() && *why == Reply::SYNTAX => (1, 1, 1),
        _ => return Vec::new(),
    };
    words
        .iter()
        .skip(first)
        .step_by(step)
        .take(count)
        .cloned()
        .collect()
}
