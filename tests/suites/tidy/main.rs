//! Lints for the repository's conventions.
//!
//! Each rule is a function from the repository's files to a list of violations, so that it can also be tested on synthetic
//! files that must violate it.

mod code;
mod cycles;
mod layering;
mod links;
mod paths;
mod text;
mod tokens;
mod types;

use trilith_tests::source::{self, SourceFile};

/// The driver's directory, which has stricter rules than the rest.
const DRIVER_DIR: &str = "engine/cluster/src/ring/driver";

/// A violation of a rule, with its path, line (from 1) and message.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Violation {
    path: String,
    line: usize,
    message: String,
}

impl Violation {
    fn new(file: &SourceFile, line: usize, message: impl Into<String>) -> Self {
        Self {
            path: file.path.clone(),
            line,
            message: message.into(),
        }
    }
}

/// Asserts that the repository satisfies `rule`, and reports all violations.
#[track_caller]
fn enforce(rule: impl Fn(&[SourceFile]) -> Vec<Violation>) {
    let files = source::files();
    assert!(
        files.iter().any(|file| file.path == "engine/src/lib.rs"),
        "the sources were not found"
    );
    let violations = rule(&files);
    let lines: Vec<String> = violations
        .iter()
        .map(|violation| {
            format!(
                "{}:{}: {}",
                violation.path, violation.line, violation.message
            )
        })
        .collect();
    assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
}

/// Creates a synthetic file for testing a rule.
fn fake_file(path: &str, text: &str) -> SourceFile {
    SourceFile {
        path: path.into(),
        text: text.into(),
    }
}
