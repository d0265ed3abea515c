//! What `trilith follow` prints: events as they happen, and its progress once a second.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use trilith::restore::describe_skipped;
use trilith::sorted::SortedMap;

use super::FollowArgs;
use crate::operate::{Problem, count};

const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// Takes a terminal's cursor to the line above, and empties that.
const ERASE_LINE: &str = "\x1b[A\x1b[2K";

/// What a takeover has come to.
#[derive(Clone, Serialize, Deserialize)]
pub struct Summary {
    pub keys: u64,
    pub source_keys: u64,
    /// From the fence until the target had everything.
    pub takeover_ms: u64,
    pub skipped: SortedMap<String, u64>,
    /// Whether keys or their data are among what was skipped.
    #[serde(default)]
    pub incomplete: bool,
    /// The command that removes the fence, if there is one.
    pub undo: Option<String>,
}

/// See the module.
pub struct Output {
    in_json: bool,
    /// The phase and the time of the last line, if that was one of progress.
    progress: Option<(&'static str, Instant)>,
    /// Commands that were applied.
    pub commands: u64,
    /// Keys that were copied one by one.
    pub copied: u64,
}

impl Output {
    pub fn new(in_json: bool) -> Self {
        Self {
            in_json,
            progress: None,
            commands: 0,
            copied: 0,
        }
    }

    /// Prints a sentence, or an object with it and with `fields`.
    pub fn event(&mut self, phase: &str, text: &str, mut fields: Value) {
        fields["phase"] = phase.into();
        fields["message"] = text.into();
        let replaces = self.progress.take().is_some() && io::stdout().is_terminal();
        // Following goes on without a reader of its output.
        let _ = match self.in_json {
            true => writeln!(io::stdout(), "{fields}"),
            false => writeln!(
                io::stdout(),
                "{}{text}",
                if replaces { ERASE_LINE } else { "" }
            ),
        };
    }

    pub fn note(&mut self, phase: &str, text: &str) {
        self.event(phase, text, json!({}));
    }

    fn progress(&mut self, phase: &'static str, text: &str, fields: Value) {
        if self
            .progress
            .is_none_or(|(before, at)| before != phase || at.elapsed() >= PROGRESS_EVERY)
        {
            self.event(phase, &format!("{phase}: {text}"), fields);
            self.progress = Some((phase, Instant::now()));
        }
    }

    /// The progress of a full copy.
    pub fn copying(&mut self, keys: u64, of_keys: u64) {
        let text = format!("{keys} of about {}", count(of_keys.max(keys), "key"));
        self.progress(
            "copying",
            &text,
            json!({ "keys": keys, "of_keys": of_keys }),
        );
    }

    /// How long a write of the source takes to get to the target.
    pub fn lag(&mut self, phase: &'static str, lag: Duration) {
        let (lag_ms, commands, copied) = (lag.as_millis() as u64, self.commands, self.copied);
        let text = format!(
            "lag {lag_ms} ms; {} applied, {} copied with DUMP",
            count(commands, "command"),
            count(copied, "key")
        );
        self.progress(
            phase,
            &text,
            json!({ "lag_ms": lag_ms, "commands": commands, "dumped_keys": copied }),
        );
    }

    /// Prints the result of a takeover. Fails if the target lacks something that the source has.
    pub fn summary(&mut self, summary: &Summary, args: &FollowArgs) -> Result<(), Problem> {
        let Summary {
            keys,
            source_keys,
            takeover_ms,
            ..
        } = summary;
        let mut lines = vec![
            format!(
                "Takeover completed in {takeover_ms} ms. Point your clients at {} now.",
                args.at
            ),
            format!(
                "Keys: {keys} on the target, {source_keys} on the source (both counts may include expired keys)."
            ),
        ];
        lines.extend(
            summary
                .skipped
                .iter()
                .map(|(what, count)| format!("Skipped: {} ({count}).", describe_skipped(what))),
        );
        lines.extend(summary.undo.iter().map(|undo| {
            format!(
                "The source still rejects writes. To allow them again, run on the source: {undo}"
            )
        }));
        self.event("taken over", &lines.join("\n"), json!(summary));
        match summary.incomplete {
            false => Ok(()),
            true => Err(Problem::incomplete(
                format!("{} has taken over, but some data was skipped", args.at),
                "review the skipped items in the output before decommissioning the source",
            )),
        }
    }
}
