//! Why following has stopped, and whether it is tried again.

use std::io;

use crate::operate::{Problem, in_words};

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

const SOURCE_REMEDY: &str =
    "TRILITH_SOURCE_USER and TRILITH_SOURCE_PASSWORD name its user; see what that may do";

/// See the module.
#[derive(Debug)]
pub enum Trouble {
    /// New connections may get past it. What has happened, in a sentence.
    Passing(String),
    /// It ends the program.
    Lasting(Problem),
}

impl Trouble {
    pub fn lasting(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Lasting(Problem::failed(what, remedy))
    }

    /// A connection to the source has failed.
    pub fn of_source(error: impl Into<io::Error>) -> Self {
        let error = error.into();
        match error.kind() {
            io::ErrorKind::PermissionDenied => Self::source_refuses(&error.to_string()),
            _ => Self::Passing(format!("The source cannot be read: {}.", in_words(&error))),
        }
    }

    /// The connection to the target has failed.
    pub fn of_target(error: impl Into<io::Error>) -> Self {
        Self::Passing(format!(
            "The server at --at cannot be reached: {}.",
            in_words(&error.into())
        ))
    }

    /// The source has answered with an error.
    pub fn source_refuses(why: &str) -> Self {
        Self::refusal("The source", why, SOURCE_REMEDY)
    }

    /// The target has answered with an error.
    pub fn target_refuses(why: &str) -> Self {
        Self::refusal(
            "The server at --at",
            why,
            "Mend that, and give the same command again",
        )
    }

    fn refusal(server: &str, why: &str, remedy: &str) -> Self {
        let what = format!("{server} answers: {}.", why.trim_end_matches(['.', ' ']));
        match LASTING.iter().any(|word| why.starts_with(word)) {
            true => Self::lasting(what, remedy),
            false => Self::Passing(what),
        }
    }

    /// The source has something that cannot be copied.
    pub fn unsupported(what: &str) -> Self {
        let remedy = "Remove it there, or have it passed over and counted with --skip-unsupported";
        Self::lasting(format!("This cannot be copied: {what}."), remedy)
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
            Trouble::Passing(what) => {
                Self::failed(what, "See that both servers run at these addresses")
            }
            Trouble::Lasting(problem) => problem,
        }
    }
}
