//! `trilith cluster password`: resets a lost cluster password.
//!
//! This is the only subcommand that does not connect to a node. It writes to a node's data directory, which requires local
//! access.

use std::io;
use std::path::PathBuf;

use crate::server::request_password_reset;
use crate::tools::error::CliError;
use crate::tools::output::print_line;

/// The arguments of `trilith cluster password`, which needs write access to a node's data directory.
#[derive(Clone, Debug, clap::Args)]
pub struct PasswordArgs {
    /// Data directory of any node in the cluster, running or stopped.
    #[arg(
        long,
        value_name = "DIR",
        default_value = "trilith-data",
        env = "TRILITH_DATA"
    )]
    pub data: PathBuf,

    /// Read the new password from standard input instead of generating one.
    #[arg(long)]
    pub stdin: bool,
}

/// Writes a reset file, which makes the node replace the password of the user `default` on all nodes.
pub fn reset(args: &PasswordArgs) -> Result<(), CliError> {
    let supplied = args.stdin.then(read_password).transpose()?;
    let is_generated = supplied.is_none();
    let data = args.data.display();
    let request = request_password_reset(&args.data, supplied).map_err(|error| {
        CliError::failed(
            format!("cannot write the password reset file in {data}: {error}"),
            "pass a node's data directory with --data, and run as a user who can write to it",
        )
    })?;
    let mut text = String::new();
    if is_generated {
        text = format!("New password for user default: {}\n", request.password);
    }
    text += &format!(
        "The node applies the password within a second, or at its next start, and propagates it to the other \
         nodes. It then deletes {}.",
        request.path.display()
    );
    print_line(text)
}

fn read_password() -> Result<String, CliError> {
    let mut line = String::new();
    let read = io::stdin().read_line(&mut line);
    read.map_err(|error| {
        CliError::failed(
            format!("cannot read the new password from standard input: {error}"),
            "provide the password as one line of UTF-8 text",
        )
    })?;
    let password = line.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(CliError::usage(
            "the password on standard input is empty",
            "provide it as one line, or omit --stdin to generate one",
        ));
    }
    Ok(password.to_owned())
}
