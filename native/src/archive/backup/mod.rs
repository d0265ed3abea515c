//! `trilith backup`: all keys of a cluster, each range at an index that is stated, in files that Redis reads.
//!
//! ```text
//! DIR/manifest.json              what is there; written last
//! DIR/ranges/RANGE-INDEX.rdb     the keys of a range
//! DIR/ranges/0-INDEX-SPAN.rdb    in standalone mode, a span of them
//! ```
//!
//! A range comes from any node that can show that its replica has everything that was acknowledged (`RING BACKUP`).
//! A lone node gives all ranges as of one moment, as its transactions span ranges. What has not changed since the backup
//! before is linked from there.

mod apply;
mod check;
pub mod fuzz;
mod holders;
mod job;
mod libraries;
mod load;
mod manifest;
mod previous;
mod settings;
mod spans;
mod target;
mod transfer;

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use trilith::Runtime;
use trilith::ring::Mode;

use super::args::BackupArgs;
use crate::NativeRuntime;
use crate::operate::{Problem, count, put_out};
use crate::server::format_size;

pub use apply::carried;
pub use check::check;
pub use load::load;
pub use target::is_backup;

use holders::Holders;
use job::{Job, Origin};
use manifest::{Manifest, RangeFile};
use previous::{Previous, Taken};
use settings::Settings;
use spans::Spans;
use target::Target;

const NOT_ONE_MOMENT: &str = "The backup is NOT a single point-in-time snapshot and may contain part of a \
    concurrent transaction: the node runs an older version, or another node has joined it.";

/// Runs `trilith backup` and prints the report.
///
/// # Errors
/// A range cannot be read or a file cannot be written. No manifest is written in that case.
pub fn backup(args: &BackupArgs) -> Result<(), Problem> {
    let (begun, began) = (NativeRuntime::new().wall_ms(), Instant::now());
    let address = args.address();
    let (holders, status) = Holders::ask(&address)?;
    let previous = match (&args.from_last, args.full) {
        (_, true) => None,
        (Some(folder), _) => Some(Previous::of(folder)?),
        (None, _) => Previous::beside(&args.to),
    };
    let target = Target::open(&args.to)?;
    let settings = Settings::ask(&address, &status);
    let mut remarks = settings.remarks.clone();
    let done = match status.mode {
        Mode::Standalone => {
            Spans::new(&holders, &target, previous.as_ref(), args.file_size).read()?
        }
        Mode::Cluster => {
            let job = Job::new(&holders, &target, previous.as_ref());
            let is_alone = status.members.len() == 1;
            if !(is_alone && job.read_at_one_moment(&address)?) {
                job.read_each_range(args.parallel)?;
                remarks.extend(is_alone.then(|| NOT_ONE_MOMENT.to_owned()));
            }
            job.finish()
        }
    };
    // A backup that was resumed has the state of its first attempt.
    let first_span = done.first().and_then(|(file, _)| file.span.as_ref());
    let begun = first_span.map_or(begun, |span| span.begun_ms.min(begun));
    let summary = Summary::of(&done, previous.as_ref().map(|previous| &*previous.folder));
    let files = done.into_iter().map(|(file, _)| file).collect();
    let mut manifest = Manifest {
        moving: Some(status.moving),
        map_version: status.version,
        n: status.quorum.n,
        w: status.quorum.w,
        r: status.quorum.r,
        ..Manifest::new(begun, NativeRuntime::new().wall_ms(), files)
    };
    settings.write(&args.to, &mut manifest)?;
    remarks.extend(libraries::write(&address, &args.to, &mut manifest)?);
    target.finish(&manifest)?;
    put_out(match args.json {
        true => {
            let mut json = summary.json(args, &manifest, began.elapsed());
            json["remarks"] = json!(remarks);
            json.to_string()
        }
        false => summary.text(args, &manifest, began.elapsed()) + &remarks.join("\n"),
    })
}

/// The mode of the cluster whose backup this is, if its manifest can be read.
pub fn mode_of(folder: &Path) -> Option<Mode> {
    Some(Manifest::read(folder).ok()?.mode)
}

/// How many ranges came from somewhere, and their bytes.
#[derive(Clone, Copy, Default)]
struct Count {
    ranges: u64,
    bytes: u64,
}

/// What came from where.
struct Summary<'a> {
    transferred: Count,
    linked: Count,
    copied: Count,
    earlier: Count,
    previous: Option<&'a Path>,
}

impl<'a> Summary<'a> {
    fn of(done: &[(RangeFile, Origin)], previous: Option<&'a Path>) -> Self {
        let count = |wanted: Origin| {
            let files = done.iter().filter(|(_, origin)| *origin == wanted);
            files.fold(Count::default(), |sum, (file, _)| Count {
                ranges: sum.ranges + 1,
                bytes: sum.bytes + file.bytes,
            })
        };
        Self {
            transferred: count(Origin::Node),
            linked: count(Origin::Before(Taken::Linked)),
            copied: count(Origin::Before(Taken::Copied)),
            earlier: count(Origin::Attempt),
            previous,
        }
    }

    fn text(&self, args: &BackupArgs, manifest: &Manifest, took: Duration) -> String {
        let mut text = format!(
            "Backed up {} in {} to {} ({}, {:.1} s).\n",
            count(manifest.keys(), "key"),
            manifest.count_files(manifest.ranges.len() as u64),
            args.to.display(),
            format_size(manifest.bytes()),
            took.as_secs_f64(),
        );
        let before = self.previous.map(|folder| folder.display().to_string());
        let before = before.unwrap_or_default();
        for (part, how) in [
            (self.transferred, "transferred from the cluster".to_owned()),
            (self.linked, format!("unchanged, hard-linked from {before}")),
            (self.copied, format!("unchanged, copied from {before}")),
            (
                self.earlier,
                "reused from an interrupted attempt".to_owned(),
            ),
        ] {
            if part.ranges > 0 {
                let ranges = manifest.count_files(part.ranges);
                text.push_str(&format!("{ranges} ({}) {how}.\n", format_size(part.bytes)));
            }
        }
        if let Some(users) = &manifest.users {
            text.push_str(&format!(
                "The backup includes the cluster settings and {}.\n",
                crate::operate::count(users.users as u64, "user")
            ));
        }
        text
    }

    fn json(&self, args: &BackupArgs, manifest: &Manifest, took: Duration) -> serde_json::Value {
        let count = |count: Count| json!({ "ranges": count.ranges, "bytes": count.bytes });
        json!({
            "to": args.to.display().to_string(),
            "from_last": self.previous.map(|folder| folder.display().to_string()),
            "mode": manifest.mode,
            "ranges": manifest.mode.range_count(),
            "files": manifest.ranges.len(),
            "keys": manifest.keys(),
            "bytes": manifest.bytes(),
            "users": manifest.users.as_ref().map(|users| users.users),
            "transferred": count(self.transferred),
            "linked": count(self.linked),
            "copied": count(self.copied),
            "earlier": count(self.earlier),
            "seconds": took.as_secs_f64(),
        })
    }
}
