//! `trilith restore`.

mod cluster;

use std::path::{Path, PathBuf};

use trilith::{Error, ErrorKind, Runtime, Storage};
use trilith_cluster::restore::{
    AofDir, Inventory, Options, Report, ScanDepth, Sink, load_aof, load_rdb,
};
use trilith_redis::archive::aof::Chain;

use super::args::RestoreArgs;
use super::backup;
use super::client::libraries::NOT_RECORDED;
use super::data_dir::provenance::{Provenance, other_nodes_hint};
use super::load::destination::{DestinationSpec, LibraryReport};
use super::load::job::LoadJob;
use super::load::report;
use super::load::source::Source;
use super::output::progress::Bar;
use crate::server::process::timestamp;
use crate::tools::error::CliError;
use crate::tools::output::print_line;
use crate::{NativeRuntime, block_on};

/// Runs `trilith restore` and prints the report.
///
/// # Errors
/// The source cannot be restored to the requested time, or the target is not empty or cannot be written.
pub fn restore(args: &RestoreArgs) -> Result<(), CliError> {
    let request = LoadRequest {
        to: args.to,
        skip_unsupported: args.loading.skip_unsupported,
    };
    let spec = DestinationSpec {
        into: args.into.clone(),
        address: args.address(),
        memory: args.loading.memory,
        mode: args.loading.mode,
    };
    let is_partial =
        |directory: &Path| args.partial && Provenance::read(directory).node_count() > 1;
    let text = match &cluster::data_directories(&args.from)[..] {
        [directory] if !is_partial(directory) => {
            let job = LoadJob {
                from: directory,
                request,
                destination: spec,
                metadata_args: args.carried,
                may_flush: false,
                must_be_empty: true,
                as_json: args.loading.json,
            };
            block_on(job.run())?
        }
        directories => block_on(restore_cluster(directories, request, &spec, args))?,
    };
    print_line(text)
}

async fn restore_cluster(
    from: &[PathBuf],
    request: LoadRequest,
    spec: &DestinationSpec,
    args: &RestoreArgs,
) -> Result<String, CliError> {
    let mut plan = cluster::Plan::build(from, request, args.partial).await?;
    let libraries = plan.libraries().await?;
    let mut destination = spec.open(plan.mode, false).await?;
    destination.check_empty()?;
    let loaded = plan.load(&mut destination).await;
    let mut installed = LibraryReport::default();
    match (&loaded, libraries) {
        (Ok(_), Some(libraries)) => installed = destination.install_libraries(&libraries).await,
        (Ok(_), None) => plan.messages.push(NOT_RECORDED.to_owned()),
        (Err(_), _) => {}
    }
    plan.messages.extend(destination.mode_message());
    plan.messages.append(&mut installed.messages);
    let (report, keys) = destination.finish(loaded).await?;
    let text = match args.loading.json {
        true => cluster::json(&plan, &report, keys).to_string(),
        false => cluster::text(&plan, &report, keys, &spec.describe()),
    };
    installed.finish_report(text, request.skip_unsupported)
}

/// The restore point and options of a load.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadRequest {
    /// The restore point in Unix seconds, inclusive; `None` for the latest state.
    pub to: Option<u64>,
    /// Whether to skip unsupported data instead of failing.
    pub skip_unsupported: bool,
}

/// Loads `source` into `sink`. `from` is the path given on the command line.
pub async fn load<K: Sink>(
    from: &Path,
    source: &Source,
    request: LoadRequest,
    sink: &mut K,
) -> Result<Report, CliError> {
    if let Source::Backup(dir) = source {
        return backup::load(dir, request, sink).await;
    }
    let (dir, object) = source.open()?;
    let fail = |error: Error| load_error(source, &error);
    let options = Options {
        skip_unsupported: request.skip_unsupported,
        until: request.to,
        now_ms: NativeRuntime::new().wall_ms(),
    };
    if let (Some(to), Source::Rdb(path) | Source::Aof(path)) = (request.to, source) {
        return Err(CliError::failed(
            format!(
                "cannot restore {} to {}: point-in-time restore requires an AOF manifest",
                path.display(),
                timestamp::format_time(to)
            ),
            "specify a directory with an AOF manifest (*.manifest), or omit --to",
        ));
    }
    let reader = dir.open(object.clone()).await.map_err(fail)?;
    if let Source::Log(_) = source {
        let log = AofDir::open(dir, object).await.map_err(fail)?;
        let depth = request.to.map_or(ScanDepth::Newest, |_| ScanDepth::Times);
        let inventory = {
            let bar = Bar::new("Scanning");
            log.scan(depth, request.to, |progress| bar.update(progress))
                .await
                .map_err(fail)?
        };
        if request.to.is_some() {
            report::warn_of_future_timestamps(source, &inventory);
        }
        let is_covered = match request.to {
            Some(_) => inventory.chain(request.to).is_some(),
            None => covers_latest_state(&inventory),
        };
        if !is_covered {
            return Err(not_covered_error(from, source, request.to, &inventory));
        }
        let bar = Bar::new("Loading");
        let loaded = log
            .load(&inventory, options, sink, |progress| bar.update(progress))
            .await;
        return loaded.map_err(fail);
    }
    let bar = Bar::new("Loading");
    let on_progress = |progress| bar.update(progress);
    let loaded = match source {
        Source::Rdb(_) => load_rdb(reader, object, options, sink, on_progress).await,
        _ => load_aof(reader, object, options, sink, on_progress).await,
    };
    loaded.map_err(fail)
}

/// Whether the AOF has no gap before its last command, so that the latest state can be restored.
fn covers_latest_state(inventory: &Inventory) -> bool {
    let files = inventory.chain(None).into_iter().flat_map(Chain::files);
    let summaries = files.filter_map(|file| inventory.file(&file.name)?.summary.as_ref().ok());
    let mut scans = summaries.filter_map(|summary| summary.commands.as_ref());
    scans.all(|scan| scan.gaps.iter().all(|gap| gap.offset >= scan.end()))
}

fn not_covered_error(
    from: &Path,
    source: &Source,
    to: Option<u64>,
    inventory: &Inventory,
) -> CliError {
    let target = match to {
        Some(to) => format!("to {}", timestamp::format_time(to)),
        None => "to the latest state because the AOF has a gap".to_owned(),
    };
    let covered = report::format_intervals(&inventory.covered());
    let (coverage, hint) = match (&covered[..], to) {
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
    CliError::failed(
        format!("cannot restore {path} {target}; the archive {coverage}"),
        format!("{hint}{}", other_nodes_hint(from)),
    )
}

/// Converts an engine error into a CLI error with a hint.
pub fn load_error(source: &Source, error: &Error) -> CliError {
    let path = source.path().display();
    let hint = match error.kind() {
        // Only errors in the input files have an offset.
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
    CliError::failed(format!("cannot process {path}: {error}"), hint)
}
