//! What came from which node, for people and for programs.

use serde_json::{Value, json};
use trilith::restore::Report;

use super::{Archive, Plan};
use crate::operate::count;
use crate::operate::table::{Paint, Table, plain};
use crate::timestamp;

/// For people. `where_to` is said behind "restored".
pub fn text(plan: &Plan, report: &Report, keys: u64, where_to: &str) -> String {
    let moment = match plan.wanted.to {
        Some(to) => format!("as of {}", timestamp::show(to)),
        None => "at its latest state".to_owned(),
    };
    let keys = count(keys, "key");
    let mut text = format!("Restored the cluster {moment} {where_to}: {keys}.\n");
    if let Some(last) = report.last_timestamp {
        text.push_str(&format!("Last write: {}.\n", timestamp::show(last)));
    }
    let mut table = Table::new(&["archive", "node", "#ranges", "covers from", "to"]);
    for (archive, ranges) in plan.archives.iter().zip(&plan.gathered.by_archive) {
        let (from, to) = times(archive);
        let or_blank =
            |second: Option<u64>| plain(second.map_or_else(String::new, timestamp::show));
        table.row(vec![
            plain(archive.directory.display()),
            plain(node(archive)),
            plain(ranges.len()),
            or_blank(from),
            or_blank(to),
        ]);
    }
    text.push_str(&table.text(Paint::for_stdout()));
    if report.expired > 0 {
        let expired = count(report.expired, "expired key");
        text.push_str(&format!("Skipped {expired}.\n"));
    }
    for remark in &plan.remarks {
        text.push_str(remark);
        text.push('\n');
    }
    text
}

/// For programs.
pub fn json(plan: &Plan, report: &Report, keys: u64) -> Value {
    let archives = plan.archives.iter().zip(&plan.gathered.by_archive);
    let archives = archives.map(|(archive, ranges)| {
        let (from, to) = times(archive);
        json!({
            "from": archive.directory.display().to_string(),
            "node": node(archive),
            "ranges": ranges,
            "covers": { "from": from, "to": to },
        })
    });
    json!({
        "to": plan.wanted.to,
        "keys": keys,
        "expired": report.expired,
        "last": report.last_timestamp,
        "ranges": usize::from(plan.mode.range_count()) - plan.gathered.missing.len(),
        "missing": plan.gathered.missing,
        "behind": plan.gathered.behind,
        "remarks": plan.remarks,
        "archives": archives.collect::<Value>(),
    })
}

fn node(archive: &Archive) -> String {
    let node = archive.origin.node;
    node.map_or_else(String::new, |node| format!("{node:016x}"))
}

/// The first and the last second that an archive tells of.
fn times(archive: &Archive) -> (Option<u64>, Option<u64>) {
    let covered = archive.survey.covered();
    (
        covered.first().map(|covered| covered.from),
        archive.survey.last_timestamp(),
    )
}
