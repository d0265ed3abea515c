//! Converts browser errors to engine errors that suggest a remedy.

use trilith_store::{Error, ErrorKind};
use wasm_bindgen::prelude::*;
use web_sys::DomException;

/// Error contexts that also identify a cause. `error::reason_of` maps each to the `reason` that JavaScript sees.
pub(crate) mod operation {
    /// Another tab blocks the database from being opened.
    pub(crate) const BLOCKED: &str = "waiting for another tab to release the database";
    /// The browser rejected the open request.
    pub(crate) const REJECTED: &str = "opening the database";
    /// The database was deleted while it was open.
    pub(crate) const DELETED: &str = "reconnecting to the database";
    /// Another tab is deleting or upgrading the database.
    pub(crate) const VERSION_CHANGE: &str = "accessing the database";
    /// Another store has taken over the database.
    pub(crate) const TAKEOVER: &str = "checking the owner of the database";
    /// The storage quota is exhausted.
    pub(crate) const QUOTA: &str = "committing a transaction";
}

/// The cause of a failed transaction or request.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// The storage quota is exhausted.
    Quota,
    /// The connection is, or may be, closed. Retry on a new one.
    Broken(String),
    /// The connection has failed permanently.
    Fatal(Error),
}

impl From<JsValue> for Failure {
    fn from(error: JsValue) -> Self {
        Self::from_js(&error)
    }
}

impl Failure {
    pub(super) fn from_js(error: &JsValue) -> Self {
        let Some(exception) = error.dyn_ref::<DomException>() else {
            return Self::Broken(format!("{error:?}"));
        };
        match exception.name().as_str() {
            "QuotaExceededError" => Self::Quota,
            name => Self::Broken(format!("{name}: {}", exception.message())),
        }
    }

    pub(super) fn into_error(self, operation: &'static str) -> Error {
        match self {
            Self::Quota => Error::new(
                ErrorKind::Full,
                self::operation::QUOTA,
                "the browser's storage quota for this site is exhausted",
            ),
            Self::Broken(detail) => Error::new(
                ErrorKind::Failed,
                operation,
                format!("{detail} (the store may have to be reopened)"),
            ),
            Self::Fatal(error) => error,
        }
    }
}
