//! Loading and reloading of the credential files that authenticate nodes and clients.

mod pem;
mod reload;

pub(crate) use crate::server::permissions::warn_if_open_to_others;
pub(crate) use pem::PemLoader;
pub(crate) use reload::{FileContent, Reloadable};
