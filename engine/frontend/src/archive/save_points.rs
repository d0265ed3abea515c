//! The `save` setting, which schedules automatic RDB snapshots.

use std::fmt;
use std::time::Duration;

use trilith_redis::archive::SavePoint;

use crate::units::parse_seconds;

/// Pairs of seconds and changes, as in Redis. An empty list disables automatic snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavePoints {
    points: Vec<SavePoint>,
    /// Whether the setting is `auto`, with which a large store defers snapshots until enough has been written.
    pub is_auto: bool,
}

impl SavePoints {
    /// Parses `auto`, or pairs of seconds and changes. A single number means that many seconds and one change.
    pub fn parse(text: &str) -> Result<Self, String> {
        let is_auto = text.trim().eq_ignore_ascii_case("auto");
        let text = if is_auto { "300" } else { text };
        let tokens: Vec<&str> = text.split_ascii_whitespace().collect();
        let points = match &tokens[..] {
            [seconds] => parse_point(seconds, "1").map(|point| vec![point]),
            tokens => (tokens.chunks(2))
                .map(|pair| match pair {
                    [seconds, changes] => parse_point(seconds, changes),
                    _ => None,
                })
                .collect(),
        };
        let points = points.ok_or(
            "Invalid save parameters: expected pairs of seconds and changes, such as 3600 1 300 100, or \"\"",
        )?;
        Ok(Self { points, is_auto })
    }

    /// The save points, for the engine.
    pub fn points(&self) -> Vec<SavePoint> {
        self.points.clone()
    }

    /// The longest interval, or `None` if automatic snapshots are disabled.
    pub fn longest(&self) -> Option<Duration> {
        self.points.iter().map(|point| point.min_interval).max()
    }
}

fn parse_point(seconds: &str, changes: &str) -> Option<SavePoint> {
    let seconds = parse_seconds(seconds).ok().filter(|&seconds| seconds > 0)?;
    Some(SavePoint {
        min_interval: Duration::from_secs(seconds),
        changes: changes.parse().ok()?,
    })
}

impl fmt::Display for SavePoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (
            index,
            SavePoint {
                min_interval,
                changes,
            },
        ) in self.points.iter().enumerate()
        {
            let separator = if index == 0 { "" } else { " " };
            write!(f, "{separator}{} {changes}", min_interval.as_secs())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn save_points_are_parsed_and_formatted_as_in_redis() {
        for (text, expected) in [
            ("3600 1 300 100 60 10000", "3600 1 300 100 60 10000"),
            ("  60   0 ", "60 0"),
            ("900", "900 1"),
            ("5m", "300 1"),
            ("", ""),
        ] {
            let points = SavePoints::parse(text).unwrap();
            assert_eq!(points.to_string(), expected, "{text:?}");
        }
        for text in ["0", "0 1", "-1 1", "60 -1", "60 1 300", "often", "60 many"] {
            let error = SavePoints::parse(text).unwrap_err();
            assert!(error.starts_with("Invalid save parameters"), "{text:?}");
        }
    }
}
