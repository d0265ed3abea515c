//! `trilith export`.

use std::fs;
use std::path::Path;

use trilith::{Durability, Error, Object, Result, Runtime, Storage, Writer};
use trilith_cluster::restore::{ExportStats, export_rdb};
use trilith_cluster::ring::entry::EntryExt as _;
use trilith_cluster::ring::replica::Replica;
use trilith_redis::archive::aof::{File, Kind, Manifest, names};
use trilith_redis::archive::rdb::EncodeOptions;

use super::args::ExportArgs;
use super::data_dir::node::Node;
use super::data_dir::read_only::ReadOnlyDir;
use super::output::progress::Bar;
use crate::embedded::files::archive_dir::ArchiveDir;
use crate::embedded::files::draft::Draft;
use crate::embedded::files::durable::parent_dir;
use crate::embedded::files::failure;
use crate::embedded::sys;
use crate::server::data_dir::saved_map;
use crate::server::format_size;
use crate::tools::error::CliError;
use crate::tools::output::{count, print_line};
use crate::{NativeRuntime, block_on};

/// Runs `trilith export` and prints the report.
///
/// # Errors
/// The data directory cannot be read, or the destination cannot be created.
pub fn export(args: &ExportArgs) -> Result<(), CliError> {
    if !args.from.join("META").is_file() {
        return Err(CliError::failed(
            format!("{} is not a Trilith data directory", args.from.display()),
            "specify the directory that was passed to trilith serve --data",
        ));
    }
    let to_file = args
        .to
        .extension()
        .is_some_and(|extension| extension == "rdb");
    if to_file && args.to.exists() {
        return Err(CliError::failed(
            format!("{} already exists", args.to.display()),
            "choose a new file name; nothing was changed",
        ));
    }
    let exported = block_on(run(args, to_file))?;
    let (bytes, keys) = (exported.written.bytes, exported.written.keys);
    print_line(match args.json {
        true => serde_json::json!({
            "to": args.to.display().to_string(),
            "keys": keys,
            "bytes": bytes,
            "expired": exported.expired,
        })
        .to_string(),
        false => format!(
            "Exported {} to {} ({}).",
            count(keys, "key"),
            args.to.display(),
            format_size(bytes)
        ),
    })
}

async fn run(args: &ExportArgs, to_file: bool) -> Result<ExportStats, CliError> {
    let staging = match to_file {
        true => None,
        false => Some(Draft::begin(&args.to).map_err(CliError::from_failure)?),
    };
    let read_only_dir = ReadOnlyDir::new(&args.from)?;
    let node = read_only_dir.open(args.memory).await?;
    if has_unapplied_writes(&node) {
        if let Err(error) = node.close().await {
            tracing::debug!(%error, "cannot close the store cleanly");
        }
        return Err(CliError::failed(
            format!(
                "cannot export {}: it is a member of a cluster, and only a leader can tell which of its latest writes \
                 are committed",
                args.from.display()
            ),
            "restore a backup or the nodes' archives with trilith restore --into DIR, and export that directory",
        ));
    }
    let exported = match &staging {
        None => export_to_rdb(&node, args, &args.to).await,
        Some(staging) => export_to_aof(&node, args, &staging.path()).await,
    };
    let closed = node.close().await;
    let fail = |error: Error| {
        CliError::failed(
            format!("cannot export {}: {error}", args.from.display()),
            "check free disk space and permissions",
        )
    };
    let exported = exported.map_err(fail)?;
    closed.map_err(fail)?;
    if let Some(staging) = staging {
        staging.commit().map_err(CliError::from_failure)?;
    }
    Ok(exported)
}

/// Whether the log of a replicated range has writes that an export would leave out.
fn has_unapplied_writes(node: &Node) -> bool {
    let has_unapplied = |replica: &Replica| {
        let entries = replica.entries_from(replica.applied().index + 1);
        !replica.is_sole_voter() && entries.iter().any(|entry| entry.is_command())
    };
    (node.mode().ranges()).any(|range| node.inspect(range, has_unapplied) == Some(true))
}

async fn export_to_rdb(node: &Node, args: &ExportArgs, to: &Path) -> Result<ExportStats> {
    let name = to.file_name().unwrap_or_default().to_string_lossy();
    let options = EncodeOptions {
        version: args.rdb_version,
        ..EncodeOptions::default()
    };
    let now_ms = NativeRuntime::new().wall_ms();
    let bar = Bar::unbounded("Exporting");
    let on_progress = |progress| bar.update(progress);
    // The store has the cluster map only if the node held a replica of the meta range, and that replica may be stale.
    let (view, last) = (node.view(), saved_map::read(&args.from));
    let map = view.map.iter().chain(&last).max_by_key(|map| map.version);
    let libraries: Vec<_> = map
        .iter()
        .flat_map(|map| map.libraries.values().cloned())
        .collect();
    export_rdb(
        node.store(),
        &libraries,
        ArchiveDir::new(parent_dir(to)),
        &name,
        options,
        now_ms,
        on_progress,
    )
    .await
}

/// Writes an AOF directory: a base file, an empty incremental file, and finally the manifest.
async fn export_to_aof(node: &Node, args: &ExportArgs, to: &Path) -> Result<ExportStats> {
    let dir = to.join(names::DIRECTORY);
    fs::create_dir_all(&dir).map_err(|error| {
        Error::new(
            trilith::ErrorKind::Failed,
            "creating the AOF directory",
            error.to_string(),
        )
    })?;
    let (base, increment) = (names::base(1), names::incremental(1));
    let seconds = NativeRuntime::new().wall_ms() / 1000;
    let exported = export_to_rdb(node, args, &dir.join(&base)).await?;
    let storage = ArchiveDir::new(&dir);
    write(&storage, &increment, b"").await?;
    let manifest = Manifest {
        base: Some(File {
            time: Some(seconds),
            first_incremental: Some(1),
            ..File::new(base, 1, Kind::Base)
        }),
        history: Vec::new(),
        incrementals: vec![File::new(increment, 1, Kind::Incremental)],
    };
    write(
        &storage,
        &names::manifest_name(names::STEM),
        &manifest.encode(),
    )
    .await?;
    sys::sync_dir(&dir).map_err(|error| failure("syncing the AOF directory", &error))?;
    Ok(exported)
}

async fn write(storage: &ArchiveDir, name: &str, bytes: &[u8]) -> Result<()> {
    let mut writer = storage.create(Object::Archive(name.into())).await?;
    let end = writer.append(bytes)?;
    writer.settle(end, Durability::Synced).await
}
