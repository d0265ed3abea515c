//! The error type. Callers match on the kind; the rest of an error is for display.

use std::fmt;
use std::sync::Arc;

use crate::storage::Object;

/// A [`Result`](std::result::Result) whose error type defaults to [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The category of an [`Error`].
///
/// A write that fails with [`Unknown`](Self::Unknown) may have been applied. One that fails with
/// [`Invalid`](Self::Invalid), [`Full`](Self::Full), [`ReadOnly`](Self::ReadOnly) or [`Closed`](Self::Closed) was not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The storage is out of space, or open scans are pinning the memory that writes need. Nothing was written. Free
    /// space or drop the scans, then retry.
    Full,
    /// A storage operation failed, for example with an I/O error or a permission error.
    Failed,
    /// Stored data failed a checksum or a consistency check.
    Corrupt,
    /// A file that the store needs does not exist.
    Missing,
    /// The store is already open, in this or another process or browser tab.
    Locked,
    /// The connection to the storage was lost, or its data was removed or moved. Reopen the store.
    Lost,
    /// An argument is invalid or exceeds a limit. Nothing was changed.
    Invalid,
    /// The store uses a format that this version does not support. It was not modified.
    Newer,
    /// The store is rejecting writes because of an earlier error. Nothing was written.
    ReadOnly,
    /// The outcome of the write is unknown: it may or may not have been applied. Read the key before retrying.
    Unknown,
    /// The store is closed.
    Closed,
    /// The process or the system has run out of file descriptors. Nothing was written. Close files or raise the limit,
    /// then retry.
    OutOfDescriptors,
}

impl ErrorKind {
    /// Returns the stable name of this kind, as used in messages and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Failed => "failed",
            Self::Corrupt => "corrupt",
            Self::Missing => "missing",
            Self::Locked => "locked",
            Self::Lost => "lost",
            Self::Invalid => "invalid",
            Self::Newer => "newer format",
            Self::ReadOnly => "read-only",
            Self::Unknown => "outcome unknown",
            Self::Closed => "closed",
            Self::OutOfDescriptors => "out of descriptors",
        }
    }
}

/// An error from the store or its [`Storage`](crate::Storage).
///
/// Match on [`kind`](Self::kind) to handle an error. The message gives the operation, the object and offset if known,
/// the kind and the cause; its wording may change between releases. Cloning an error is cheap.
///
/// # Examples
///
/// ```
/// # use trilith_store as trilith;
/// use trilith::{Error, ErrorKind, Object};
/// let error = Error::new(ErrorKind::Corrupt, "reading a block", "checksum mismatch")
///     .on(Object::Table(7))
///     .at(4096);
/// assert_eq!(error.to_string(), "reading a block: table 7 at offset 4096: corrupt: checksum mismatch");
/// ```
#[derive(Clone)]
pub struct Error(Arc<Inner>);

#[derive(Clone, Debug)]
struct Inner {
    kind: ErrorKind,
    operation: &'static str,
    object: Option<Object>,
    offset: Option<u64>,
    detail: String,
}

impl Error {
    /// Creates an error. `operation` names what failed, such as "reading a block", and `detail` gives the cause.
    pub fn new(kind: ErrorKind, operation: &'static str, detail: impl Into<String>) -> Self {
        Self(Arc::new(Inner {
            kind,
            operation,
            object: None,
            offset: None,
            detail: detail.into(),
        }))
    }

    /// Creates an error of kind [`ErrorKind::Corrupt`].
    pub fn corrupt(operation: &'static str, detail: impl Into<String>) -> Self {
        Self::new(ErrorKind::Corrupt, operation, detail)
    }

    /// Sets the affected object, unless one is already set.
    #[must_use]
    pub fn on(mut self, object: Object) -> Self {
        let inner = Arc::make_mut(&mut self.0);
        inner.object.get_or_insert(object);
        self
    }

    /// Sets the byte offset within the object, unless one is already set.
    #[must_use]
    pub fn at(mut self, offset: u64) -> Self {
        let inner = Arc::make_mut(&mut self.0);
        inner.offset.get_or_insert(offset);
        self
    }

    /// Changes the kind, keeping everything else.
    #[must_use]
    pub fn into_kind(mut self, kind: ErrorKind) -> Self {
        Arc::make_mut(&mut self.0).kind = kind;
        self
    }

    /// Returns the category of this error.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the operation that failed, such as "reading a block".
    pub fn operation(&self) -> &'static str {
        self.0.operation
    }

    /// Returns the cause, without the operation, object or kind.
    pub fn detail(&self) -> &str {
        &self.0.detail
    }

    /// Returns the affected object, if any.
    pub fn object(&self) -> Option<&Object> {
        self.0.object.as_ref()
    }

    /// Returns the byte offset within the object, if known.
    pub fn offset(&self) -> Option<u64> {
        self.0.offset
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = &*self.0;
        f.write_str(inner.operation)?;
        if let Some(object) = &inner.object {
            write!(f, ": {object}")?;
        }
        if let Some(offset) = inner.offset {
            write!(f, " at offset {offset}")?;
        }
        write!(f, ": {}: {}", inner.kind.name(), inner.detail)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Error({self})")
    }
}

impl std::error::Error for Error {}
