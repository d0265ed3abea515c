//! `trilith check-archive`.

use serde_json::{Value, json};
use trilith::archive::aof::Scan;
use trilith::restore::{
    AofDir, FileSummary, Inventory, ScanDepth, Truncation, describe_skipped, inspect,
    truncate_tail, valid_len,
};
use trilith::ring::Mode;
use trilith::{ErrorKind, Object, Reader as _, Result, Storage};

use super::args::CheckArchiveArgs;
use super::backup;
use super::progress::Bar;
use super::restore::failed;
use super::show;
use super::source::Source;
use crate::block_on;
use crate::files::folder::Folder;
use crate::operate::table::{Cell, Paint, Table, Tone, plain};
use crate::operate::{Problem, count, put_out};
use crate::server::format_size;

/// What was found in one file.
struct Checked {
    name: String,
    kind: &'static str,
    bytes: u64,
    found: Result<FileSummary>,
    /// Whether it is the newest, whose tail may be torn.
    is_newest: bool,
    mended: Option<Truncation>,
}

/// What was found in one place.
struct Place {
    source: Source,
    mode: Mode,
    files: Vec<Checked>,
    survey: Option<Inventory>,
}

/// Runs `trilith check-archive` and prints the report.
///
/// # Errors
/// A file is corrupt, torn, unreadable or in a newer format.
pub fn check(args: &CheckArchiveArgs) -> Result<(), Problem> {
    let sources = Source::all(&args.path)?;
    if sources.is_empty() {
        // This fails, and its error says which paths can be checked.
        Source::find(&args.path)?;
    }
    if let [Source::Backup(folder)] = &sources[..] {
        return backup::check(folder, args.json);
    }
    let mut places = Vec::new();
    for source in sources {
        places.push(block_on(look(source, args.fix))?);
    }
    put_out(match args.json {
        true => places.iter().map(place_json).collect::<Value>().to_string(),
        false => places.iter().map(place_text).collect::<Vec<_>>().join("\n"),
    })?;
    let all = || places.iter().flat_map(|place| &place.files);
    let damaged = all().filter(|file| file.is_damaged()).count();
    let torn = all().filter(|file| file.is_torn()).count();
    let newer = all()
        .filter(|file| file.has_error(ErrorKind::Newer))
        .count();
    let ends_in_damage = all().any(Checked::ends_in_damage);
    match (damaged, torn) {
        (0, _) if newer > 0 => Err(Problem::failed(
            format!(
                "found {} in a newer format than this version can read",
                count(newer as u64, "file")
            ),
            "upgrade Trilith, or have the source server write an older format",
        )),
        (0, 0) => Ok(()),
        (0, _) => Err(Problem::failed(
            "the newest AOF has a torn tail (an incomplete write, typically left by a crash)",
            format!(
                "the tail is ignored when the file is loaded; to truncate it, run: trilith check-archive --fix {}",
                args.path.display()
            ),
        )),
        _ if ends_in_damage => Err(Problem::failed(
            format!("found {}", count(damaged as u64, "corrupt file")),
            format!(
                "restore to an earlier time with trilith restore --to, or use another copy of the archive; to \
                 truncate the newest AOF at the corruption and save the rest to a separate file, run: trilith \
                 check-archive --fix {}",
                args.path.display()
            ),
        )),
        _ => Err(Problem::failed(
            format!("found {}", count(damaged as u64, "corrupt file")),
            "restore to an earlier time with trilith restore --to, or use another copy of the archive",
        )),
    }
}

async fn look(source: Source, mends: bool) -> Result<Place, Problem> {
    let (folder, object) = source.open()?;
    let (mut files, mut survey) = (Vec::new(), None);
    let bar = Bar::new("Reading");
    if let Source::Log(_) = source {
        let fail = |error| failed(&source, &error);
        let log = AofDir::open(folder.clone(), object).await.map_err(fail)?;
        let found = log
            .scan(ScanDepth::Full, None, |progress| bar.show(progress))
            .await;
        let found = found.map_err(fail)?;
        let newest = log.manifest().incrementals.last();
        for surveyed in &found.files {
            files.push(Checked {
                name: surveyed.file.name.clone(),
                kind: match surveyed.file.kind {
                    trilith::archive::aof::Kind::Base => "base",
                    trilith::archive::aof::Kind::Incremental => "incremental",
                    trilith::archive::aof::Kind::History => "replaced",
                },
                bytes: surveyed.bytes,
                found: surveyed.summary.clone(),
                is_newest: newest == Some(&surveyed.file),
                mended: None,
            });
        }
        survey = Some(found);
    } else {
        let reader = folder.open(object.clone()).await;
        let reader = reader.map_err(|error| failed(&source, &error))?;
        let is_rdb = matches!(source, Source::Rdb(_));
        let of_bytes = reader.len();
        let tell = |bytes| {
            bar.show(trilith::restore::Progress {
                bytes,
                total_bytes: of_bytes,
                items: 0,
            });
        };
        files.push(Checked {
            name: name_of(&object),
            kind: if is_rdb { "snapshot" } else { "commands" },
            bytes: of_bytes,
            found: inspect(reader, object, is_rdb, tell).await,
            is_newest: true,
            mended: None,
        });
    }
    drop(bar);
    if let Some(survey) = &survey {
        show::warn_of_future_timestamps(&source, survey);
    }
    if mends {
        for file in &mut files {
            mend_file(&source, &folder, file).await?;
        }
    }
    Ok(Place {
        mode: source.mode().await,
        source,
        files,
        survey,
    })
}

fn name_of(object: &Object) -> String {
    match object {
        Object::Archive(name) => name.to_string(),
        other => other.to_string(),
    }
}

async fn mend_file(source: &Source, folder: &Folder, file: &mut Checked) -> Result<(), Problem> {
    let fail = |error| failed(source, &error);
    let object = Object::Archive(file.name.as_str().into());
    let whole = if file.is_torn() {
        file.commands().map_or(0, |scan| scan.valid_len)
    } else if file.ends_in_damage() {
        let reader = folder.open(object.clone()).await.map_err(fail)?;
        let sound = valid_len(reader, object.clone()).await;
        // Nothing is cut from a file that is no log from its first byte on.
        match sound {
            Ok(sound) if sound > 0 => sound,
            _ => return Ok(()),
        }
    } else {
        return Ok(());
    };
    let mended = truncate_tail(folder, object, whole).await;
    file.mended = Some(mended.map_err(|error| failed(source, &error))?);
    Ok(())
}

impl Checked {
    fn commands(&self) -> Option<&Scan> {
        self.found.as_ref().ok()?.commands.as_ref()
    }

    fn has_tear(&self) -> bool {
        self.commands().is_some_and(|scan| scan.torn_tail.is_some())
    }

    /// Whether its tail is torn as a crash leaves it.
    fn is_torn(&self) -> bool {
        self.is_newest && self.has_tear() && self.mended.is_none()
    }

    fn has_error(&self, kind: ErrorKind) -> bool {
        self.found.as_ref().is_err_and(|error| error.kind() == kind)
    }

    /// Whether it is the newest file of commands, and something in it is none.
    fn ends_in_damage(&self) -> bool {
        let is_commands = matches!(self.kind, "incremental" | "commands");
        is_commands && self.is_newest && self.has_error(ErrorKind::Corrupt) && self.mended.is_none()
    }

    fn is_damaged(&self) -> bool {
        let is_mended = self.mended.is_some();
        let is_wrong = self.found.is_err() && !self.has_error(ErrorKind::Newer) && !is_mended;
        is_wrong || (self.has_tear() && !self.is_newest)
    }

    fn times(&self) -> Option<(u64, u64)> {
        let found = self.found.as_ref().ok()?;
        let snapshot = found
            .snapshot
            .as_ref()
            .and_then(|snapshot| snapshot.seconds);
        let commands = found.commands.as_ref().and_then(|scan| scan.time_span);
        commands.or(snapshot.map(|seconds| (seconds, seconds)))
    }

    fn state(&self) -> Cell {
        if let Some(mended) = &self.mended {
            let text = format!(
                "fixed: truncated {} bytes, saved in {}",
                mended.removed_bytes,
                name_of(&mended.saved_tail)
            );
            return Cell::new(text, Tone::Warn);
        }
        let found = match &self.found {
            Err(error) => return Cell::new(error, Tone::Bad),
            Ok(found) => found,
        };
        if let Some(scan) = &found.commands
            && let Some(tear) = scan.torn_tail
        {
            let text = format!(
                "{} at byte {} ({} bytes)",
                tear.describe(),
                scan.valid_len,
                self.bytes - scan.valid_len
            );
            return Cell::new(
                text,
                if self.is_newest {
                    Tone::Warn
                } else {
                    Tone::Bad
                },
            );
        }
        let snapshot = found
            .snapshot
            .as_ref()
            .and_then(|snapshot| snapshot.counts.as_ref());
        match (snapshot, &found.commands) {
            (Some(whole), _) if !whole.has_checksum => plain("OK, no checksum"),
            (Some(_), _) => Cell::new("OK, checksum verified", Tone::Good),
            (None, Some(scan)) if !scan.gaps.is_empty() => {
                Cell::new(format!("OK, gaps: {}", scan.gaps.len()), Tone::Warn)
            }
            _ => Cell::new("OK", Tone::Good),
        }
    }

    fn keys(&self) -> Option<u64> {
        let snapshot = self.found.as_ref().ok()?.snapshot.as_ref()?;
        Some(snapshot.counts.as_ref()?.keys)
    }
}

fn place_text(place: &Place) -> String {
    let mut text = format!("{}\n", place.source.path().display());
    let mut table = Table::new(&[
        "file",
        "kind",
        "#bytes",
        "#keys",
        "#commands",
        "from",
        "to",
        "status",
    ]);
    let or_blank =
        |number: Option<u64>| plain(number.map_or_else(String::new, |number| number.to_string()));
    for file in &place.files {
        let (from, to) = show::moments(file.times());
        table.row(vec![
            plain(&file.name),
            plain(file.kind),
            plain(format_size(file.bytes)),
            or_blank(file.keys()),
            or_blank(file.commands().map(|scan| scan.commands)),
            plain(from),
            plain(to),
            file.state(),
        ]);
    }
    text.push_str(&table.text(Paint::for_stdout()));
    if place.mode == Mode::Standalone {
        text.push_str("Written in standalone mode.\n");
    }
    for (what, count) in place.files.iter().flat_map(unsupported) {
        let what = describe_skipped(&what);
        text.push_str(&format!("Unsupported: {what} ({count}).\n"));
    }
    if let Some(survey) = &place.survey {
        let covered = show::covered(&survey.covered());
        text.push_str(&match covered.is_empty() {
            true => {
                "Point-in-time restore is not available; only the latest state can be restored.\n"
                    .to_owned()
            }
            false => format!("Restorable times: {covered}.\n"),
        });
    }
    text
}

fn unsupported(file: &Checked) -> Vec<(String, u64)> {
    let found = file.found.as_ref().ok();
    let snapshot = found.and_then(|found| found.snapshot.as_ref()?.counts.clone());
    snapshot.map_or_else(Vec::new, |whole| whole.unsupported.into_iter().collect())
}

fn place_json(place: &Place) -> Value {
    let file = |file: &Checked| {
        let times = file.times();
        let tear = file
            .commands()
            .and_then(|scan| Some((scan, scan.torn_tail?)));
        json!({
            "file": file.name,
            "kind": file.kind,
            "bytes": file.bytes,
            "keys": file.keys(),
            "commands": file.commands().map(|scan| scan.commands),
            "from": times.map(|(from, _)| from),
            "to": times.map(|(_, to)| to),
            "gaps": file.commands().map(|scan| scan.gaps.iter().map(|gap| gap.seconds).collect::<Vec<_>>()),
            "torn": tear.map(|(scan, tear)| json!({
                "offset": scan.valid_len,
                "bytes": file.bytes - scan.valid_len,
                "why": tear.name(),
            })),
            "mended": file.mended.as_ref().map(|mended| name_of(&mended.saved_tail)),
            "checksum": file.found.as_ref().ok().and_then(|found| Some(found.snapshot.as_ref()?.counts.as_ref()?.has_checksum)),
            "unsupported": unsupported(file).into_iter().map(|(what, count)| (what, Value::from(count))).collect::<serde_json::Map<_, _>>(),
            "error": file.found.as_ref().err().map(ToString::to_string),
            "newer": file.has_error(ErrorKind::Newer),
        })
    };
    json!({
        "path": place.source.path().display().to_string(),
        "mode": place.mode,
        "files": place.files.iter().map(file).collect::<Value>(),
        "covered": place.survey.as_ref().map(|survey| show::covered_json(&survey.covered())),
    })
}
