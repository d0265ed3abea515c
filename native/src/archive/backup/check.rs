//! `trilith check-archive` on a backup.

use std::path::Path;

use serde_json::{Value, json};
use trilith::sorted::SortedMap;

use super::load::{Checked, check_files};
use super::manifest::Manifest;
use super::settings::{self, without_passwords};
use crate::block_on;
use crate::operate::table::{Cell, Paint, Table, Tone, plain};
use crate::operate::{Problem, count, put_out};
use crate::server::format_size;
use crate::timestamp;

/// Says whether every range is there and sound.
///
/// # Errors
/// What is wrong with it.
pub fn check(folder: &Path, in_json: bool) -> Result<(), Problem> {
    let manifest = Manifest::read(folder)?;
    let checked = block_on(check_files(folder, &manifest));
    let users = settings::read(folder, &manifest);
    let known = users.clone().ok().flatten().unwrap_or_default();
    put_out(match in_json {
        true => json_of(folder, &manifest, &checked, &known).to_string(),
        false => text_of(folder, &manifest, &checked, &known),
    })?;
    super::libraries::read(folder, &manifest)?;
    if let Err(why) = users {
        return Err(Problem::failed(
            format!("the backup's users file is missing or corrupt: {why}"),
            "restore it from another copy of the backup, or skip it with trilith import --users no",
        ));
    }
    match checked.iter().filter(|file| file.error.is_some()).count() {
        0 => Ok(()),
        count => Err(Problem::failed(
            format!(
                "the backup is corrupt: {count} of {} files failed the check",
                checked.len()
            ),
            "restore these files from another copy of the backup, or use another backup; intact files can be \
             loaded one by one with trilith import",
        )),
    }
}

fn text_of(
    folder: &Path,
    manifest: &Manifest,
    checked: &[Checked<'_>],
    users: &SortedMap<String, String>,
) -> String {
    let mut text = format!(
        "{}: backup of {}, {}, {}.\nStarted {}, finished {}.\n",
        folder.display(),
        manifest.count_files(manifest.ranges.len() as u64),
        count(manifest.keys(), "key"),
        format_size(manifest.bytes()),
        timestamp::show(manifest.begun_ms / 1000),
        timestamp::show(manifest.ended_ms / 1000),
    );
    let mut table = Table::new(&["#range", "file", "#index", "#keys", "#bytes", "status"]);
    let mut any = false;
    for Checked { file, error } in checked {
        let Some(error) = error else { continue };
        any = true;
        table.row(vec![
            plain(file.range),
            plain(&file.file),
            plain(file.index),
            plain(file.keys),
            plain(format_size(file.bytes)),
            Cell::new(error, Tone::Bad),
        ]);
    }
    match any {
        true => text.push_str(&table.text(Paint::for_stdout())),
        false => text.push_str("All range files are intact; checksums OK.\n"),
    }
    text.push_str(&format!(
        "Mode: {}.\nReplication: N={}, W={}, R={}.\n",
        manifest.mode, manifest.n, manifest.w, manifest.r
    ));
    for (name, value) in &manifest.config {
        text.push_str(&format!("Setting {name}: {value:?}.\n"));
    }
    for (name, rules) in users {
        text.push_str(&format!("User {name}: {}\n", without_passwords(rules)));
    }
    text
}

fn json_of(
    folder: &Path,
    manifest: &Manifest,
    checked: &[Checked<'_>],
    users: &SortedMap<String, String>,
) -> Value {
    let shown = |(name, rules): (&String, &String)| (name.clone(), without_passwords(rules));
    let users: SortedMap<String, String> = users.iter().map(shown).collect();
    let file = |checked: &Checked<'_>| {
        let file = checked.file;
        json!({
            "range": file.range,
            "file": file.file,
            "term": file.term,
            "index": file.index,
            "time_ms": file.time_ms,
            "keys": file.keys,
            "bytes": file.bytes,
            "error": checked.error,
        })
    };
    json!({
        "backup": folder.display().to_string(),
        "mode": manifest.mode,
        "begun_ms": manifest.begun_ms,
        "ended_ms": manifest.ended_ms,
        "keys": manifest.keys(),
        "bytes": manifest.bytes(),
        "quorum": { "n": manifest.n, "w": manifest.w, "r": manifest.r },
        "moving": manifest.moving,
        "config": manifest.config,
        "users": users,
        "ranges": checked.iter().map(file).collect::<Value>(),
    })
}
