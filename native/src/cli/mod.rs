//! The command line of the `trilith` program. This module depends on the server and on every tool, so none of them may
//! depend on it.

mod args;
mod manual;
mod service_links;
mod warnings;

use std::ffi::OsString;

use clap::{Command, CommandFactory, FromArgMatches};

use crate::server::Config;
use crate::server::config::file::{
    check_env_vars, check_password_is_kept, override_path, with_file_defaults,
};
use crate::server::failure::Failure;
use crate::server::process::signals::Role;
use manual::with_compact_help;

pub use args::{Action, Cli, CompletionsArgs};
pub use manual::{completions, man};
pub use service_links::ServiceLinks;
pub use warnings::print_warnings;

impl Cli {
    /// Determines the role of this process from its first argument, the only position where a subcommand can appear.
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
        let args: Vec<OsString> = std::env::args_os().collect();
        let command = case_insensitive(with_compact_help(Self::command()));
        let mut cli = parse(command.clone(), &args);
        let mut notes = Vec::from_iter(links.log_message(&command));
        if let Some(path) = cli.server_config().and_then(|config| config.config.clone()) {
            let (command, file_notes) = with_file_defaults(command, &path)?;
            notes.extend(file_notes);
            cli = parse(command.clone(), &args);
            if let Some(config) = cli.server_config() {
                check_password_is_kept(&command, config, &path)?;
            }
            let data = cli.server_config().map(|config| &config.data);
            let rewritten = data.map(|data| override_path(data));
            if let Some(path) = rewritten.filter(|path| path.exists()) {
                let (command, file_notes) = with_file_defaults(command, &path)?;
                notes.extend(file_notes);
                cli = parse(command, &args);
            }
        }
        if let Some(config) = cli.server_config() {
            check_env_vars(std::env::vars_os().map(|(name, _)| name), config)?;
            config.resolve_tls_only_port();
            notes.extend(config.check()?);
            config.warnings = notes;
        }
        Ok(cli)
    }

    /// Returns the server's configuration, or `None` if the subcommand is a tool.
    pub(crate) fn server_config(&mut self) -> Option<&mut Config> {
        match &mut self.action {
            None => Some(&mut self.serve),
            Some(Action::Serve(config)) => Some(config),
            Some(_) => None,
        }
    }
}

fn parse(command: Command, args: &[OsString]) -> Cli {
    let matches = command.get_matches_from(args);
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

/// Makes the server's option values case-insensitive, so that `YES` is accepted for `yes`.
pub(crate) fn case_insensitive(command: Command) -> Command {
    let ignore_case = |command: Command| command.mut_args(|arg| arg.ignore_case(true));
    ignore_case(command).mut_subcommand("serve", ignore_case)
}
