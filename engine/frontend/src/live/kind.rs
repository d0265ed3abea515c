//! Parses and shows the values of settings, each of which is kept as a number.

use trilith_cluster::ring::driver::EvictionPolicy;
use trilith_session::pubsub::EventClasses;

use crate::eviction::parse_policy;
use crate::units::{parse_rdb_version, parse_size, parse_size_or_share};

/// The names of each log level, from the least verbose. The first is shown, and is Redis's where it has one.
const LOG_LEVELS: [&[&str]; 6] = [
    &["nothing", "error"],
    &["warning", "warn"],
    &["notice", "info"],
    &["verbose"],
    &["debug"],
    &["trace"],
];
pub(super) const NOTICE: i64 = 2;

/// What the values of a setting are.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Number(i64, i64),
    /// Of bytes, in Redis's units.
    Size(i64, i64),
    /// Of bytes, or of the memory budget: below 0 it is percent.
    SizeOrShare,
    Switch,
    /// One of these names, kept as its position.
    Choice(&'static [&'static str]),
    Events,
    LogLevel,
    Policy,
    RdbVersion,
}

impl Kind {
    pub(super) fn show(self, value: i64) -> String {
        match self {
            Self::SizeOrShare if value < 0 => format!("{}%", value.unsigned_abs()),
            Self::Number(..) | Self::Size(..) | Self::RdbVersion | Self::SizeOrShare => {
                value.to_string()
            }
            Self::Switch => if value == 0 { "no" } else { "yes" }.to_owned(),
            Self::Choice(names) => names[value as usize].to_owned(),
            Self::Policy => EvictionPolicy::NAMES[value as usize].to_owned(),
            Self::LogLevel => LOG_LEVELS[value as usize][0].to_owned(),
            Self::Events => EventClasses::from_bits(value).to_string(),
        }
    }

    /// Reads a value; the error says what is wrong with it, as Redis does.
    pub(crate) fn read(self, text: &str) -> Result<i64, String> {
        let within = |value: i64, least: i64, most: i64| match (least..=most).contains(&value) {
            true => Ok(value),
            false => Err(format!(
                "argument must be between {least} and {most} inclusive"
            )),
        };
        match self {
            Self::Number(least, most) => {
                let value = text
                    .parse()
                    .map_err(|_| "argument couldn't be parsed into an integer".to_owned())?;
                within(value, least, most)
            }
            Self::Size(least, most) => {
                let bytes =
                    parse_size(text).map_err(|_| "argument must be a memory value".to_owned())?;
                within(i64::try_from(bytes).unwrap_or(i64::MAX), least, most)
            }
            Self::SizeOrShare => parse_size_or_share(text),
            Self::Switch => match text.to_ascii_lowercase().as_str() {
                "yes" => Ok(1),
                "no" => Ok(0),
                _ => Err("argument must be 'yes' or 'no'".to_owned()),
            },
            Self::Choice(names) => parse_choice(names, text),
            Self::Policy => parse_policy(text).map(|policy| policy as i64),
            Self::RdbVersion => parse_repl_rdb_version(text).map(i64::from),
            Self::LogLevel => parse_log_level(text),
            Self::Events => text.parse().map(EventClasses::bits),
        }
    }
}

/// Reads `repl-rdb-version`.
pub fn parse_repl_rdb_version(text: &str) -> Result<u16, String> {
    if text == "0" {
        Ok(0)
    } else {
        parse_rdb_version(text)
    }
}

fn parse_choice(names: &[&str], text: &str) -> Result<i64, String> {
    let position = names
        .iter()
        .position(|name| name.eq_ignore_ascii_case(text));
    let unknown = || {
        format!(
            "argument(s) must be one of the following: {}",
            names.join(", ")
        )
    };
    Ok(position.ok_or_else(unknown)? as i64)
}

fn parse_log_level(text: &str) -> Result<i64, String> {
    const UNKNOWN: &str =
        "argument(s) must be one of the following: debug, verbose, notice, warning, nothing";
    let is_named = |names: &&[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(text));
    Ok(LOG_LEVELS.iter().position(is_named).ok_or(UNKNOWN)? as i64)
}
