//! Collects the function libraries in RDB and AOF files. Libraries are not keys, so the caller of the load installs them.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ring::meta::{ClusterMap, LibraryChange, Proposal};
use trilith_redis::archive::LIBRARIES_FIELD;
use trilith_redis::archive::rdb::{Item, read_libraries};

/// The source code of each function library, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Libraries {
    codes: BTreeMap<String, Bytes>,
    is_recorded: bool,
}

impl Libraries {
    /// Copies the libraries from a cluster map.
    pub fn from_map(map: &ClusterMap) -> Self {
        Self {
            codes: map.libraries.clone().into_iter().collect(),
            is_recorded: true,
        }
    }

    /// Whether the files record the set of libraries. Archives from older Trilith versions do not.
    pub fn is_recorded(&self) -> bool {
        self.is_recorded || !self.codes.is_empty()
    }

    /// Builds the proposal that adds these libraries to a cluster map that has none.
    pub fn proposal(&self) -> Proposal {
        let changes = self.codes.iter().map(|(name, code)| LibraryChange {
            name: name.clone(),
            before: None,
            after: Some(code.clone()),
        });
        Proposal::Libraries(changes.collect())
    }

    /// Iterates over names and source code, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.codes
            .iter()
            .map(|(name, code)| (name.as_str(), &code[..]))
    }

    /// Adds or replaces a library. Returns false if the first line of `code` has no library name.
    pub fn add(&mut self, code: &[u8]) -> bool {
        let Some(name) = parse_name(code) else {
            return false;
        };
        self.codes.insert(name, Bytes::copy_from_slice(code));
        true
    }

    /// Applies an RDB item. Returns false if the item is invalid or unrelated to libraries.
    pub(super) fn apply_item(&mut self, item: &Item<'_>) -> bool {
        match *item {
            Item::Library { code } => self.add(code),
            Item::Aux { name, .. } if name == LIBRARIES_FIELD.as_bytes() => {
                self.is_recorded = true;
                true
            }
            _ => false,
        }
    }

    /// Applies a logged FUNCTION command. Returns false if it is invalid or unsupported.
    pub(super) fn apply(&mut self, args: &[Bytes]) -> bool {
        let [_, subcommand, arguments @ ..] = args else {
            return false;
        };
        self.is_recorded = true;
        match (&subcommand.to_ascii_lowercase()[..], arguments) {
            (b"load", [.., code]) => return self.add(code),
            (b"delete", [name]) => drop(self.codes.remove(&*String::from_utf8_lossy(name))),
            (b"flush", _) => self.codes.clear(),
            (b"restore", [payload, policy @ ..]) => {
                if policy.iter().any(|arg| arg.eq_ignore_ascii_case(b"flush")) {
                    self.codes.clear();
                }
                return read_libraries(payload)
                    .is_ok_and(|codes| codes.iter().all(|code| self.add(code)));
            }
            _ => return false,
        }
        true
    }
}

/// Parses the library name from a first line such as `#!lua name=locks`.
fn parse_name(code: &[u8]) -> Option<String> {
    let mut lines = code.strip_prefix(b"#!")?.split(|&byte| byte == b'\n');
    let line = lines.next()?;
    let line = std::str::from_utf8(line).ok()?.replace(['"', '\''], "");
    let mut fields = line
        .split_whitespace()
        .filter_map(|token| token.split_once('='));
    let (_, name) = fields.find(|(field, _)| field.eq_ignore_ascii_case("name"))?;
    Some(name.to_owned())
}
