//! Access control: users, their passwords, and their command, key and channel permissions.
//!
//! The host stores each user as rule text. This module parses the rules, checks requests against them, and edits them for
//! the ACL command. As in Redis, passwords are stored as SHA-256 digests and never displayed.

mod acl;
mod check;
mod commands;
mod denials;
mod edit;
mod identity;
mod password;
mod rules;
mod selector;
#[cfg(test)]
mod tests;
mod unimplemented;
mod user;
mod users;

use trilith_store::sorted::SortedMap;

pub(crate) use acl::handle;
pub use edit::{UserEdit, is_invisible};
pub use identity::{Identity, Rejection};
pub(crate) use identity::{WRONG_PASSWORD, truncated_text};
pub use password::{Digest, random as random_password};
pub use rules::RuleError;
pub use unimplemented::contains as is_unimplemented;
pub use user::User;
pub use users::{AccessControl, InitialUsers, UsersStatus};

/// The rules of users, by user name.
pub type Users = SortedMap<String, String>;

/// The user of a connection that has not authenticated.
pub const DEFAULT_USER: &str = "default";

/// The limit on the total size of all users' rules, which are replicated with the cluster map.
pub const MAX_RULES_BYTES: usize = 1 << 20;

/// The size that counts against [`MAX_RULES_BYTES`].
pub fn rules_bytes(users: &Users) -> usize {
    let sizes = users.iter().map(|(name, rules)| name.len() + rules.len());
    sizes.sum()
}

/// Returns rules that grant all permissions, and require `password` unless it is empty.
pub fn default_user_rules(password: &[u8]) -> String {
    match password {
        b"" => "on nopass ~* &* +@all".to_owned(),
        password => format!("on #{} ~* &* +@all", Digest::of(password)),
    }
}
