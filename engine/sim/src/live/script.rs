//! The text format of a recorded run: the ring's options, the timed actions and the end time. A script is either one line
//! that fits into a URL, or a file with one action per line:
//!
//! ```text
//! trilith-ring 1; nodes=5 quorum=3,2,2 seed=42; 0 load 20 200 uniform 0 16; 1500250 kill 2; 4000000 end
//! ```
//!
//! Parts end at a semicolon or a line break. The first names the format and its version, and the second lists the
//! [`RingOptions`] that differ from the defaults. Each further part is a time in virtual microseconds and an [`Action`].
//! `end` comes last. A line that begins with `#` is a comment.

use std::fmt;
use std::str::FromStr;

use super::action::Action;
use super::options::{RingOptions, invalid};
use trilith_store::{Error, Result};

const HEADER: &str = "trilith-ring 1";

const MAX_SCRIPT_BYTES: usize = 4 << 20;

/// A recorded run, which [`Ring::replay`](super::Ring::replay) reproduces.
///
/// ```
/// use trilith_sim::live::{Ring, Script};
/// let script: Script = "trilith-ring 1; seed=7; 100000 ask 2 0/0 SET user:001 Alex; 900000 end".parse()?;
/// let (one, other) = (Ring::replay(&script)?, Ring::replay(&script)?);
/// assert_eq!(one.trace_hash(), other.trace_hash());
/// # Ok::<(), trilith_store::Error>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script {
    /// The ring's options, including the seed.
    pub options: RingOptions,
    /// The actions in chronological order, each with its time in virtual microseconds.
    pub actions: Vec<(u64, Action)>,
    /// The virtual time at which the run ends.
    pub end_us: u64,
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{HEADER}; {}", self.options)?;
        for (at_us, action) in &self.actions {
            write!(f, "; {at_us} {action}")?;
        }
        write!(f, "; {} end", self.end_us)
    }
}

impl FromStr for Script {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let error = |detail: String| invalid("reading a script", detail);
        if text.len() > MAX_SCRIPT_BYTES {
            return Err(error(format!("script exceeds {MAX_SCRIPT_BYTES} bytes")));
        }
        let is_comment = |line: &str| line.trim_start().starts_with('#');
        let lines = text.lines().filter(|line| !is_comment(line));
        let parts = lines.flat_map(|line| line.split(';')).map(str::trim);
        let mut parts = parts.filter(|part| !part.is_empty());
        if parts.next() != Some(HEADER) {
            return Err(error(format!("script must start with {HEADER:?}")));
        }
        let mut parts = parts.peekable();
        let options = parts.next_if(|part| part.contains('='));
        let mut script = Self {
            options: options.unwrap_or_default().parse()?,
            ..Self::default()
        };
        let mut has_ended = false;
        for part in parts {
            let split = part.split_once(' ');
            let split = split.and_then(|(at, action)| Some((at.parse::<u64>().ok()?, action)));
            let (at_us, action) = split.ok_or_else(|| {
                error(format!(
                    "step {part:?} must be a time in microseconds followed by an action"
                ))
            })?;
            if has_ended || at_us < script.end_us {
                return Err(error(format!(
                    "step {part:?} is out of time order or follows the end"
                )));
            }
            script.end_us = at_us;
            match action.trim() {
                "end" => has_ended = true,
                action => script.actions.push((at_us, action.parse()?)),
            }
        }
        Ok(script)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &str = "trilith-ring 1; nodes=7 quorum=5,3,3 seed=42 sync=everysec memtable=8192 archive=yes; \
        0 load 20 200 hot 10 16; 1 ask 2 0/0 SET user:001 a%20b; 2 ask 2 3/weak GET %; 3 kill 2; 4 kill 3 power; \
        5 restart 2; 5 pause 1; 6 resume 1; 7 wipe 4; 8 partition 1,2/3; 9 heal; 9 delay 20; 9 delay 20 3; \
        9 drop 100; 10 drop 0 2; 11 skew 2 -500; 12 add; 13 drain 6; 14 quorum 3 1 1; 15 load 0; 20 end";

    #[test]
    fn a_script_round_trips_through_text() {
        let script: Script = LINE.parse().unwrap();
        assert_eq!(script.actions.len(), 20);
        assert_eq!(script.to_string(), LINE);
        let lines = LINE.replace("; ", "\n");
        let parsed: Script = format!("# a remark\n{lines}\n").parse().unwrap();
        assert_eq!(parsed, script);
    }

    #[test]
    fn parse_errors_quote_the_invalid_part() {
        let error_of = |text: &str| text.parse::<Script>().unwrap_err().to_string();
        assert!(error_of("").contains("must start"));
        assert!(error_of("trilith-ring 2; seed=1").contains("must start"));
        for (text, expected) in [
            ("seed=x", "seed=x"),
            ("nodes=2 quorum=3,2,2", "needs 3 nodes"),
            ("nodes=99", "got 99"),
            ("seed=1; 5 fly 2", "fly 2"),
            ("seed=1; 5 kill", "kill"),
            ("seed=1; 5 kill 2 power now", "kill 2 power now"),
            ("seed=1; 5 quorum 3 4 1", "quorum 3 4 1"),
            ("seed=1; 5 ask 2 0/0", "ask 2"),
            ("seed=1; 5 ask 2 0/0 %f", "%f"),
            ("seed=1; kill 2", "kill 2"),
            ("seed=1; 5 heal; 4 heal", "4 heal"),
            ("seed=1; 5 end; 6 heal", "6 heal"),
        ] {
            let error = error_of(&format!("trilith-ring 1; {text}"));
            assert!(error.contains(expected), "{error} lacks {expected}");
        }
    }
}
