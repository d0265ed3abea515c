//! The file of settings: the options of `trilith serve` by their long names, in TOML or as in a `redis.conf`. Options
//! and variables count before what it says, and so does what CONFIG REWRITE has written beside the store because it
//! could not write that file.

mod counterparts;
mod own_form;
mod redis_form;
mod security;
mod template;
mod text;

use std::error::Error;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use clap::builder::{OsStr, Resettable};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command, Id};

use super::config::Config;
use crate::failure::Failure;
use crate::permissions::advice_if_unreadable;

pub use security::{check_password_is_kept, check_variables};
pub use template::template;
pub use text::Text;

/// Settings that make no sense in the file.
const NOT_IN_FILE: [&str; 3] = ["config", "help", "version"];

/// Where CONFIG REWRITE writes if the file of settings cannot be written: services often may only read it.
pub fn rewritten_in(data: &Path) -> PathBuf {
    data.join("settings.toml")
}

/// What a file says of one setting.
#[derive(Clone, Debug)]
pub struct Entry {
    /// As the option has it, without the dashes before it.
    pub name: String,
    pub value: String,
    /// From 1 on.
    pub line: usize,
    /// Where the value is in the text.
    pub at: Range<usize>,
    /// Where it is set before that, in a `redis.conf`: a later line replaces an earlier one, or adds to it.
    pub earlier: Vec<Range<usize>>,
}

/// What is wrong with a file, and in which line.
#[derive(Debug)]
pub struct Wrong {
    what: String,
    line: usize,
}

/// The settings of a file.
#[derive(Debug)]
pub struct Content {
    pub entries: Vec<Entry>,
    /// Whether it is written as a `redis.conf`.
    pub is_redis: bool,
    /// What it says and is not applied.
    left_out: Vec<String>,
}

impl Wrong {
    fn at(line: usize, what: String) -> Self {
        Self { what, line }
    }

    fn failure(&self, path: &Path) -> Failure {
        Failure::new(
            format!("{}, {self}", path.display()),
            "run `trilith config` to list all settings and their defaults",
        )
    }
}

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.what)
    }
}

/// The command with a file's settings as its defaults, and what is to be said of the file.
pub fn with_file(command: Command, path: &Path) -> Result<(Command, Vec<String>), Failure> {
    let text = Text::read(path).map_err(|error| {
        Failure::new(
            format!("cannot read configuration file {}: {error}", path.display()),
            advice_if_unreadable(path)
                .unwrap_or_else(|| "check --config; `trilith config` prints a template".to_owned()),
        )
    })?;
    let args: Vec<Arg> = settings_of(&command).cloned().collect();
    let content = read(&text.text).map_err(|wrong| wrong.failure(path))?;
    let mut defaults = Vec::new();
    for entry in &content.entries {
        let value =
            check(entry, &args).map_err(|what| Wrong::at(entry.line, what).failure(path))?;
        defaults.extend(value.map(|(arg, value)| (arg.get_id().clone(), value)));
    }
    let with_defaults = |command: Command| {
        defaults.iter().fold(command, |command, (id, value)| {
            // clap keeps defaults for as long as the program runs; this is done once.
            let value: &'static str = Box::leak(value.to_string().into_boxed_str());
            command.mut_arg(id, |arg| arg.default_value(value))
        })
    };
    let mut notes = Vec::new();
    if !content.left_out.is_empty() {
        let left_out = content.left_out.join("; ");
        notes.push(format!(
            "ignoring unsupported directives in {}: {left_out}",
            path.display()
        ));
    }
    Ok((
        with_defaults(command).mut_subcommand("serve", with_defaults),
        notes,
    ))
}

/// What a text says, in either form.
pub fn read(text: &str) -> Result<Content, Wrong> {
    let text = &with_known_line_ends(text);
    if redis_form::is_used(text) {
        let command = Config::command();
        let known: Vec<&str> = settings_of(&command).filter_map(Arg::get_long).collect();
        let counterparts::Translated {
            entries, left_out, ..
        } = counterparts::translate(&redis_form::read(text)?, &known)?;
        return Ok(Content {
            entries,
            is_redis: true,
            left_out,
        });
    }
    let entries = own_form::read(text)?;
    for (place, entry) in entries.iter().enumerate() {
        if let Some(first) = entries[..place]
            .iter()
            .find(|first| first.name == entry.name)
        {
            let what = format!("`{}` is already set on line {}", entry.name, first.line);
            return Err(Wrong::at(entry.line, what));
        }
    }
    Ok(Content {
        entries,
        is_redis: false,
        left_out: Vec::new(),
    })
}

/// The text with line ends of old Macs, a single `\r`, made `\n`. Places stay.
pub(super) fn with_known_line_ends(text: &str) -> String {
    let next = text.chars().skip(1).map(Some).chain([None]);
    let pairs = text.chars().zip(next);
    pairs
        .map(|pair| match pair {
            ('\r', next) if next != Some('\n') => '\n',
            (push, _) => push,
        })
        .collect()
}

/// The error for a name that is no setting, with the setting that is one typo away, if there is one.
fn unknown(name: &str, args: &[Arg]) -> String {
    let mut known = args.iter().filter_map(Arg::get_long);
    match known.find(|known| counterparts::is_slip(name.as_bytes(), known.as_bytes())) {
        Some(meant) => format!("unknown setting `{name}`; did you mean `{meant}`?"),
        None => format!("unknown setting `{name}`"),
    }
}

/// The option that an entry sets, and to what; none if it says that there is no value, as the page with all settings
/// does.
pub(super) fn check<'a>(
    entry: &'a Entry,
    args: &'a [Arg],
) -> Result<Option<(&'a Arg, &'a str)>, String> {
    let Entry { name, value, .. } = entry;
    let arg = args.iter().find(|arg| arg.get_long() == Some(name));
    let arg = arg.ok_or_else(|| unknown(name, args))?;
    // An empty password is checked like an empty flag: it is often a variable that was not set.
    if value.is_empty() && arg.get_default_values().is_empty() && name != "requirepass" {
        return Ok(None);
    }
    // Such as the tab in "C:\temp".
    if value.contains(char::is_control) {
        return Err(format!(
            "`{name}` contains a control character; use single quotes for paths with backslashes"
        ));
    }
    // The option by itself, so that nothing else can be what is wrong.
    let alone = arg
        .clone()
        .env(Resettable::<OsStr>::Reset)
        .requires(Resettable::<Id>::Reset);
    let command = Command::new("setting").no_binary_name(true).arg(alone);
    match command.try_get_matches_from([format!("--{name}={value}")]) {
        Ok(_) => Ok(Some((arg, value))),
        Err(error) => Err(format!(
            "invalid value `{value}` for `{name}`: {}",
            reason(&error)
        )),
    }
}

/// Why clap refuses a value.
fn reason(error: &clap::Error) -> String {
    match (error.get(ContextKind::ValidValue), error.source()) {
        (Some(ContextValue::Strings(values)), _) if !values.is_empty() => {
            format!("expected one of {}", values.join(", "))
        }
        (_, Some(source)) => source.to_string(),
        _ => "a value is required".to_owned(),
    }
}

/// A setting's name as its option spells it: in lower case, with dashes.
fn plain_name(name: &str) -> String {
    match name.to_ascii_lowercase().replace('_', "-") {
        name if name == "loglevel" => "log-level".to_owned(),
        name => name,
    }
}

pub(super) fn settings_of(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_setting = |arg: &&Arg| {
        let name = arg.get_long();
        name.is_some_and(|name| !NOT_IN_FILE.contains(&name))
    };
    command.get_arguments().filter(is_setting)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches};

    use super::*;
    use crate::cli::{Cli, in_any_case};
    use crate::server::config::Switch;

    pub(super) fn served(text: &str, words: &[&str]) -> Result<Config, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("settings");
        std::fs::write(&path, text).unwrap();
        let read = with_file(in_any_case(Cli::command()), &path);
        let (command, notes) = read.map_err(|failure| failure.what)?;
        let words = ["trilith", "serve"].iter().chain(words);
        let matches = command.try_get_matches_from(words);
        let mut cli = Cli::from_arg_matches(&matches.map_err(|error| error.to_string())?).unwrap();
        let config = cli.served().unwrap();
        config.notes = notes;
        Ok(config.clone())
    }

    #[test]
    fn options_count_before_the_file() {
        let config = served(
            "port = 7000\nmemory = \"64mb\"\nappendonly = false\n",
            &["--port", "1"],
        );
        let config = config.unwrap();
        assert_eq!((config.port, config.memory), (1, 64 << 20));
        assert_eq!(config.archive.appendonly, Switch::No);
    }

    #[test]
    fn settings_are_read_as_people_type_them() {
        for text in [
            "appendonly = \"NO\"\ntimeout = \"5m\"\nmemory = \"64 MB\"\njoin = \"\"\n",
            "\u{feff}AppendOnly = no\r\ntimeout = 300s\r\nmemory = 64MiB\r\n",
            "appendonly = off\rtimeout = 300\rmemory = 64mb",
            "# From Redis.\nAPPENDONLY No\r\ntimeout 5m\r\nmaxmemory \"64mb\"\r\n",
        ] {
            let config = served(text, &[]).unwrap();
            let found = (
                config.archive.appendonly,
                config.limits.timeout,
                config.memory,
            );
            assert_eq!(found, (Switch::No, 300, 64 << 20), "{text}");
            assert_eq!(config.membership.join, None, "{text}");
        }
    }

    #[test]
    fn what_is_wrong_is_named_with_its_file_and_line() {
        for (text, what) in [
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
            let failure = served(text, &[]).unwrap_err();
            assert!(failure.contains(what), "{failure}");
        }
    }

    #[test]
    fn what_a_redis_conf_has_and_a_node_has_not_is_listed() {
        let config = served(
            "port 7000\nmaxmemory-samples 100\ndaemonize yes\nhz 10\n",
            &[],
        )
        .unwrap();
        assert_eq!(config.port, 7000);
        let [note] = &config.notes[..] else {
            panic!("{:?}", config.notes);
        };
        assert!(
            note.starts_with("ignoring unsupported directives")
                && note.ends_with("settings: maxmemory-samples (line 2); daemonize (line 3)"),
            "{note}"
        );
        assert!(served("port = 1", &[]).unwrap().notes.is_empty());
    }
}
