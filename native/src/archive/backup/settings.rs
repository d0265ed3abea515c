//! A cluster's users and settings, on their way into a backup.
//!
//! Users are asked for as `ACL LIST` shows them: with what is kept of their passwords, which is why their file is for
//! its owner alone.

use std::fs;
use std::path::Path;

use sha2::{Digest, Sha256};
use trilith::command::Reply;
use trilith::sorted::SortedMap;

use super::manifest::{Manifest, UsersFile};
use super::target::cannot_write;
use crate::operate::{Client, Patience, Problem, Status, in_words};
use crate::server::{defaults, read_users, write_users};

/// The file of users, in the form that `--aclfile` reads.
const USERS: &str = "users.acl";

/// What a backup leaves to each node: whether it serves other machines without a password, and what depends on the
/// machine.
const OF_THE_NODE: [&str; 3] = ["protected-mode", "maxclients", "maxmemory"];

/// What a cluster has besides keys.
#[derive(Default)]
pub struct Settings {
    users: Option<SortedMap<String, String>>,
    config: SortedMap<String, String>,
    /// What could not be had, and why.
    pub remarks: Vec<String>,
}

impl Settings {
    /// Asks the nodes, the one at `address` first.
    pub fn ask(address: &str, status: &Status) -> Self {
        let mut this = Self::default();
        match users(address) {
            Ok(users) => this.users = Some(users),
            Err(why) => this.remarks.push(format!(
                "ACL users are NOT in the backup: {why}. The user running the backup needs +acl|list."
            )),
        }
        let defaults = defaults();
        let mut common: Option<SortedMap<String, String>> = None;
        let others = status.others();
        for node in [address]
            .into_iter()
            .chain(others.iter().map(String::as_str))
        {
            match config(node, defaults.keys().copied()) {
                Ok(config) => match &mut common {
                    None => common = Some(config),
                    Some(common) => {
                        common.retain(|name, value| config.get(name) == Some(value));
                    }
                },
                Err(why) => {
                    this.remarks.push(format!(
                        "Runtime settings (CONFIG SET) are NOT in the backup: {why}. The user running the backup \
                         needs +config|get."
                    ));
                    return this;
                }
            }
        }
        this.config = common.unwrap_or_default();
        this.config.retain(|name, value| {
            let is_default = defaults.get(name.as_str()) == Some(value);
            !is_default && !OF_THE_NODE.contains(&name.as_str())
        });
        this
    }

    /// Writes the users to a file of their own, and the rest into the manifest.
    pub fn write(self, folder: &Path, manifest: &mut Manifest) -> Result<(), Problem> {
        manifest.config = self.config;
        let Some(users) = self.users else {
            return Ok(());
        };
        let path = folder.join(USERS);
        let written = write_users(&path, &users).and_then(|()| fs::read(&path));
        let bytes = written.map_err(|error| cannot_write(folder, &error))?;
        manifest.users = Some(UsersFile {
            file: USERS.to_owned(),
            users: users.len(),
            sha256: sum(&bytes),
        });
        Ok(())
    }
}

fn sum(bytes: &[u8]) -> String {
    let sum = Sha256::digest(bytes);
    sum.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The users of a backup, by name; `None` if it has none.
pub fn read(
    folder: &Path,
    manifest: &Manifest,
) -> Result<Option<SortedMap<String, String>>, String> {
    let Some(file) = &manifest.users else {
        return Ok(None);
    };
    let path = folder.join(&file.file);
    let bytes = fs::read(&path).map_err(|error| error.to_string())?;
    if sum(&bytes) != file.sha256 {
        return Err("checksum does not match the manifest".to_owned());
    }
    read_users(&path).map(Some)
}

/// A user's rules, without what is kept of passwords.
pub fn without_passwords(rules: &str) -> String {
    let words = rules.split_ascii_whitespace();
    let (passwords, rules): (Vec<&str>, Vec<&str>) = words.partition(|word| word.starts_with('#'));
    match passwords.len() {
        0 => rules.join(" "),
        1 => format!("{} (1 password)", rules.join(" ")),
        count => format!("{} ({count} passwords)", rules.join(" ")),
    }
}

fn ask(address: &str, words: &[&str]) -> Result<Vec<String>, String> {
    let told = |error| format!("{address}: {}", in_words(&error));
    let mut client = Client::connect(address, Patience::default()).map_err(told)?;
    let reply = client.ask(words).map_err(told)?;
    let words = match reply {
        Reply::Array(words) => words,
        Reply::Map(pairs) => pairs
            .into_iter()
            .flat_map(|(name, value)| [name, value])
            .collect(),
        Reply::Error(why) => return Err(format!("{address} replied: {why}")),
        _ => return Err(format!("unexpected reply from {address}")),
    };
    let text = |word: Reply| match word {
        Reply::Bulk(text) => String::from_utf8_lossy(&text).into_owned(),
        Reply::Simple(text) => text.to_string(),
        _ => String::new(),
    };
    Ok(words.into_iter().map(text).collect())
}

/// The users that a cluster has, by name.
pub fn users(address: &str) -> Result<SortedMap<String, String>, String> {
    let lines = ask(address, &["ACL", "LIST"])?;
    let users = lines.iter().map(|line| {
        let rest = line.strip_prefix("user ")?;
        let (name, rules) = rest.split_once(' ').unwrap_or((rest, ""));
        Some((name.to_owned(), rules.to_owned()))
    });
    let users: Option<SortedMap<String, String>> = users.collect();
    users.ok_or_else(|| format!("unexpected reply to ACL LIST from {address}"))
}

fn config(
    address: &str,
    names: impl Iterator<Item = &'static str>,
) -> Result<SortedMap<String, String>, String> {
    let words: Vec<&str> = ["CONFIG", "GET"].into_iter().chain(names).collect();
    let found = ask(address, &words)?;
    let (pairs, _) = found.as_chunks::<2>();
    let pairs = pairs.iter().cloned();
    Ok(pairs.map(|[name, value]| (name, value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        Manifest::new(1, 2, Vec::new())
    }

    #[test]
    fn users_are_in_a_file_for_its_owner_alone_and_come_back() {
        let folder = tempfile::tempdir().unwrap();
        let hash = "ab".repeat(32);
        let rules = format!("on #{hash} ~app:* resetchannels -@all +get");
        let users = SortedMap::from([("app".to_owned(), rules)]);
        let settings = Settings {
            users: Some(users.clone()),
            ..Settings::default()
        };
        let mut manifest = manifest();
        settings.write(folder.path(), &mut manifest).unwrap();
        assert!(
            !String::from_utf8(manifest.encode())
                .unwrap()
                .contains(&hash)
        );
        assert_eq!(read(folder.path(), &manifest), Ok(Some(users)));
        let path = folder.path().join(USERS);
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            let mode = fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replace("app:", "all:")).unwrap();
        assert!(read(folder.path(), &manifest).is_err());
    }

    #[test]
    fn rules_are_shown_without_passwords() {
        let hash = "ab".repeat(32);
        let shown = without_passwords(&format!("on #{hash} #{hash} ~#a +get"));
        assert_eq!(shown, "on ~#a +get (2 passwords)");
        assert_eq!(without_passwords("on nopass ~*"), "on nopass ~*");
    }
}
