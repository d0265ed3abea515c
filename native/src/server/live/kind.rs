//! Parses and shows the values of settings, each of which is kept as a number.

use trilith::ring::driver::EvictionPolicy;
use trilith_session::pubsub::Events;

use super::{log, options};
use crate::server::eviction::parse_policy;
use crate::server::units::{parse_size, parse_size_or_share};

/// What the values of a setting are.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Number(i64, i64),
    /// Of bytes, in Redis's units.
    Size(i64, i64),
    /// Of bytes, or of the memory budget: below 0 it is percent.
    SizeOrShare,
    Switch,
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
            Self::Policy => EvictionPolicy::NAMES[value as usize].to_owned(),
            Self::LogLevel => log::show_level(value).to_owned(),
            Self::Events => Events::of_bits(value).to_string(),
        }
    }

    /// Reads a value; the error says what is wrong with it, as Redis does.
    pub(super) fn read(self, text: &str) -> Result<i64, String> {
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
            Self::Policy => parse_policy(text).map(|policy| policy as i64),
            Self::RdbVersion => options::parse_repl_rdb_version(text).map(i64::from),
            Self::LogLevel => log::read_level(text),
            Self::Events => text.parse().map(Events::bits),
        }
    }
}
