//! Errors of `trilith follow`, classified as transient or fatal.

use std::io;

use crate::tools::client::{advice, describe_io_error, tls_error};
use crate::tools::error::CliError;

pub type FollowResult<T> = Result<T, FollowError>;

/// The codes of the error replies that are not retried.
const FATAL_CODES: [&str; 6] = [
    "ERR",
    "EXECABORT",
    "NOAUTH",
    "NOPERM",
    "WRONGPASS",
    "WRONGTYPE",
];

const SOURCE_REMEDY: &str = "check TRILITH_SOURCE_USER and TRILITH_SOURCE_PASSWORD, and that user's ACL \
    permissions on the source";

const CERTIFICATE_REMEDY: &str = "set TRILITH_SOURCE_TLS_PIN to a copy of the source's tls-cert-file, or set only \
    TRILITH_SOURCE_TLS_CA if the certificate names this host";

const TLS_REMEDY: &str = "check that this is the source's TLS port and, if it requires a client certificate, set \
    TRILITH_SOURCE_TLS_CERT and TRILITH_SOURCE_TLS_KEY";

/// An error that ends a session with the source and the target.
#[derive(Debug)]
pub enum FollowError {
    /// A failure that reconnecting may resolve, with its message.
    Transient(String),
    /// A transient failure, with a remedy to print if it is not retried.
    TransientWithRemedy(String, &'static str),
    /// A failure that ends the program.
    Fatal(CliError),
}

impl FollowError {
    pub fn fatal(message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Fatal(CliError::failed(message, remedy))
    }

    /// Classifies an I/O error on an established connection to the source.
    pub fn source_io(error: impl Into<io::Error>) -> Self {
        Self::source_failed("cannot read from the source", &error.into())
    }

    /// Classifies a failure to connect to the source.
    pub fn source_unreachable(address: &str, error: &io::Error) -> Self {
        Self::source_failed(&format!("cannot connect to the source at {address}"), error)
    }

    fn source_failed(context: &str, error: &io::Error) -> Self {
        let message = format!("{context}: {}", describe_io_error(error));
        match (tls_error(error), error.kind()) {
            (Some(rustls::Error::InvalidCertificate(_)), _) => {
                Self::TransientWithRemedy(message, CERTIFICATE_REMEDY)
            }
            (Some(_), _) => Self::TransientWithRemedy(message, TLS_REMEDY),
            (None, io::ErrorKind::PermissionDenied) => Self::source_rejected(&error.to_string()),
            (None, _) => Self::Transient(message),
        }
    }

    /// Classifies an I/O error on the connection to the target.
    pub fn target_io(error: impl Into<io::Error>) -> Self {
        let error = error.into();
        let reason = describe_io_error(&error);
        Self::TransientWithRemedy(
            format!("cannot reach the target (--at): {reason}"),
            advice(&error).unwrap_or("check that the target is running at that address"),
        )
    }

    /// Classifies an error reply from the source.
    pub fn source_rejected(reply: &str) -> Self {
        Self::rejection("the source", reply, SOURCE_REMEDY)
    }

    /// Classifies an error reply from the target.
    pub fn target_rejected(reply: &str) -> Self {
        if reply.starts_with("OOM") {
            return Self::fatal(
                format!("the target (--at) is full: {reply}"),
                "raise its max-data and run the same command again",
            );
        }
        let remedy = "fix the cause and run the same command again";
        Self::rejection("the target (--at)", reply, remedy)
    }

    fn rejection(server: &str, reply: &str, remedy: &str) -> Self {
        let message = format!("{server} replied: {}", reply.trim_end_matches(['.', ' ']));
        match FATAL_CODES.iter().any(|code| reply.starts_with(code)) {
            true => Self::fatal(message, remedy),
            false => Self::Transient(message),
        }
    }

    /// Returns the error for source data that cannot be copied.
    pub fn unsupported(description: &str) -> Self {
        let remedy = "remove it from the source, or use --skip-unsupported to skip it and list it in the report";
        let message = format!("cannot copy unsupported data: {description}");
        Self::fatal(message, remedy)
    }
}

impl From<CliError> for FollowError {
    fn from(error: CliError) -> Self {
        Self::Fatal(error)
    }
}

impl From<FollowError> for CliError {
    fn from(error: FollowError) -> Self {
        match error {
            FollowError::Transient(message) => Self::failed(
                message,
                "check that the source and the target are running at these addresses",
            ),
            FollowError::TransientWithRemedy(message, remedy) => Self::failed(message, remedy),
            FollowError::Fatal(fatal) => fatal,
        }
    }
}
