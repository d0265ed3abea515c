//! Why a command was not carried out, and with which code the program ends.

use std::fmt;

use crate::failure::Failure;

/// What went wrong and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Both sentences.
    pub failure: Failure,
    exit_code: u8,
}

impl Problem {
    /// It was tried and did not work.
    pub fn failed(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            failure: Failure::new(what, remedy),
            exit_code: 1,
        }
    }

    /// It was not tried: the command line does not say what to do.
    pub fn usage(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            failure: Failure::new(what, remedy),
            exit_code: 2,
        }
    }

    /// It ran to its end, but data was left out.
    pub fn incomplete(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            failure: Failure::new(what, remedy),
            exit_code: 3,
        }
    }

    /// A failure that is known otherwise.
    pub fn of(failure: Failure) -> Self {
        Self {
            failure,
            exit_code: 1,
        }
    }

    /// 1 for what failed, 2 for what was asked wrongly, 3 for what is incomplete.
    pub fn exit_code(&self) -> u8 {
        self.exit_code
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.failure.fmt(f)
    }
}

impl std::error::Error for Problem {}
