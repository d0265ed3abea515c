//! The recovery report: which archive files were loaded, and what was lost.

use std::path::Path;

use trilith::{Error, Object};
use trilith_cluster::restore::{FileFormat, FileReport, Recovery, Report};

use crate::embedded::files::archive_dir::ArchiveDir;
use crate::server::process::timestamp::format_time;

/// The details of a recovery that is about to complete.
pub(super) struct RecoverySummary<'a> {
    pub data: &'a Path,
    /// The subdirectory that holds the replaced files.
    pub quarantine_dir: &'a str,
    /// The error that made recovery necessary.
    pub cause: &'a Error,
    pub recovery: &'a Recovery<ArchiveDir>,
    pub loaded: &'a Report,
    /// The number of keys in the recovered store.
    pub keys: u64,
}

/// Formats the report. Its first line is a summary.
pub(super) fn render(summary: &RecoverySummary<'_>) -> String {
    let until = match summary.recovery.until() {
        Some(second) => format!("as of {}", format_time(second)),
        None => "as of an unknown time".to_owned(),
    };
    let (data, keys) = (summary.data.display(), summary.keys);
    let mut text =
        format!("Recovered the store in {data} from its archive: {keys} keys, {until}.\n");
    let mut line = |label: &str, value: &str| text.push_str(&format!("  {label:<9}{value}\n"));
    line("cause", &summary.cause.to_string());
    for file in &summary.loaded.files {
        line("loaded", &describe_file(file));
    }
    for unused in summary.recovery.skipped() {
        let from = unused.offset.map(|offset| format!(" from offset {offset}"));
        let from = from.unwrap_or_default();
        let (name, reason) = (name(&unused.object), &unused.reason);
        line("not used", &format!("{name}{from}: {reason}"));
    }
    let expired = summary.loaded.expired;
    if expired > 0 {
        let value = format!("{expired} keys whose TTL has since expired");
        line("expired", &value);
    }
    for (item, count) in summary.loaded.skipped() {
        line("skipped", &format!("{item} ({count} times)"));
    }
    if !summary.loaded.libraries.is_recorded() {
        let value = "function libraries: neither cluster.json nor the archive records them";
        line("skipped", value);
    }
    let lost = match summary.recovery.is_complete() {
        true => {
            "writes that had not reached the archive when the node stopped (by default, the last second)"
        }
        false => "writes after that time, and any that are only in the files listed as not used",
    };
    line("lost", lost);
    let old_data = format!(
        "{data}/{}: the previous files and this report; delete it when no longer needed",
        summary.quarantine_dir
    );
    line("old data", &old_data);
    text
}

fn name(object: &Object) -> String {
    match object {
        Object::Archive(name) => name.to_string(),
        other => other.to_string(),
    }
}

fn describe_file(file: &FileReport) -> String {
    let (items, checksum_note) = match file.format {
        FileFormat::Rdb { has_checksum: true } => ("keys", ""),
        FileFormat::Rdb { .. } => ("keys", ", no checksum"),
        FileFormat::Aof => ("commands", ""),
    };
    let times = match file.times {
        Some((from, to)) if from == to => format!(", at {}", format_time(to)),
        Some((from, to)) => format!(", from {} to {}", format_time(from), format_time(to)),
        None => String::new(),
    };
    let name = name(&file.object);
    format!("{name}: {} {items}{times}{checksum_note}", file.items)
}
