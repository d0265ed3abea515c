//! Tracks keys whose values cannot be reconstructed: module types, keys written by a script or by a newer server's command,
//! and keys beyond Trilith's limits.
//!
//! A missing key is better than an incorrect value, so such a key is removed. Later commands on it are skipped until one
//! deletes or replaces it.

use bytes::Bytes;

use super::{DeadlineDeferral, Interpreter, Key, Sink};
use trilith_redis::archive::rdb::DumpError;
use trilith_redis::command::table::find;
use trilith_redis::command::{
    Command, Condition, DATABASES, MAX_KEY_BYTES, Reply, Set, parse_integer,
};
use trilith_store::Result;
use trilith_store::record::hash_key;

/// The maximum number of tracked keys, which take about 300 MB at this limit.
const MAX_UNKNOWN_KEYS: usize = 10_000_000;

impl<K: Sink> Interpreter<'_, K> {
    /// Returns whether a key is within Trilith's limits. A key beyond the limits is counted as skipped or causes an error.
    pub(in crate::restore) fn check_key_limits(&mut self, key: &Key) -> Result<bool> {
        if key.name.len() > MAX_KEY_BYTES {
            self.lost_count += 1;
            self.count_skipped(&format!("key of more than {MAX_KEY_BYTES} bytes"));
        } else if !key.is_supported() {
            let reason = format!("only databases 0 to {} are supported", DATABASES - 1);
            self.handle_unsupported(&format!("database {}", key.database), &reason)?;
        }
        Ok(key.is_supported())
    }

    /// Whether the sink's value of `key` matches the source server's.
    pub(super) fn is_known(&self, key: &Key) -> bool {
        key.is_supported()
            && !self
                .unknown_keys
                .contains(&(key.database, hash_key(&key.name)))
    }

    pub(super) fn mark_known(&mut self, key: &Key) {
        self.unknown_keys
            .remove(&(key.database, hash_key(&key.name)));
    }

    /// Records that a key's value was skipped, if AOF commands follow.
    pub(in crate::restore) fn mark_unknown(&mut self, key: &Key) {
        if self.unknown_keys.len() >= MAX_UNKNOWN_KEYS {
            self.count_skipped("skipped key beyond 10,000,000, which later commands may have set");
        } else if self.deferral != DeadlineDeferral::Nothing {
            self.unknown_keys
                .insert((key.database, hash_key(&key.name)));
        }
    }

    /// Removes a key whose value is no longer known.
    pub(super) async fn invalidate_key(&mut self, key: &Key) -> Result<()> {
        if !self.is_known(key) {
            return Ok(());
        }
        self.mark_unknown(key);
        self.delete(key).await
    }

    async fn invalidate_keys(&mut self, names: Vec<Bytes>) -> Result<()> {
        for name in names {
            let key = self.key(name);
            self.invalidate_key(&key).await?;
        }
        Ok(())
    }

    /// Counts a command that Trilith rejects with `rejection`, and removes the keys that it may have written. A RESTORE
    /// that is rejected only for its member deadlines is applied instead.
    pub(super) async fn skip_command(&mut self, args: &[Bytes], rejection: &Reply) -> Result<()> {
        let name = String::from_utf8_lossy(&args[0]).to_ascii_uppercase();
        let message = match rejection {
            Reply::Error(reason) => reason,
            _ => "invalid arguments",
        };
        self.handle_unsupported(&format!("command {name}"), message)?;
        if name == "RESTORE" && message == format!("ERR {}", DumpError::MemberTtls) {
            return self.restore_expiring_set(args.to_vec()).await;
        }
        let keys = keys_of_rejected_command(&name, args, rejection);
        self.invalidate_keys(keys).await
    }

    /// Returns the part of a write, if any, that does not depend on keys whose values could not be loaded.
    pub(super) async fn filter_unknown_keys(
        &mut self,
        command: Command,
    ) -> Result<Option<Command>> {
        let database = self.databases.selected();
        match command {
            Command::FlushAll => self.unknown_keys.clear(),
            _ if !self.check_key_limits(&self.key(Bytes::new()))? => return Ok(None),
            Command::FlushDb => self.unknown_keys.retain(|&(other, _)| other != database),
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
        let is_supported = match keys.iter().find(|key| !key.is_supported()) {
            Some(key) if !matches!(command, Command::Del(_)) => self.check_key_limits(key)?,
            _ => true,
        };
        // An AOF contains only writes that took effect, so their conditions were met.
        let set_all = |pairs: &[Bytes]| {
            let pairs = pairs.chunks(2).filter(|pair| is_short(&pair[0]));
            Command::MSet(pairs.flatten().cloned().collect())
        };
        let replacement = match command {
            Command::Del(names) => Command::Del(names.into_iter().filter(is_short).collect()),
            Command::MSet(pairs) => set_all(&pairs),
            Command::Call(call) if call.name() == "msetnx" => set_all(call.arguments()),
            Command::Set(set) if is_supported => Command::Set(Set {
                condition: Condition::Always,
                ..set
            }),
            Command::Call(call) if is_supported && matches!(call.name(), "setnx" | "getset") => {
                Command::Call(call)
            }
            Command::Restore(_) if is_supported => command,
            _ => {
                if is_supported {
                    self.count_skipped("command on a key that was skipped");
                }
                self.invalidate_keys(written_keys(&command)).await?;
                return Ok(None);
            }
        };
        keys.iter().for_each(|key| self.mark_known(key));
        Ok(keys.iter().any(Key::is_supported).then_some(replacement))
    }
}

/// Returns the keys that a write modifies, excluding source keys that it only reads.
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

/// Returns the keys that a rejected command may have written on the source server.
fn keys_of_rejected_command(name: &str, args: &[Bytes], rejection: &Reply) -> Vec<Bytes> {
    let count = |index: usize| usize::try_from(parse_integer(args.get(index)?)?).ok();
    let (first, step, count) = match (name, find(name.as_bytes())) {
        ("EVAL" | "EVALSHA" | "FCALL", _) => (3, 1, count(2).unwrap_or(0)),
        ("MSETEX", _) => (2, 2, count(1).unwrap_or(0)),
        ("FUNCTION" | "SCRIPT", _) => return Vec::new(),
        ("BITOP" | "XGROUP", _) => (2, 1, 1),
        ("RESTORE", _) | (_, None) => (1, 1, 1),
        // A syntax error indicates a newer server's option. Other invalid commands also failed on the source.
        (_, Some(spec)) if spec.is_store_command() && *rejection == Reply::SYNTAX => (1, 1, 1),
        _ => return Vec::new(),
    };
    let keys = args.iter().skip(first).step_by(step).take(count);
    keys.cloned().collect()
}
