//! Where users come from: the cluster's map, the ACL file and the command line.
//!
//! The rules of all users are texts in the map, so they are the same on every node. [`trilith_session::access`]
//! interprets them.

pub(super) mod file;
mod follow;

mod reset;
mod startup;

pub(crate) use file::{read as read_users, write as write_users};
pub use follow::{await_users, follow};

#[cfg(feature = "operate")]
pub(crate) use reset::request_password;
pub use startup::StartupUsers;
