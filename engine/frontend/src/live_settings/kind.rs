//! Parses and formats the values of settings, each of which is stored as an integer.

use trilith_cluster::ring::driver::EvictionPolicy;
use trilith_session::pubsub::EventClasses;

use crate::eviction::parse_policy;
use crate::units::{parse_rdb_version, parse_size, parse_size_or_percent};

/// The names of each log level, from the least verbose. CONFIG GET reports the first name, which is Redis's if it has the
/// level.
const LOG_LEVELS: [&[&str]; 6] = [
    &["nothing", "error"],
    &["warning", "warn"],
    &["notice", "info"],
    &["verbose"],
    &["debug"],
    &["trace"],
];
pub(super) const NOTICE: i64 = 2;

/// The type of a setting's value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Number(i64, i64),
    /// A size in bytes, with Redis's unit suffixes, between a minimum and a maximum.
    Size(i64, i64),
    /// A size in bytes, or a percentage of the memory budget, which is stored negated.
    SizeOrPercent,
    Bool,
    /// One of these names, stored as its index.
    Choice(&'static [&'static str]),
    Events,
    LogLevel,
    Policy,
    RdbVersion,
}

impl Kind {
    pub(super) fn format(self, value: i64) -> String {
        match self {
            Self::SizeOrPercent if value < 0 => format!("{}%", value.unsigned_abs()),
            Self::Number(..) | Self::Size(..) | Self::RdbVersion | Self::SizeOrPercent => {
                value.to_string()
            }
            Self::Bool => if value == 0 { "no" } else { "yes" }.to_owned(),
            Self::Choice(names) => names[value as usize].to_owned(),
            Self::Policy => EvictionPolicy::NAMES[value as usize].to_owned(),
            Self::LogLevel => LOG_LEVELS[value as usize][0].to_owned(),
            Self::Events => EventClasses::from_bits(value).to_string(),
        }
    }

    /// Parses a value. Errors have Redis's messages.
    pub(crate) fn parse(self, text: &str) -> Result<i64, String> {
        let check_range = |value: i64, min: i64, max: i64| match (min..=max).contains(&value) {
            true => Ok(value),
            false => Err(format!(
                "argument must be between {min} and {max} inclusive"
            )),
        };
        match self {
            Self::Number(min, max) => {
                let invalid = "argument couldn't be parsed into an integer";
                check_range(text.parse().map_err(|_| invalid)?, min, max)
            }
            Self::Size(min, max) => {
                let bytes = parse_size(text).map_err(|_| "argument must be a memory value")?;
                check_range(i64::try_from(bytes).unwrap_or(i64::MAX), min, max)
            }
            Self::SizeOrPercent => parse_size_or_percent(text),
            Self::Bool => match text.to_ascii_lowercase().as_str() {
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

/// Parses a value of `repl-rdb-version`.
pub fn parse_repl_rdb_version(text: &str) -> Result<u16, String> {
    match text {
        "0" => Ok(0),
        _ => parse_rdb_version(text),
    }
}

fn parse_choice(names: &[&str], text: &str) -> Result<i64, String> {
    let is_named = |name: &&str| name.eq_ignore_ascii_case(text);
    let position = names.iter().position(is_named).ok_or_else(|| {
        let names = names.join(", ");
        format!("argument(s) must be one of the following: {names}")
    })?;
    Ok(position as i64)
}

fn parse_log_level(text: &str) -> Result<i64, String> {
    const UNKNOWN: &str =
        "argument(s) must be one of the following: debug, verbose, notice, warning, nothing";
    let is_named = |names: &&[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(text));
    Ok(LOG_LEVELS.iter().position(is_named).ok_or(UNKNOWN)? as i64)
}
