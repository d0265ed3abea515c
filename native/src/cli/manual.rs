//! Documentation generated from the command line definition: `--help`, shell completions and the man page.

use std::io::{self, Write};

use clap::{Arg, Command, CommandFactory};
use trilith_frontend::live_settings::{IGNORED, IgnoredSetting};

use super::args::{Cli, CompletionsArgs};
use crate::server::describe::{default_of, description, value_lines, value_list, wrap};

/// Width of an option's description in `--help`. clap indents it by 10, which makes 80 columns.
const HELP_WIDTH: usize = 70;

const USAGE: &str = "trilith <COMMAND> [OPTIONS]
       trilith [OPTIONS]    (same as `trilith serve [OPTIONS]`)";

const AFTER_HELP: &str = "\
Run `trilith serve --help` for the options of a node, and
`trilith <COMMAND> --help` for those of any other command.";

const AFTER_SERVE_HELP: &str = "\
Options can also be set in environment variables (--http-port is
TRILITH_HTTP_PORT) or in the configuration file (http-port = 6380). Flags
override environment variables, which override the file.

Sizes accept a unit (64mb, 1.5gb), and so do durations (500ms, 30s, 5m, 24h).";

/// Generates the completion script for a shell.
pub fn completions(args: &CompletionsArgs) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "trilith", &mut script);
    script
}

/// Generates the man page, with a section for each subcommand.
///
/// # Errors
/// None in practice: the page is written to memory.
pub fn man() -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    let command = without_serve_options(Cli::command());
    clap_mangen::Man::new(command.clone()).render(&mut page)?;
    for subcommand in command.get_subcommands() {
        let name = subcommand.get_name().to_uppercase();
        writeln!(page, ".SH TRILITH {name}")?;
        let man = clap_mangen::Man::new(subcommand.clone());
        man.render_description_section(&mut page)?;
        man.render_options_section(&mut page)?;
    }
    Ok(page)
}

/// Hides the options of `serve` at the top level, where they are still accepted.
fn without_serve_options(command: Command) -> Command {
    command.mut_args(|arg| arg.hide(true))
}

/// Lays out `--help` of the program and of all subcommands. Parsing is not affected.
pub(super) fn with_compact_help(command: Command) -> Command {
    without_serve_options(command)
        .override_usage(USAGE)
        .after_help(AFTER_HELP)
        .mut_subcommand("serve", |serve| {
            serve
                .after_help(format!("{}\n{AFTER_SERVE_HELP}", ignored_options()))
                .mut_args(|arg| arg.hide_env(true))
        })
        .mut_subcommands(compact_command)
}

/// Lists the Redis settings that are accepted but ignored, without descriptions.
fn ignored_options() -> String {
    let option = |setting: &IgnoredSetting| format!("      --{} <VALUE>\n", setting.name);
    let options: String = IGNORED.iter().map(option).collect();
    format!("Redis compatibility (accepted, but without effect):\n{options}")
}

fn compact_command(command: Command) -> Command {
    let is_leaf = !command.has_subcommands();
    command
        .next_line_help(is_leaf)
        .mut_args(compact)
        .mut_subcommands(compact_command)
}

/// Folds an option's environment variable, possible values and default into its wrapped description. clap would spread them
/// over several paragraphs.
fn compact(arg: Arg) -> Arg {
    let mut text = match arg.get_long_help() {
        Some(paragraphs) => paragraphs.to_string(),
        None => description(&arg),
    };
    text.extend(value_list(&arg).map(|values| format!(" One of: {values}.")));
    if let Some(variable) = arg.get_env().filter(|_| !arg.is_hide_env_set()) {
        text += &format!(" Also read from {}.", variable.display());
    }
    let mut lines = wrap(&text, HELP_WIDTH);
    if let Some(default) = default_of(&arg) {
        let default = format!("[default: {default}]");
        match lines.last_mut() {
            Some(last) if last.len() + 1 + default.len() <= HELP_WIDTH => {
                last.push(' ');
                last.push_str(&default);
            }
            _ => lines.push(default),
        }
    }
    lines.extend(value_lines(&arg, HELP_WIDTH));
    let takes_value = arg.get_action().takes_values();
    arg.help(lines.join("\n"))
        .long_help(None)
        .hide_env(true)
        .hide_default_value(takes_value)
        .hide_possible_values(takes_value)
}

#[cfg(test)]
mod tests {
    use clap_complete::Shell;

    use super::*;

    fn help(args: &[&str]) -> String {
        let parsed = with_compact_help(Cli::command()).try_get_matches_from(args);
        parsed.unwrap_err().to_string()
    }

    #[test]
    fn top_level_help_lists_commands_and_hides_serve_options() {
        let page = help(&["trilith", "--help"]);
        assert!(page.contains("completions"), "{page}");
        assert!(page.contains("trilith serve --help"), "{page}");
        assert!(!page.contains("--requirepass"), "{page}");
        let command = with_compact_help(Cli::command());
        let matches = command.try_get_matches_from(["trilith", "--port", "7000"]);
        assert_eq!(matches.unwrap().get_one::<u16>("port"), Some(&7000));
    }

    #[cfg(feature = "operate")]
    #[test]
    fn tools_wrap_their_help_and_keep_every_paragraph() {
        let page = help(&["trilith", "cluster", "rate", "--help"]);
        assert!(page.lines().all(|line| line.len() <= 80), "{page}");
        for expected in ["Nodes slow", "TRILITH_AT", "[default: 127.0.0.1:6379]"] {
            assert!(page.contains(expected), "{page}");
        }
        assert!(!page.contains("One of"), "{page}");
    }

    #[test]
    fn serve_help_lists_every_option_within_80_columns() {
        let page = help(&["trilith", "serve", "--help"]);
        for long in Cli::command().get_arguments().filter_map(Arg::get_long) {
            assert!(page.contains(&format!("\n      --{long}")), "{long}");
        }
        assert!(page.contains("[default: 6379]"), "{page}");
        assert!(page.lines().all(|line| line.len() <= 80), "{page}");
    }

    #[test]
    fn the_layout_is_valid_for_every_subcommand() {
        with_compact_help(Cli::command()).debug_assert();
    }

    /// The help text states this naming rule once instead of listing each variable.
    #[test]
    fn environment_variables_are_named_after_flags() {
        for arg in Cli::command().get_arguments() {
            let name = arg.get_long().unwrap().to_uppercase().replace('-', "_");
            let variable = arg.get_env().and_then(|variable| variable.to_str());
            assert_eq!(variable, Some(format!("TRILITH_{name}").as_str()));
        }
    }

    #[test]
    fn completions_and_the_man_page_list_the_subcommands() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let page = completions(&CompletionsArgs { shell });
            let page = String::from_utf8(page).unwrap();
            assert!(page.contains("requirepass") && page.contains("cluster"));
        }
        let page = String::from_utf8(man().unwrap()).unwrap();
        assert!(page.contains(".SH TRILITH SERVE") && page.contains("requirepass"));
    }
}
