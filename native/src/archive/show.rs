//! What was done and found, for people and for programs.

use std::io::{self, Write};

use serde_json::{Value, json};
use trilith::Runtime;
use trilith::archive::aof::TimeSpan;
use trilith::restore::{FileFormat, FileReport, Inventory, Report, describe_skipped};
use trilith::ring::Mode;

use super::source::Source;
use crate::NativeRuntime;
use crate::operate::count;
use crate::operate::table::{Cell, Paint, Table, Tone, plain};
use crate::server::format_size;
use crate::timestamp;

/// An archive may come from another machine, whose clock differs a little.
const CLOCK_SKEW_SECONDS: u64 = 60;

/// Warns on standard error if an archive ends in the future. Its timestamps never decrease, so a clock that was briefly
/// ahead hides all later writes from point-in-time restores.
pub fn warn_of_future_timestamps(source: &Source, survey: &Inventory) {
    let limit = NativeRuntime::new().wall_ms() / 1000 + CLOCK_SKEW_SECONDS;
    let Some(last) = survey.last_timestamp().filter(|last| *last > limit) else {
        return;
    };
    let _ = writeln!(
        io::stderr(),
        "trilith: warning: {} ends in the future, at {}. If the node's clock was ahead, all later writes have that \
         timestamp, and a restore to an earlier time omits them. To record correct times again, correct the clock, \
         send the node COMPACT, stop it, move its archive directory elsewhere, and start the node. Keep the old \
         archive for restores to earlier times.",
        source.path().display(),
        timestamp::show(last)
    );
}

/// Covered seconds in words; empty if there are none.
pub fn covered(all: &[TimeSpan]) -> String {
    let each = all.iter();
    let each: Vec<String> = each
        .map(|covered| {
            format!(
                "{} to {}",
                timestamp::show(covered.from),
                timestamp::show(covered.to)
            )
        })
        .collect();
    each.join(", and ")
}

/// Covered seconds for programs.
pub fn covered_json(all: &[TimeSpan]) -> Value {
    let one = |covered: &TimeSpan| json!({ "from": covered.from, "to": covered.to });
    all.iter().map(one).collect()
}

/// What came from where.
pub fn report(source: &Source, report: &Report, keys: u64, where_to: &str) -> String {
    let mut text = format!(
        "Loaded {} {where_to}: {}.\n",
        source.path().display(),
        count(keys, "key")
    );
    if let Some(last) = report.last_timestamp {
        text.push_str(&format!("Last write: {}.\n", timestamp::show(last)));
    }
    if !report.covered.is_empty() {
        text.push_str(&format!(
            "Restorable times: {}.\n",
            covered(&report.covered)
        ));
    }
    let mut table = Table::new(&[
        "file",
        "kind",
        "#keys/commands",
        "#bytes",
        "from",
        "to",
        "note",
    ]);
    for file in &report.files {
        let (from, to) = moments(file.times);
        table.row(vec![
            plain(name(file)),
            plain(holds(file)),
            plain(file.items),
            plain(format_size(file.bytes)),
            plain(from),
            plain(to),
            note(file),
        ]);
    }
    match source {
        Source::Backup(_) => {
            let files = count(report.files.len() as u64, "file");
            text.push_str(&format!("Loaded {files}.\n"));
        }
        _ => text.push_str(&table.text(Paint::for_stdout())),
    }
    if report.expired > 0 {
        let expired = count(report.expired, "expired key");
        text.push_str(&format!("Skipped {expired}.\n"));
    }
    for (what, count) in report.skipped() {
        let what = describe_skipped(&what);
        text.push_str(&format!("Skipped: {what} ({count}).\n"));
    }
    text
}

/// A time from and one to, if they are known.
pub fn moments(times: Option<(u64, u64)>) -> (String, String) {
    times.map_or_else(Default::default, |(from, to)| {
        (timestamp::show(from), timestamp::show(to))
    })
}

fn name(file: &FileReport) -> String {
    match &file.object {
        trilith::Object::Archive(name) => name.to_string(),
        other => other.to_string(),
    }
}

fn holds(file: &FileReport) -> &'static str {
    match file.format {
        FileFormat::Rdb { .. } => "snapshot",
        FileFormat::Aof => "commands",
    }
}

fn note(file: &FileReport) -> Cell {
    if let Some(torn) = file.torn {
        let text = format!(
            "{} at byte {}: ignored the last {} bytes",
            torn.tear.describe(),
            torn.offset,
            torn.bytes
        );
        return Cell::new(text, Tone::Warn);
    }
    match (file.cutoff, file.format) {
        (Some(cut), _) => plain(format!("stopped at byte {cut} (restore point)")),
        (
            None,
            FileFormat::Rdb {
                has_checksum: false,
            },
        ) => plain("no checksum"),
        _ => plain(""),
    }
}

/// What came from where, for programs.
pub fn report_json(source: &Source, mode: Mode, report: &Report, keys: u64) -> Value {
    let file = |file: &FileReport| {
        json!({
            "file": name(file),
            "holds": holds(file),
            "items": file.items,
            "bytes": file.bytes,
            "from": file.times.map(|(from, _)| from),
            "to": file.times.map(|(_, to)| to),
            "torn": file.torn.map(|torn| json!({
                "offset": torn.offset,
                "bytes": torn.bytes,
                "why": torn.tear.name(),
            })),
            "cut": file.cutoff,
        })
    };
    json!({
        "source": source.path().display().to_string(),
        "keys": keys,
        "expired": report.expired,
        "last": report.last_timestamp,
        "covered": covered_json(&report.covered),
        "skipped": report.skipped(),
        "missing_ranges": match source {
            Source::Backup(_) => Value::Array(Vec::new()),
            _ => json!(report.missing_ranges(mode)),
        },
        "files": report.files.iter().map(file).collect::<Value>(),
    })
}
