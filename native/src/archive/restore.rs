//! `trilith restore`.

use std::path::{Path, PathBuf};

use trilith::Runtime;
use trilith::archive::aof::Chain;
use trilith::restore::{AofDir, Inventory, Options, Report, ScanDepth, Sink, load_aof, load_rdb};
use trilith::{Error, ErrorKind, Storage};

use super::args::RestoreArgs;
use super::bring::Bringing;
use super::destination::{Installed, Where};
use super::libraries::NOT_RECORDED;
use super::part::{Origin, other_ways};
use super::progress::Bar;
use super::source::Source;
use super::{backup, cluster, show};
use crate::operate::{Problem, put_out};
use crate::timestamp;
use crate::{NativeRuntime, block_on};

/// Runs `trilith restore` and prints the report.
///
/// # Errors
/// The source cannot be restored to the requested time, or the target is not empty or cannot be written.
pub fn restore(args: &RestoreArgs) -> Result<(), Problem> {
    let wanted = Wanted {
        to: args.to,
        skip_unsupported: args.loading.skip_unsupported,
    };
    let to = Where {
        into: args.into.clone(),
        address: args.address(),
        memory: args.loading.memory,
        mode: args.loading.mode,
    };
    let is_part = |directory: &Path| args.partial && Origin::of(directory).nodes() > 1;
    let text = match &cluster::directories(&args.from)[..] {
        [one] if !is_part(one) => {
            let bringing = Bringing {
                from: one,
                wanted,
                to,
                carried: args.carried,
                may_flush: false,
                must_be_empty: true,
                in_json: args.loading.json,
            };
            block_on(bringing.run())?
        }
        several => block_on(restore_cluster(several, wanted, &to, args))?,
    };
    put_out(text)
}

async fn restore_cluster(
    from: &[PathBuf],
    wanted: Wanted,
    to: &Where,
    args: &RestoreArgs,
) -> Result<String, Problem> {
    let mut plan = cluster::Plan::of(from, wanted, args.partial).await?;
    let libraries = plan.libraries().await?;
    let mut destination = to.open(plan.mode, false).await?;
    destination.check_empty()?;
    let loaded = plan.load(&mut destination).await;
    let mut installed = Installed::default();
    match (&loaded, libraries) {
        (Ok(_), Some(libraries)) => installed = destination.install(&libraries).await,
        (Ok(_), None) => plan.remarks.push(NOT_RECORDED.to_owned()),
        (Err(_), _) => {}
    }
    plan.remarks.extend(destination.remark_on_mode());
    plan.remarks.append(&mut installed.remarks);
    let (report, keys) = destination.end(loaded).await?;
    let text = match args.loading.json {
        true => cluster::json(&plan, &report, keys).to_string(),
        false => cluster::text(&plan, &report, keys, &to.name()),
    };
    installed.conclude(text, wanted.skip_unsupported)
}

/// What is to be loaded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wanted {
    /// The second whose end is wanted.
    pub to: Option<u64>,
    /// Whether what is not held here is passed over.
    pub skip_unsupported: bool,
}

/// Loads a source, which was named as `from`, into a sink.
pub async fn load<K: Sink>(
    from: &Path,
    source: &Source,
    wanted: Wanted,
    sink: &mut K,
) -> Result<Report, Problem> {
    if let Source::Backup(folder) = source {
        return backup::load(folder, wanted, sink).await;
    }
    let (folder, object) = source.open()?;
    let fail = |error: Error| failed(source, &error);
    let options = Options {
        skip_unsupported: wanted.skip_unsupported,
        until: wanted.to,
        now_ms: NativeRuntime::new().wall_ms(),
    };
    if let (Some(to), Source::Rdb(path) | Source::Aof(path)) = (wanted.to, source) {
        return Err(Problem::failed(
            format!(
                "cannot restore {} to {}: point-in-time restore requires an AOF manifest",
                path.display(),
                timestamp::show(to)
            ),
            "specify a directory with an AOF manifest (*.manifest), or omit --to",
        ));
    }
    let reader = folder.open(object.clone()).await.map_err(fail)?;
    if let Source::Log(_) = source {
        let log = AofDir::open(folder, object).await.map_err(fail)?;
        let depth = wanted.to.map_or(ScanDepth::Newest, |_| ScanDepth::Times);
        let survey = {
            let bar = Bar::new("Scanning");
            log.scan(depth, wanted.to, |progress| bar.show(progress))
                .await
                .map_err(fail)?
        };
        if wanted.to.is_some() {
            show::warn_of_future_timestamps(source, &survey);
        }
        let is_whole = match wanted.to {
            Some(_) => survey.chain(wanted.to).is_some(),
            None => has_newest(&survey),
        };
        if !is_whole {
            return Err(not_covered(from, source, wanted.to, &survey));
        }
        let bar = Bar::new("Loading");
        let loaded = log
            .load(&survey, options, sink, |progress| bar.show(progress))
            .await;
        return loaded.map_err(fail);
    }
    let bar = Bar::new("Loading");
    let tell = |progress| bar.show(progress);
    let loaded = match source {
        Source::Rdb(_) => load_rdb(reader, object, options, sink, tell).await,
        _ => load_aof(reader, object, options, sink, tell).await,
    };
    loaded.map_err(fail)
}

/// Whether commands tell everything up to the newest state.
fn has_newest(survey: &Inventory) -> bool {
    let files = survey.chain(None).into_iter().flat_map(Chain::files);
    let found = files.filter_map(|file| survey.file(&file.name)?.summary.as_ref().ok());
    let mut scans = found.filter_map(|found| found.commands.as_ref());
    scans.all(|scan| scan.gaps.iter().all(|gap| gap.offset >= scan.end()))
}

fn not_covered(from: &Path, source: &Source, to: Option<u64>, survey: &Inventory) -> Problem {
    let lacks = match to {
        Some(to) => format!("to {}", timestamp::show(to)),
        None => "to the latest state because the AOF has a gap".to_owned(),
    };
    let covered = show::covered(&survey.covered());
    let (covers, remedy) = match (&covered[..], to) {
        ("", Some(_)) => (
            "has no usable timestamps".to_owned(),
            "omit --to to restore the latest state",
        ),
        ("", None) => (
            "has no restorable times".to_owned(),
            "inspect the files with trilith check-archive",
        ),
        (covered, Some(_)) => (
            format!("covers {covered}"),
            "set --to to a time in that interval, or omit it to restore the latest state",
        ),
        (covered, None) => (
            format!("covers {covered}"),
            "restore to a time in that interval with trilith restore --to TIME",
        ),
    };
    let path = source.path().display();
    Problem::failed(
        format!("cannot restore {path} {lacks}; the archive {covers}"),
        format!("{remedy}{}", other_ways(from)),
    )
}

/// What to do about an error of the engine.
pub fn failed(source: &Source, error: &Error) -> Problem {
    let path = source.path().display();
    let remedy = match error.kind() {
        // Only an error in what is read has an offset.
        ErrorKind::Invalid if error.offset().is_some() => {
            "use --skip-unsupported to skip unsupported data and list it in the report"
                .to_owned()
        }
        ErrorKind::Corrupt | ErrorKind::Missing => {
            format!("inspect the files with: trilith check-archive {path}")
        }
        ErrorKind::Newer => "upgrade Trilith, or have the source server write an older format".to_owned(),
        ErrorKind::Full => "free some disk space and try again".to_owned(),
        ErrorKind::Failed if error.to_string().contains("CROSSSLOT") => {
            "a cluster rejects commands with keys in different slots; convert this AOF to an RDB snapshot with \
             trilith import --into and trilith export, then import the snapshot"
                .to_owned()
        }
        ErrorKind::Failed if error.detail().starts_with("UNKNOWN") => {
            "the target may be out of disk space or have lost a node; check it with trilith cluster status"
                .to_owned()
        }
        _ => "fix the cause and try again".to_owned(),
    };
    Problem::failed(format!("cannot process {path}: {error}"), remedy)
}
