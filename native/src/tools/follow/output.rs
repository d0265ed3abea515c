//! The output of `trilith follow`: events as they happen, and progress once a second.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use trilith_cluster::restore::describe_skipped;
use trilith_store::sorted::SortedMap;

use super::FollowArgs;
use crate::tools::error::CliError;
use crate::tools::output::count;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The ANSI sequence that moves the cursor up one line and clears that line.
const ERASE_LINE: &str = "\x1b[A\x1b[2K";

/// The result of a takeover.
#[derive(Clone, Serialize, Deserialize)]
pub struct Summary {
    pub keys: u64,
    pub source_keys: u64,
    /// The time from raising the fence until the target had caught up.
    pub takeover_ms: u64,
    pub skipped: SortedMap<String, u64>,
    /// Whether any keys or their data were skipped.
    #[serde(default)]
    pub incomplete: bool,
    /// The command that removes the fence, if there is one.
    pub undo: Option<String>,
}

/// Prints events and progress, as text or as JSON.
pub struct Output {
    is_json: bool,
    /// The phase and time of the last line, if it was a progress line.
    last_progress: Option<(&'static str, Instant)>,
    /// The number of commands applied to the target.
    pub commands: u64,
    /// The number of keys copied individually with DUMP.
    pub copied_keys: u64,
}

impl Output {
    pub fn new(is_json: bool) -> Self {
        Self {
            is_json,
            last_progress: None,
            commands: 0,
            copied_keys: 0,
        }
    }

    /// Prints `text`, or in JSON mode an object with `phase`, `text` and `fields`.
    pub fn event(&mut self, phase: &str, text: &str, mut fields: Value) {
        fields["phase"] = phase.into();
        fields["message"] = text.into();
        let overwrites_progress = self.last_progress.take().is_some() && io::stdout().is_terminal();
        let erase = if overwrites_progress { ERASE_LINE } else { "" };
        // Replication continues even if standard output is closed.
        let _ = match self.is_json {
            true => writeln!(io::stdout(), "{fields}"),
            false => writeln!(io::stdout(), "{erase}{text}"),
        };
    }

    pub fn message(&mut self, phase: &str, text: &str) {
        self.event(phase, text, json!({}));
    }

    fn progress(&mut self, phase: &'static str, text: &str, fields: Value) {
        let is_due =
            |(last, at): (&str, Instant)| last != phase || at.elapsed() >= PROGRESS_INTERVAL;
        if self.last_progress.is_none_or(is_due) {
            self.event(phase, &format!("{phase}: {text}"), fields);
            self.last_progress = Some((phase, Instant::now()));
        }
    }

    /// Reports the progress of a full copy.
    pub fn copy_progress(&mut self, keys: u64, total_keys: u64) {
        let text = format!("{keys} of about {}", count(total_keys.max(keys), "key"));
        let fields = json!({ "keys": keys, "of_keys": total_keys });
        self.progress("copying", &text, fields);
    }

    /// Reports the replication lag: the time that a write on the source takes to reach the target.
    pub fn lag(&mut self, phase: &'static str, lag: Duration) {
        let (lag_ms, commands, copied) = (lag.as_millis() as u64, self.commands, self.copied_keys);
        let text = format!(
            "lag {lag_ms} ms; {} applied, {} copied with DUMP",
            count(commands, "command"),
            count(copied, "key")
        );
        let fields = json!({ "lag_ms": lag_ms, "commands": commands, "dumped_keys": copied });
        self.progress(phase, &text, fields);
    }

    /// Prints the result of a takeover. Fails if any keys or their data were skipped.
    pub fn summary(&mut self, summary: &Summary, args: &FollowArgs) -> Result<(), CliError> {
        let (keys, source_keys) = (summary.keys, summary.source_keys);
        let (takeover_ms, at) = (summary.takeover_ms, &args.at);
        let mut lines = vec![
            format!("Takeover completed in {takeover_ms} ms. Point your clients at {at} now."),
            format!(
                "Keys: {keys} on the target, {source_keys} on the source (both counts may include expired keys)."
            ),
        ];
        for (label, count) in &summary.skipped {
            lines.push(format!("Skipped: {} ({count}).", describe_skipped(label)));
        }
        lines.extend(summary.undo.iter().map(|undo| {
            format!(
                "The source still rejects writes. To allow them again, run on the source: {undo}"
            )
        }));
        self.event("taken over", &lines.join("\n"), json!(summary));
        match summary.incomplete {
            false => Ok(()),
            true => Err(CliError::incomplete(
                format!("{at} has taken over, but some data was skipped"),
                "review the skipped items in the output before decommissioning the source",
            )),
        }
    }
}
