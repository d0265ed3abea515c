//! Builds and runs commands of the `trilith` program.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use trilith_tests::server::binary;

use super::{TextExt, to_str};

/// Builds the command `trilith ARGS`.
pub fn tool(args: &[&str]) -> Command {
    let mut command = Command::new(binary().expect("the binary is built"));
    command.args(args).stdin(Stdio::null());
    command
}

pub fn backup(at: SocketAddr, to: &Path) -> Command {
    tool(&["backup", "--at", &at.to_string(), "--to", to_str(to)])
}

pub fn restore(from: &Path, into: &Path) -> Command {
    tool(&["restore", "--from", to_str(from), "--into", to_str(into)])
}

pub fn export(from: &Path, to: &Path) -> Command {
    tool(&["export", "--from", to_str(from), "--to", to_str(to)])
}

/// Builds an import into a new data directory.
pub fn import(from: &Path, into: &Path) -> Command {
    tool(&["import", to_str(from), "--into", to_str(into)])
}

/// Builds an import into a running server.
pub fn import_at(from: &Path, at: SocketAddr) -> Command {
    tool(&["import", to_str(from), "--at", &at.to_string()])
}

/// Runs a command to its end, and checks its exit code.
pub trait CommandExt {
    fn run(&mut self) -> Output;

    /// Asserts that the command succeeds, and returns its stdout.
    #[track_caller]
    fn succeeds(&mut self) -> String {
        let output = self.run();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("the output is UTF-8")
    }

    /// Asserts that the command succeeds, and parses its stdout.
    #[track_caller]
    fn json(&mut self) -> Value {
        serde_json::from_str(&self.succeeds()).expect("the output is JSON")
    }

    /// Asserts that the command exits with code 1 and that its stderr contains all of `parts`. Returns the stderr.
    #[track_caller]
    fn fails_with(&mut self, parts: &[&str]) -> String {
        let output = self.run();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let error = String::from_utf8(output.stderr).expect("the output is UTF-8");
        error.assert_contains(parts);
        error
    }
}

impl CommandExt for Command {
    fn run(&mut self) -> Output {
        println!("running {self:?}");
        self.output().expect("the program starts")
    }
}

/// Returns a command's stdout, followed by its stderr.
pub fn output_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}
