//! The libraries of functions that snapshots and logs lead to. They are no keys, so the caller of a load installs them.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ring::meta::{LibraryChange, Map, Proposal};
use trilith_redis::archive::LIBRARIES_FIELD;
use trilith_redis::archive::rdb::{Item, read_libraries};

/// The code of each library, by its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Libraries {
    codes: BTreeMap<String, Bytes>,
    is_recorded: bool,
}

impl Libraries {
    /// The libraries of a cluster's map.
    pub fn of_map(map: &Map) -> Self {
        let codes = map.libraries.iter();
        Self {
            codes: codes
                .map(|(name, code)| (name.clone(), code.clone()))
                .collect(),
            is_recorded: true,
        }
    }

    /// Whether the files say which libraries there were. Archives of older versions of Trilith do not.
    pub fn is_recorded(&self) -> bool {
        self.is_recorded || !self.codes.is_empty()
    }

    /// The proposal that adds them to a map without libraries.
    pub fn proposal(&self) -> Proposal {
        let changes = self.codes.iter().map(|(name, code)| LibraryChange {
            name: name.clone(),
            before: None,
            after: Some(code.clone()),
        });
        Proposal::Libraries(changes.collect())
    }

    /// Each name with its code, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.codes
            .iter()
            .map(|(name, code)| (name.as_str(), &code[..]))
    }

    /// Adds a library in the place of one with its name. False if the code's first line names none.
    pub fn add(&mut self, code: &[u8]) -> bool {
        let Some(name) = name_of(code) else {
            return false;
        };
        self.codes.insert(name, Bytes::copy_from_slice(code));
        true
    }

    /// Follows an item of a snapshot. False if it is not about libraries, or is not understood.
    pub(super) fn follow_item(&mut self, item: &Item<'_>) -> bool {
        match *item {
            Item::Library { code } => self.add(code),
            Item::Aux { name, .. } if name == LIBRARIES_FIELD.as_bytes() => {
                self.is_recorded = true;
                true
            }
            _ => false,
        }
    }

    /// Follows a FUNCTION command that has succeeded. False if it is not understood.
    pub(super) fn follow(&mut self, words: &[Bytes]) -> bool {
        let [_, subcommand, arguments @ ..] = words else {
            return false;
        };
        self.is_recorded = true;
        match (&subcommand.to_ascii_lowercase()[..], arguments) {
            (b"load", [.., code]) => return self.add(code),
            (b"delete", [name]) => drop(self.codes.remove(&*String::from_utf8_lossy(name))),
            (b"flush", _) => self.codes.clear(),
            (b"restore", [payload, policy @ ..]) => {
                if policy
                    .iter()
                    .any(|word| word.eq_ignore_ascii_case(b"flush"))
                {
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

/// The name in a first line such as `#!lua name=locks`.
fn name_of(code: &[u8]) -> Option<String> {
    let line = code
        .strip_prefix(b"#!")?
        .split(|&byte| byte == b'\n')
        .next()?;
    let line = std::str::from_utf8(line).ok()?.replace(['"', '\''], "");
    let mut fields = line
        .split_whitespace()
        .filter_map(|word| word.split_once('='));
    let (_, name) = fields.find(|(field, _)| field.eq_ignore_ascii_case("name"))?;
    Some(name.to_owned())
}
