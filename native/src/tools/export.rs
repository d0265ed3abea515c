//! `trilith export`: writes the keys of a stopped node to files that Redis can load.

use std::fs;
use std::path::{Path, PathBuf};

use trilith::{Durability, Error, ErrorKind, Object, Result, Runtime, Storage, Writer};
use trilith_cluster::restore::{ExportStats, export_rdb};
use trilith_cluster::ring::entry::EntryExt as _;
use trilith_cluster::ring::replica::Replica;
use trilith_redis::archive::aof::{File, Kind, Manifest, names};
use trilith_redis::archive::rdb::EncodeOptions;

use super::data_dir::check_directory;
use super::data_dir::node::Node;
use super::data_dir::read_only::ReadOnlyDir;
use super::error::CliError;
use super::output::progress::Bar;
use super::output::{count, print_line};
use crate::embedded::files::archive_dir::ArchiveDir;
use crate::embedded::files::durable::parent_dir;
use crate::embedded::files::failure;
use crate::embedded::files::staging::StagingDir;
use crate::embedded::sys;
use crate::server::data_dir::saved_map;
use crate::server::{format_size, parse_rdb_version, parse_size};
use crate::{NativeRuntime, block_on};

/// Export the keys of a stopped node to an RDB snapshot or an AOF directory that Redis can load.
#[derive(Clone, Debug, clap::Args)]
pub struct ExportArgs {
    /// Data directory of a stopped node.
    #[arg(long, value_name = "DIR")]
    pub from: PathBuf,

    /// RDB file to create. A path that does not end in .rdb creates a directory containing appendonlydir instead.
    #[arg(long, value_name = "FILE.rdb|DIR")]
    pub to: PathBuf,

    /// RDB version to write: 9 (Redis 5 and later), 10 (7.0 and later), 11 (7.2 and later), 12 (Redis 8.8)
    /// or 80 (Valkey 9).
    ///
    /// Streams and function libraries require Redis 7.0 or later in every version, and TTLs on hash fields
    /// require Redis 7.4 or version 80.
    #[arg(long, value_name = "VERSION", default_value_t = 9, value_parser = parse_rdb_version)]
    pub rdb_version: u16,

    /// Memory budget for the data directory, such as 512mb or 2gb.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_size)]
    pub memory: u64,

    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Runs `trilith export` and prints the report.
///
/// # Errors
/// The data directory cannot be read, or the destination cannot be created.
pub fn export(args: &ExportArgs) -> Result<(), CliError> {
    check_directory(&args.from)?;
    let to_file = args.to.extension() == Some("rdb".as_ref());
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
        false => Some(StagingDir::begin(&args.to).map_err(CliError::from_failure)?),
    };
    let source = ReadOnlyDir::new(&args.from)?;
    let node = source.open(args.memory).await?;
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
    let sources = map.iter().flat_map(|map| map.libraries.values());
    let libraries: Vec<_> = sources.cloned().collect();
    let (store, dir) = (node.store(), ArchiveDir::new(parent_dir(to)));
    export_rdb(store, &libraries, dir, &name, options, now_ms, on_progress).await
}

/// Writes an AOF directory: a base file, an empty incremental file, and finally the manifest.
async fn export_to_aof(node: &Node, args: &ExportArgs, to: &Path) -> Result<ExportStats> {
    let dir = to.join(names::DIRECTORY);
    fs::create_dir_all(&dir).map_err(|error| {
        let detail = error.to_string();
        Error::new(ErrorKind::Failed, "creating the AOF directory", detail)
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
    let manifest_name = names::manifest_name(names::STEM);
    write(&storage, &manifest_name, &manifest.encode()).await?;
    sys::sync_dir(&dir).map_err(|error| failure("syncing the AOF directory", &error))?;
    Ok(exported)
}

async fn write(storage: &ArchiveDir, name: &str, bytes: &[u8]) -> Result<()> {
    let mut writer = storage.create(Object::Archive(name.into())).await?;
    let end = writer.append(bytes)?;
    writer.settle(end, Durability::Synced).await
}
