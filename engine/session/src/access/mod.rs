//! Access control: users, their passwords, and the commands, keys and channels that are theirs.
//!
//! The host stores each user as the text of its rules. Here the rules are parsed, checked against requests, and edited
//! by ACL. Passwords are kept as SHA-256, as Redis keeps them, and never shown.

mod acl;
mod check;
mod commands;
mod denials;
mod edit;
mod identity;
mod password;
mod rules;
mod selector;

use trilith_store::sorted::SortedMap;

#[cfg(test)]
mod tests;
mod unimplemented;
mod user;
mod users;

pub(crate) use acl::answer;
pub use edit::{UserEdit, is_invisible};
pub use identity::{Identity, Refusal};
pub(crate) use identity::{WRONG_PASSWORD, text};
pub use password::{Digest, random as random_password};
pub use rules::Mistake;
pub use unimplemented::contains as is_unimplemented;
pub use user::User;
pub use users::{Access, InitialUsers, UsersStatus};

/// The rules of users, by user name.
pub type Users = SortedMap<String, String>;

/// The user that a connection is until it says otherwise.
pub const DEFAULT: &str = "default";

/// The rules of all users in total, at most: they travel with the map.
pub const RULES_BYTES_MAX: usize = 1 << 20;

/// The size that counts against [`RULES_BYTES_MAX`].
pub fn rules_bytes(users: &Users) -> usize {
    let sizes = users.iter().map(|(name, rules)| name.len() + rules.len());
    sizes.sum()
}

/// The rules of a user that may do everything after a password, if there is one.
pub fn rules_of_default(password: &[u8]) -> String {
    match password {
        b"" => "on nopass ~* &* +@all".to_owned(),
        password => format!("on #{} ~* &* +@all", Digest::of(password)),
    }
}
