//! Loading and reloading of the credential files that authenticate nodes and clients.

mod pem;
mod reload;

pub(crate) use crate::server::permissions::warn_if_too_permissive;
pub(crate) use pem::PemLoader;
pub(crate) use reload::{FileContent, Reloadable};
