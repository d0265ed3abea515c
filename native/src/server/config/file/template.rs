//! The configuration template that `trilith config` prints: every setting with its default.

use std::fmt::Write;

use clap::{Arg, Command};

use super::settings_of;
use crate::server::config::Config;
use crate::server::config::describe::{description, value_lines, value_list, wrap};

/// The line width at which comments are wrapped.
const MAX_COLUMNS: usize = 100;

/// Returns all settings except the Redis settings that have no effect.
fn listed_settings(command: &Command) -> impl Iterator<Item = &Arg> {
    settings_of(command).filter(|arg| !arg.is_hide_set())
}

/// Returns a configuration file that describes every setting. All settings are commented out and show their defaults.
pub fn template() -> String {
    let mut output = "# Trilith configuration file. Load it with: trilith serve --config FILE\n\
        #\n\
        # Every setting is listed with its default; uncomment a line to change it. Flags and environment\n\
        # variables override this file. CONFIG SET changes some settings at runtime, and CONFIG REWRITE\n\
        # saves those changes here.\n"
        .to_owned();
    let serve = Config::command();
    let mut heading = Some("");
    for arg in listed_settings(&serve) {
        let name = arg.get_long().unwrap_or_default();
        if arg.get_help_heading() != heading {
            heading = arg.get_help_heading();
            // Writing to a String cannot fail.
            let _ = write!(output, "\n\n## {}\n", heading.unwrap_or("General"));
        }
        output.push('\n');
        let width = MAX_COLUMNS - "# ".len();
        let mut about = description(arg);
        about.extend(value_list(arg).map(|values| format!(" One of: {values}.")));
        let lines = wrap(&about, width).into_iter();
        for line in lines.chain(value_lines(arg, width)) {
            let _ = writeln!(output, "# {line}");
        }
        let default = arg.get_default_values().first();
        let default =
            default.map_or_else(String::new, |value| value.to_string_lossy().into_owned());
        let value = match default.parse::<i64>() {
            Ok(number) => number.to_string(),
            Err(_) => format!("{default:?}"),
        };
        let _ = writeln!(output, "# {name} = {value}");
    }
    output
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;
    use crate::server::config::file::tests::parse_config;
    use crate::server::tests::assert_generated_file;

    #[test]
    fn template_has_every_setting_and_its_default() {
        let output = template();
        let command = Cli::command();
        for arg in listed_settings(command.find_subcommand("serve").unwrap()) {
            let line = format!("\n# {} = ", arg.get_long().unwrap());
            assert_eq!(output.matches(&line).count(), 1, "{line}");
        }
        // Uncommenting the settings gives the same configuration as an empty file.
        let is_set = |line: &&str| line.contains(" = ") && !line.ends_with(" = \"\"");
        let lines = output.lines().filter(is_set).map(|line| &line[2..]);
        let text = lines.collect::<Vec<_>>().join("\n");
        let debug = |text: &str| format!("{:?}", parse_config(text, &[]).unwrap());
        assert_eq!(debug(&text), debug(""));
    }

    #[test]
    fn packaged_template_is_up_to_date() {
        assert_generated_file("packaging/trilith.toml", &template());
    }
}
