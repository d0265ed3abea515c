//! `trilith cluster set --replace-after`: the delay after which a dead member's replicas are rebuilt on the others.

use std::fmt;
use std::str::FromStr;

use serde_json::json;
use trilith_frontend::units::parse_seconds;

use super::Output;
use super::redundancy::{active_members, has_spare};
use crate::tools::client::ClusterClient;
use crate::tools::client::status::Status;
use crate::tools::error::CliError;

/// The value of `replace-after` in seconds; 0 means off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay(pub u64);

impl FromStr for Delay {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let matches_text = |word: &&str| text.trim().eq_ignore_ascii_case(word);
        if ["off", "no", "never"].iter().any(matches_text) {
            return Ok(Self(0));
        }
        match parse_seconds::<u32>(text) {
            Ok(seconds) => Ok(Self(seconds.into())),
            Err(cause) => Err(format!("{cause}; give one number and one unit, or `off`")),
        }
    }
}

impl fmt::Display for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut units = [(86_400, 'd'), (3_600, 'h'), (60, 'm')].into_iter();
        let largest = units.find(|(seconds, _)| self.0.is_multiple_of(*seconds));
        match (self.0, largest.unwrap_or((1, 's'))) {
            (0, _) => f.write_str("off"),
            (delay, (seconds, unit)) => write!(f, "{}{unit}", delay / seconds),
        }
    }
}

/// Sets `replace-after` in the cluster that `status` describes.
pub fn set(cluster: &ClusterClient, status: &Status, delay: Delay) -> Result<Output, CliError> {
    if status.replace_after_s.is_none() {
        let address = &cluster.address;
        return Err(CliError::failed(
            format!("cannot set replace-after: the node at {address} runs an older version"),
            "upgrade every member first; nothing was changed",
        ));
    }
    let args = ["RING", "REPLACE-AFTER", &delay.0.to_string()];
    cluster.execute(&args, "setting replace-after")?;
    let text = match (delay, no_spare_warning(status)) {
        (Delay(0), _) => "Unreachable members are not removed automatically.\n".to_owned(),
        (_, None) => format!(
            "A member that is unreachable for {delay} is removed permanently, and the other members take over its \
             replicas.\n"
        ),
        (_, Some(warning)) => format!("replace-after is set to {delay}.\n{warning}\n"),
    };
    let json = json!({"replace_after_s": delay.0, "has_spare": has_spare(status)});
    Ok(Output { text, json })
}

/// Returns a warning if the setting has no effect because the cluster has no spare member.
pub fn no_spare_warning(status: &Status) -> Option<String> {
    let (n, active) = (u16::from(status.quorum.n), active_members(status));
    (!has_spare(status)).then(|| {
        format!(
            "replace-after has no effect without a spare member: with N={n} it needs {} active members, and the \
             cluster has {active}. Add a node, or replace a dead one by an empty node at its address with --replace yes",
            n + 1
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_durations_are_accepted_and_shown_in_their_largest_unit() {
        for (text, seconds, displayed) in [
            ("10m", 600, "10m"),
            ("10 Minutes", 600, "10m"),
            ("600", 600, "10m"),
            ("90s", 90, "90s"),
            ("1.5h", 5_400, "90m"),
            ("48h", 172_800, "2d"),
            ("OFF", 0, "off"),
            ("0", 0, "off"),
        ] {
            assert_eq!(text.parse(), Ok(Delay(seconds)), "{text}");
            assert_eq!(Delay(seconds).to_string(), displayed);
        }
    }

    #[test]
    fn invalid_durations_are_rejected_with_the_cause() {
        for (text, cause) in [
            ("500ms", "whole number of seconds"),
            ("99999d", "too large"),
            ("1h30m", "one number and one unit"),
            ("-5m", "such as 300"),
            ("on", "such as 300"),
            ("", "such as 300"),
        ] {
            let error = text.parse::<Delay>().unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
