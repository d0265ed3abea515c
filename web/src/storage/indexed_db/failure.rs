//! Turns the browser's errors into the engine's, each with what can be done about it.

use trilith::{Error, ErrorKind};
use wasm_bindgen::prelude::*;
use web_sys::DomException;

/// What errors give as the failed activity, if the reason has a name of its own: see
/// [`reason_of`](crate::store).
pub(crate) mod doing {
    /// Another tab keeps the database from being opened.
    pub(crate) const BLOCKED: &str = "waiting for another tab to release the database";
    /// The browser refuses to open it.
    pub(crate) const REFUSED: &str = "opening the database";
    /// It has been deleted while it was open.
    pub(crate) const DELETED: &str = "reconnecting to the database";
    /// Another tab wants to delete it or to change its version.
    pub(crate) const VERSION_CHANGE: &str = "accessing the database";
    /// Another store has opened it.
    pub(crate) const TAKEOVER: &str = "checking the owner of the database";
    /// There is no room.
    pub(crate) const QUOTA: &str = "committing a transaction";
}

/// Why a transaction or a request failed.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// No room is left.
    Quota,
    /// The connection is closed, or may be: worth another attempt with a new one.
    Broken(String),
    /// The connection has been given up for good.
    Gone(Error),
}

impl Failure {
    pub(super) fn of(error: &JsValue) -> Self {
        let Some(exception) = error.dyn_ref::<DomException>() else {
            return Self::Broken(format!("{error:?}"));
        };
        match exception.name().as_str() {
            "QuotaExceededError" => Self::Quota,
            name => Self::Broken(format!("{name}: {}", exception.message())),
        }
    }

    pub(super) fn into_error(self, doing: &'static str) -> Error {
        match self {
            Self::Quota => Error::new(
                ErrorKind::Full,
                self::doing::QUOTA,
                "the browser's storage quota for this site is exhausted",
            ),
            Self::Broken(detail) => Error::new(
                ErrorKind::Failed,
                doing,
                format!("{detail} (the store may have to be reopened)"),
            ),
            Self::Gone(error) => error,
        }
    }
}
