//! The libraries of functions that snapshots and logs lead to. They are no keys, so the caller of a load installs them.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::archive::rdb::read_libraries;

/// The code of each library, by its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Libraries(BTreeMap<String, Bytes>);

impl Libraries {
    /// Each name with its code, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().map(|(name, code)| (name.as_str(), &code[..]))
    }

    /// Adds a library in the place of one with its name. False if the code's first line names none.
    pub fn add(&mut self, code: &[u8]) -> bool {
        let Some(name) = name_of(code) else {
            return false;
        };
        self.0.insert(name, Bytes::copy_from_slice(code));
        true
    }

    /// Follows a FUNCTION command that has succeeded. False if it is not understood.
    pub(super) fn follow(&mut self, words: &[Bytes]) -> bool {
        let [_, subcommand, arguments @ ..] = words else {
            return false;
        };
        match (&subcommand.to_ascii_lowercase()[..], arguments) {
            (b"load", [.., code]) => return self.add(code),
            (b"delete", [name]) => drop(self.0.remove(&*String::from_utf8_lossy(name))),
            (b"flush", _) => self.0.clear(),
            (b"restore", [payload, policy @ ..]) => {
                if policy
                    .iter()
                    .any(|word| word.eq_ignore_ascii_case(b"flush"))
                {
                    self.0.clear();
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
