//! Files by which nodes and clients know each other, and how they are read while the node runs.

mod kept;
mod pem;

pub(crate) use crate::permissions::warn_if_open_to_others;
pub(crate) use kept::{Content, Kept};
pub(crate) use pem::Purpose;
