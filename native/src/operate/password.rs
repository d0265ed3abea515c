//! `trilith cluster password`: the way back in for an operator who has lost the cluster's password.
//!
//! The only command that speaks to no node: it writes into a node's directory, which only users of its machine can.

use std::io;

use super::args::PasswordArgs;
use super::{Problem, put_out};
use crate::server::request_password;

/// Asks a node to replace the password of the user `default`, on all nodes.
pub fn replace(args: &PasswordArgs) -> Result<(), Problem> {
    let given = args.stdin.then(read_password).transpose()?;
    let is_made = given.is_none();
    let data = args.data.display();
    let request = request_password(&args.data, given).map_err(|error| {
        Problem::failed(
            format!("cannot write the password reset file in {data}: {error}"),
            "pass a node's data directory with --data, and run as a user who can write to it",
        )
    })?;
    let mut text = String::new();
    if is_made {
        text = format!("New password for user default: {}\n", request.password);
    }
    text += &format!(
        "The node applies the password within a second, or at its next start, and propagates it to the other \
         nodes. It then deletes {}.",
        request.path.display()
    );
    put_out(text)
}

fn read_password() -> Result<String, Problem> {
    let mut line = String::new();
    let read = io::stdin().read_line(&mut line);
    read.map_err(|error| {
        Problem::failed(
            format!("cannot read the new password from standard input: {error}"),
            "provide the password as one line of UTF-8 text",
        )
    })?;
    let password = line.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(Problem::usage(
            "the password on standard input is empty",
            "provide it as one line, or omit --stdin to generate one",
        ));
    }
    Ok(password.to_owned())
}
