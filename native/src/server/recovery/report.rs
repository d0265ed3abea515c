//! What came from where, for an operator that asks what was lost.

use std::path::Path;

use trilith::restore::{FileFormat, FileReport, Recovery, Report};
use trilith::{Error, Object};

use crate::files::folder::Folder;
use crate::timestamp;

/// A recovery that is about to be complete.
pub(super) struct Recovered<'a> {
    /// The directory of the store.
    pub data: &'a Path,
    /// The folder in it that has what was there before.
    pub aside: &'a str,
    /// Why there had to be one.
    pub why: &'a Error,
    /// What was found in the archive.
    pub recovery: &'a Recovery<Folder>,
    /// What was loaded of it.
    pub loaded: &'a Report,
    /// How many keys that made.
    pub keys: u64,
}

/// In lines; the first one says the most.
pub(super) fn text(of: &Recovered<'_>) -> String {
    let until = match of.recovery.until() {
        Some(second) => format!("as of {}", timestamp::show(second)),
        None => "as of an unknown time".to_owned(),
    };
    let data = of.data.display();
    let mut text = format!(
        "Recovered the store in {data} from its archive: {} keys, {until}.\n",
        of.keys
    );
    let mut line = |what: &str, said: &str| text.push_str(&format!("  {what:<9}{said}\n"));
    line("cause", &of.why.to_string());
    for file in &of.loaded.files {
        line("loaded", &came_from(file));
    }
    for passed in of.recovery.skipped() {
        let from = passed.offset.map(|offset| format!(" from offset {offset}"));
        let from = from.unwrap_or_default();
        line(
            "not used",
            &format!("{}{from}: {}", name(&passed.object), passed.reason),
        );
    }
    if of.loaded.expired > 0 {
        line(
            "expired",
            &format!("{} keys whose TTL has since expired", of.loaded.expired),
        );
    }
    for (what, count) in of.loaded.skipped() {
        line("skipped", &format!("{what} ({count} times)"));
    }
    if !of.loaded.libraries.is_recorded() {
        line(
            "skipped",
            "function libraries: neither cluster.json nor the archive records them",
        );
    }
    line(
        "lost",
        match of.recovery.is_complete() {
            true => {
                "writes that had not reached the archive when the node stopped (by default, the last second)"
            }
            false => {
                "writes after that time, and any that are only in the files listed as not used"
            }
        },
    );
    line(
        "old data",
        &format!(
            "{data}/{}: the previous files and this report; delete it when no longer needed",
            of.aside
        ),
    );
    text
}

fn name(object: &Object) -> String {
    match object {
        Object::Archive(name) => name.to_string(),
        other => other.to_string(),
    }
}

fn came_from(file: &FileReport) -> String {
    let (items, checked) = match file.format {
        FileFormat::Rdb { has_checksum: true } => ("keys", ""),
        FileFormat::Rdb {
            has_checksum: false,
        } => ("keys", ", no checksum"),
        FileFormat::Aof => ("commands", ""),
    };
    let times = match file.times {
        Some((from, to)) if from == to => format!(", at {}", timestamp::show(to)),
        Some((from, to)) => format!(
            ", from {} to {}",
            timestamp::show(from),
            timestamp::show(to)
        ),
        None => String::new(),
    };
    format!(
        "{}: {} {items}{times}{checked}",
        name(&file.object),
        file.items
    )
}
