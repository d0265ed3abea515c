//! The command line of the program `trilith`. It names the server and every tool, so none of them may use it.

mod args;
mod manual;
mod service_links;
mod warnings;

use std::ffi::OsString;

use clap::{Command, CommandFactory, FromArgMatches};

use crate::failure::Failure;
use crate::server::Config;
use crate::server::config_file::{
    check_password_is_kept, check_variables, rewritten_in, with_file,
};
use crate::signals::Role;
use manual::with_compact_help;

pub use args::{Action, Cli, CompletionsArgs};
pub use manual::{completions, man};
pub use service_links::ServiceLinks;
pub use warnings::print_warnings;

impl Cli {
    /// The role of this process, by its first argument: a subcommand can only come first.
    pub fn role() -> Role {
        match std::env::args_os().nth(1) {
            Some(first) if first != "serve" && !first.as_encoded_bytes().starts_with(b"-") => {
                Role::Tool
            }
            _ => Role::Server,
        }
    }

    /// Parses the command line, the environment and the configuration file. Exits the process on a usage error, and
    /// after printing help or the version.
    ///
    /// # Errors
    /// The configuration file is unreadable or invalid, or settings conflict.
    pub fn read(links: &ServiceLinks) -> Result<Self, Failure> {
        let words: Vec<OsString> = std::env::args_os().collect();
        let command = in_any_case(with_compact_help(Self::command()));
        let mut cli = parse(command.clone(), &words);
        let mut notes = Vec::from_iter(links.note(&command));
        if let Some(path) = cli.served().and_then(|config| config.config.clone()) {
            let (command, left_out) = with_file(command, &path)?;
            notes.extend(left_out);
            cli = parse(command.clone(), &words);
            if let Some(config) = cli.served() {
                check_password_is_kept(&command, config, &path)?;
            }
            let rewritten = cli.served().map(|config| rewritten_in(&config.data));
            if let Some(path) = rewritten.filter(|path| path.exists()) {
                let (command, left_out) = with_file(command, &path)?;
                notes.extend(left_out);
                cli = parse(command, &words);
            }
        }
        if let Some(config) = cli.served() {
            check_variables(std::env::vars_os().map(|(name, _)| name), config)?;
            config.close_plain_port();
            notes.extend(config.check()?);
            config.notes = notes;
        }
        Ok(cli)
    }

    /// How the node runs that is to be started.
    pub(crate) fn served(&mut self) -> Option<&mut Config> {
        match &mut self.action {
            None => Some(&mut self.serve),
            Some(Action::Serve(config)) => Some(config),
            Some(_) => None,
        }
    }
}

fn parse(command: Command, words: &[OsString]) -> Cli {
    let matches = command.get_matches_from(words);
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

/// The command with words such as `YES` taken for `yes`.
pub(crate) fn in_any_case(command: Command) -> Command {
    let relaxed = |command: Command| command.mut_args(|arg| arg.ignore_case(true));
    relaxed(command).mut_subcommand("serve", relaxed)
}
