//! Where users come from: the cluster's map, the ACL file and the command line.
//!
//! The rules of all users are texts in the map, so they are the same on every node. [`trilith_session::access`]
//! interprets them.

mod acl;
mod file;
mod follow;
mod protection;
mod reset;
mod settings;
mod startup;
mod upgrade;

pub use acl::{change, load, save};
pub(crate) use file::{read as read_users, write as write_users};
pub use follow::{await_users, follow, refresh_users};
pub use protection::{DENIED, STARTING};
#[cfg(feature = "operate")]
pub(crate) use reset::request_password;
pub use settings::{AccessSettings, Password};
pub use startup::StartupUsers;
