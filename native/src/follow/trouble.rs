//! Why following has stopped, and whether it is tried again.

use std::io;

use crate::operate::{Problem, advice, in_words, tls_error};

pub type Outcome<T> = Result<T, Trouble>;

/// The first words of errors that waiting does not cure.
const LASTING: [&str; 6] = [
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

/// See the module.
#[derive(Debug)]
pub enum Trouble {
    /// New connections may get past it. What has happened, in a sentence.
    Passing(String),
    /// The same, with advice for when it is not tried again.
    Advised(String, &'static str),
    /// It ends the program.
    Lasting(Problem),
}

impl Trouble {
    pub fn lasting(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Lasting(Problem::failed(what, remedy))
    }

    /// A connection to the source has failed.
    pub fn of_source(error: impl Into<io::Error>) -> Self {
        Self::source_failed("cannot read from the source", &error.into())
    }

    /// No connection to the source could be made.
    pub fn source_unreached(address: &str, error: &io::Error) -> Self {
        Self::source_failed(&format!("cannot connect to the source at {address}"), error)
    }

    fn source_failed(what: &str, error: &io::Error) -> Self {
        let what = format!("{what}: {}", in_words(error));
        match (tls_error(error), error.kind()) {
            (Some(rustls::Error::InvalidCertificate(_)), _) => {
                Self::Advised(what, CERTIFICATE_REMEDY)
            }
            (Some(_), _) => Self::Advised(what, TLS_REMEDY),
            (None, io::ErrorKind::PermissionDenied) => Self::source_refuses(&error.to_string()),
            (None, _) => Self::Passing(what),
        }
    }

    /// The connection to the target has failed.
    pub fn of_target(error: impl Into<io::Error>) -> Self {
        let error = error.into();
        let what = format!("cannot reach the target (--at): {}", in_words(&error));
        Self::Advised(
            what,
            advice(&error).unwrap_or("check that the target is running at that address"),
        )
    }

    /// The source has answered with an error.
    pub fn source_refuses(why: &str) -> Self {
        Self::refusal("the source", why, SOURCE_REMEDY)
    }

    /// The target has answered with an error.
    pub fn target_refuses(why: &str) -> Self {
        if why.starts_with("OOM") {
            return Self::lasting(
                format!("the target (--at) is full: {why}"),
                "raise its max-data and run the same command again",
            );
        }
        Self::refusal(
            "the target (--at)",
            why,
            "fix the cause and run the same command again",
        )
    }

    fn refusal(server: &str, why: &str, remedy: &str) -> Self {
        let what = format!("{server} replied: {}", why.trim_end_matches(['.', ' ']));
        match LASTING.iter().any(|word| why.starts_with(word)) {
            true => Self::lasting(what, remedy),
            false => Self::Passing(what),
        }
    }

    /// The source has something that cannot be copied.
    pub fn unsupported(what: &str) -> Self {
        let remedy = "remove it from the source, or use --skip-unsupported to skip it and list it in the report";
        Self::lasting(format!("cannot copy unsupported data: {what}"), remedy)
    }
}

impl From<Problem> for Trouble {
    fn from(problem: Problem) -> Self {
        Self::Lasting(problem)
    }
}

impl From<Trouble> for Problem {
    fn from(trouble: Trouble) -> Self {
        match trouble {
            Trouble::Passing(what) => Self::failed(
                what,
                "check that the source and the target are running at these addresses",
            ),
            Trouble::Advised(what, remedy) => Self::failed(what, remedy),
            Trouble::Lasting(problem) => problem,
        }
    }
}
