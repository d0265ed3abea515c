//! Access control: users, their passwords, and the commands, keys and channels that are theirs.
//!
//! The rules of all users are texts in the cluster's map, so they are the same on every node. Here they are read, held
//! against what clients ask for before anything is appended, and changed by ACL. Passwords are kept as SHA-256, as
//! Redis keeps them, and never shown.

mod acl;
mod check;
mod commands;
mod denials;
mod file;
mod follow;
mod pass;
mod password;
mod protection;
mod reset;
mod rules;
mod selector;
mod settings;
mod startup;
#[cfg(test)]
mod tests;
mod unimplemented;
mod user;
mod users;

use std::collections::BTreeMap;

pub use acl::{answer, set_password};
pub(crate) use file::{read as read_users, write as write_users};
pub use follow::{follow, refresh_users};
pub use pass::{Pass, Refusal, WRONG_PASSWORD};
pub(crate) use password::Digest as PasswordDigest;
pub use protection::{DENIED, STARTING};
#[cfg(feature = "operate")]
pub(crate) use reset::request_password;
pub(super) use settings::rules_of_default;
pub use settings::{AccessSettings, Password};
pub use startup::StartupUsers;
pub(crate) use user::User;
pub use users::{Access, Standing};

/// The user that a connection is until it says otherwise.
const DEFAULT: &str = "default";

/// The rules of all users in total, at most: they travel with the map.
const RULES_BYTES_MAX: usize = 1 << 20;

/// The size that counts against [`RULES_BYTES_MAX`].
fn rules_bytes(users: &BTreeMap<String, String>) -> usize {
    let sizes = users.iter().map(|(name, rules)| name.len() + rules.len());
    sizes.sum()
}
