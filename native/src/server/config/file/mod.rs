//! The configuration file: the long options of `trilith serve`, in TOML or `redis.conf` format. Flags and environment
//! variables override it. So does the file that CONFIG REWRITE creates in the data directory if the configuration file is
//! read-only.

mod redis_compat;
mod redis_format;
mod security;
mod template;
mod text;
mod toml_format;

use std::error::Error;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use clap::builder::{OsStr, Resettable};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command, Id};

use super::Config;
use crate::server::failure::Failure;
use crate::server::permissions::advice_if_unreadable;
use redis_compat::{Translation, is_typo, translate};

pub use security::{check_env_vars, check_password_is_kept};
pub use template::template;
pub use text::TextFile;

/// Options that are not valid in a configuration file.
const CLI_ONLY: [&str; 3] = ["config", "help", "version"];

/// Returns the file that CONFIG REWRITE writes if the configuration file is read-only, as is common for services.
pub fn override_path(data_dir: &Path) -> PathBuf {
    data_dir.join("settings.toml")
}

/// One setting in a configuration file.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The long option name, without the leading dashes.
    pub name: String,
    pub value: String,
    /// The line number, starting at 1.
    pub line: usize,
    /// The byte range of the value in the text.
    pub span: Range<usize>,
    /// The spans of the setting's earlier values in a `redis.conf`, where a later line replaces or extends an earlier one.
    pub earlier_spans: Vec<Range<usize>>,
}

/// An error in a configuration file, with its line number.
#[derive(Debug)]
pub struct ParseError {
    message: String,
    line: usize,
}

/// A parsed configuration file.
#[derive(Debug)]
pub struct ParsedConfig {
    pub entries: Vec<Entry>,
    /// Whether the file is in `redis.conf` format.
    pub is_redis: bool,
    /// Descriptions of the directives that are not applied.
    ignored: Vec<String>,
}

impl ParseError {
    fn new(line: usize, message: String) -> Self {
        Self { message, line }
    }

    fn to_failure(&self, path: &Path) -> Failure {
        Failure::new(
            format!("{}, {self}", path.display()),
            "run `trilith config` to list all settings and their defaults",
        )
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.message)
    }
}

/// Returns `command` with the file's settings as its defaults, and warnings about the file.
pub fn with_file_defaults(
    command: Command,
    path: &Path,
) -> Result<(Command, Vec<String>), Failure> {
    let file = TextFile::read(path).map_err(|error| {
        Failure::new(
            format!("cannot read configuration file {}: {error}", path.display()),
            advice_if_unreadable(path)
                .unwrap_or_else(|| "check --config; `trilith config` prints a template".to_owned()),
        )
    })?;
    let args: Vec<Arg> = settings_of(&command).cloned().collect();
    let parsed = parse(&file.text).map_err(|error| error.to_failure(path))?;
    let mut defaults = Vec::new();
    for entry in &parsed.entries {
        let value = validate_entry(entry, &args)
            .map_err(|message| ParseError::new(entry.line, message).to_failure(path))?;
        defaults.extend(value.map(|(arg, value)| (arg.get_id().clone(), value)));
    }
    let with_defaults = |command: Command| {
        defaults.iter().fold(command, |command, (id, value)| {
            // clap needs `'static` defaults. The leak happens only once.
            let value: &'static str = Box::leak(value.to_string().into_boxed_str());
            command.mut_arg(id, |arg| arg.default_value(value))
        })
    };
    let mut warnings = Vec::new();
    if !parsed.ignored.is_empty() {
        let ignored = parsed.ignored.join("; ");
        let path = path.display();
        warnings.push(format!(
            "ignoring unsupported directives in {path}: {ignored}"
        ));
    }
    let command = with_defaults(command).mut_subcommand("serve", with_defaults);
    Ok((command, warnings))
}

/// Parses the text of a configuration file, in either format.
pub fn parse(text: &str) -> Result<ParsedConfig, ParseError> {
    let text = &normalise_line_endings(text);
    if redis_format::is_redis_conf(text) {
        let command = Config::command();
        let known: Vec<&str> = settings_of(&command).filter_map(Arg::get_long).collect();
        let Translation { entries, ignored } = translate(&redis_format::parse(text)?, &known)?;
        return Ok(ParsedConfig {
            entries,
            is_redis: true,
            ignored,
        });
    }
    let entries = toml_format::parse(text)?;
    for (index, entry) in entries.iter().enumerate() {
        let mut earlier = entries[..index].iter();
        if let Some(first) = earlier.find(|first| first.name == entry.name) {
            let message = format!("`{}` is already set on line {}", entry.name, first.line);
            return Err(ParseError::new(entry.line, message));
        }
    }
    Ok(ParsedConfig {
        entries,
        is_redis: false,
        ignored: Vec::new(),
    })
}

/// Replaces each `\r` that no `\n` follows (classic Mac OS) with `\n`. Byte offsets are preserved.
pub(crate) fn normalise_line_endings(text: &str) -> String {
    let next = text.chars().skip(1).map(Some).chain([None]);
    let normalised = text.chars().zip(next).map(|pair| match pair {
        ('\r', next) if next != Some('\n') => '\n',
        (c, _) => c,
    });
    normalised.collect()
}

/// Returns the error message for an unknown setting. Suggests a setting that is one typo away, if any.
fn unknown_setting_message(name: &str, args: &[Arg]) -> String {
    let mut known = args.iter().filter_map(Arg::get_long);
    match known.find(|known| is_typo(name.as_bytes(), known.as_bytes())) {
        Some(suggestion) => format!("unknown setting `{name}`; did you mean `{suggestion}`?"),
        None => format!("unknown setting `{name}`"),
    }
}

/// Validates an entry, and returns its option and value. Returns `None` for the empty value of an option without a default,
/// as in the template.
pub(crate) fn validate_entry<'a>(
    entry: &'a Entry,
    args: &'a [Arg],
) -> Result<Option<(&'a Arg, &'a str)>, String> {
    let Entry { name, value, .. } = entry;
    let arg = args.iter().find(|arg| arg.get_long() == Some(name));
    let arg = arg.ok_or_else(|| unknown_setting_message(name, args))?;
    // An empty `requirepass` is not skipped, but validated as the empty flag is: it often comes from an unset variable.
    if value.is_empty() && arg.get_default_values().is_empty() && name != "requirepass" {
        return Ok(None);
    }
    // Catches unintended escapes, such as the tab in "C:\temp".
    if value.contains(char::is_control) {
        return Err(format!(
            "`{name}` contains a control character; use single quotes for paths with backslashes"
        ));
    }
    // Parse the option in isolation, so that any error is about this value.
    let isolated = arg
        .clone()
        .env(Resettable::<OsStr>::Reset)
        .requires(Resettable::<Id>::Reset);
    let command = Command::new("setting").no_binary_name(true).arg(isolated);
    match command.try_get_matches_from([format!("--{name}={value}")]) {
        Ok(_) => Ok(Some((arg, value))),
        Err(error) => Err(format!(
            "invalid value `{value}` for `{name}`: {}",
            rejection_reason(&error)
        )),
    }
}

/// Returns the reason why clap rejected a value.
fn rejection_reason(error: &clap::Error) -> String {
    match (error.get(ContextKind::ValidValue), error.source()) {
        (Some(ContextValue::Strings(values)), _) if !values.is_empty() => {
            format!("expected one of {}", values.join(", "))
        }
        (_, Some(source)) => source.to_string(),
        _ => "a value is required".to_owned(),
    }
}

/// Converts a setting's name to its option's spelling: lower case, with dashes.
fn normalise_name(name: &str) -> String {
    match name.to_ascii_lowercase().replace('_', "-") {
        name if name == "loglevel" => "log-level".to_owned(),
        name => name,
    }
}

pub(crate) fn settings_of(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_setting = |arg: &&Arg| {
        let name = arg.get_long();
        name.is_some_and(|name| !CLI_ONLY.contains(&name))
    };
    command.get_arguments().filter(is_setting)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches};

    use super::*;
    use crate::cli::{Cli, case_insensitive};
    use crate::server::config::YesNo;

    pub(crate) fn parse_config(text: &str, args: &[&str]) -> Result<Config, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("settings");
        std::fs::write(&path, text).unwrap();
        let result = with_file_defaults(case_insensitive(Cli::command()), &path);
        let (command, warnings) = result.map_err(|failure| failure.message)?;
        let args = ["trilith", "serve"].iter().chain(args);
        let matches = command.try_get_matches_from(args);
        let mut cli = Cli::from_arg_matches(&matches.map_err(|error| error.to_string())?).unwrap();
        let config = cli.server_config().unwrap();
        config.warnings = warnings;
        Ok(config.clone())
    }

    #[test]
    fn flags_override_the_file() {
        let text = "port = 7000\nmemory = \"64mb\"\nappendonly = false\n";
        let config = parse_config(text, &["--port", "1"]).unwrap();
        assert_eq!((config.port, config.memory), (1, 64 << 20));
        assert_eq!(config.archive.appendonly, YesNo::No);
    }

    #[test]
    fn case_units_and_line_endings_are_parsed_leniently() {
        for text in [
            "appendonly = \"NO\"\ntimeout = \"5m\"\nmemory = \"64 MB\"\njoin = \"\"\n",
            "\u{feff}AppendOnly = no\r\ntimeout = 300s\r\nmemory = 64MiB\r\n",
            "appendonly = off\rtimeout = 300\rmemory = 64mb",
            "# From Redis.\nAPPENDONLY No\r\ntimeout 5m\r\nmaxmemory \"64mb\"\r\n",
        ] {
            let config = parse_config(text, &[]).unwrap();
            assert_eq!(config.archive.appendonly, YesNo::No, "{text}");
            assert_eq!(config.limits.timeout, 300, "{text}");
            assert_eq!(config.memory, 64 << 20, "{text}");
            assert_eq!(config.membership.join, None, "{text}");
        }
    }

    #[test]
    fn errors_include_the_file_and_line() {
        for (text, expected) in [
            ("\nprot = 1", "settings, line 2: unknown setting `prot`"),
            ("memroy = 1", "`memroy`; did you mean `memory`?"),
            ("config = \"x\"", ", line 1: unknown setting `config`"),
            ("port = [1]", ", line 1: `port` must be a string"),
            ("port = ", ", line 1: `port`: "),
            (
                "\n\nport = \"many\"",
                ", line 3: invalid value `many` for `port`: invalid digit",
            ),
            ("port = 70000", "invalid value `70000` for `port`"),
            (
                "appendfsync = \"often\"",
                "expected one of always, everysec, no",
            ),
            ("loglevel = loud", "expected one of error, warn"),
            ("tls-protocols TLSv1.1", "no supported version"),
            ("tls-protocols TLSv1.3 TLS1.2", "unknown version `TLS1.2`"),
            (
                "client-output-buffer-limit normal 0 0\nclient-output-buffer-limit 0",
                ", line 1: `client-output-buffer-limit`: Wrong number",
            ),
            ("memory = 5.5", "expected a size"),
            (
                "\nmemory = 0",
                ", line 2: invalid value `0` for `memory`: must be greater than 0",
            ),
            ("data = \"C:\\temp\"", "`data` contains a control character"),
            (
                "port = 1\nPort = 2",
                ", line 2: `port` is already set on line 1",
            ),
            (
                "save 60 1\nport 1 2",
                ", line 2: `port` takes one value, got 2",
            ),
            (
                "save 60 1\nport many",
                ", line 2: invalid value `many` for `port`",
            ),
        ] {
            let failure = parse_config(text, &[]).unwrap_err();
            assert!(failure.contains(expected), "{failure}");
        }
    }

    #[test]
    fn unsupported_redis_directives_are_listed_in_a_warning() {
        let text = "port 7000\nmaxmemory-samples 100\ndaemonize yes\nhz 10\n";
        let config = parse_config(text, &[]).unwrap();
        assert_eq!(config.port, 7000);
        let [warning] = &config.warnings[..] else {
            panic!("{:?}", config.warnings);
        };
        assert!(
            warning.starts_with("ignoring unsupported directives")
                && warning.ends_with("settings: maxmemory-samples (line 2); daemonize (line 3)"),
            "{warning}"
        );
        assert!(parse_config("port = 1", &[]).unwrap().warnings.is_empty());
    }
}
