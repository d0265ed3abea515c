//! Finds AOF files, RDB snapshots and backups at a path given by the user.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use trilith::{Error, ErrorKind, Object};
use trilith_cluster::restore::{AofDir, detect_mode};
use trilith_cluster::ring::Mode;
use trilith_store::sorted::sort_cold;

use crate::embedded::files::archive_dir::ArchiveDir;
use crate::embedded::files::durable::parent_dir;
use crate::tools::backup::is_backup;
use crate::tools::backup::manifest::Manifest;
use crate::tools::error::CliError;

/// The subdirectories to search: the directory itself, and the layouts of Redis and of a Trilith node.
const SEARCH_DIRS: [&str; 4] = ["", "appendonlydir", "archive", "archive/appendonlydir"];
const MANIFEST_SUFFIX: &str = ".manifest";

/// A file or set of files that can be loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A multi-part AOF, identified by the path of its manifest.
    MultiPartAof(PathBuf),
    /// An RDB snapshot.
    Rdb(PathBuf),
    /// A single-file AOF.
    Aof(PathBuf),
    /// A cluster backup, identified by its directory.
    Backup(PathBuf),
}

impl Source {
    /// The path of the manifest, file or backup directory.
    pub fn path(&self) -> &Path {
        match self {
            Self::MultiPartAof(path) | Self::Rdb(path) | Self::Aof(path) | Self::Backup(path) => {
                path
            }
        }
    }

    /// Returns the parent directory as a storage, and the source's file as an object in it.
    pub fn open(&self) -> Result<(ArchiveDir, Object), CliError> {
        let path = self.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
            return Err(unreadable_error(path, "the file name is not valid UTF-8"));
        };
        let dir = ArchiveDir::new(parent_dir(path));
        Ok((dir, Object::Archive(name.into())))
    }

    /// The mode of the cluster that wrote the source; cluster mode unless another is recorded. Read errors are left for the
    /// load or check to report.
    pub async fn mode(&self) -> Mode {
        self.recorded_mode().await.unwrap_or_default()
    }

    async fn recorded_mode(&self) -> Option<Mode> {
        if let Self::Backup(dir) = self {
            return Some(Manifest::read(dir).ok()?.mode);
        }
        let (dir, object) = self.open().ok()?;
        match self {
            Self::MultiPartAof(_) => AofDir::open(dir, object).await.ok()?.mode().await,
            _ => detect_mode(&dir, vec![object]).await,
        }
    }

    /// Returns the preferred source in a directory, or `path` itself if it is a file. A multi-part AOF is preferred to a
    /// snapshot, because it has history.
    pub fn find(path: &Path) -> Result<Self, CliError> {
        let mut found = Self::find_all(path)?;
        if found.is_empty() {
            return Err(CliError::failed(
                format!("no AOF, RDB snapshot or backup found in {}", path.display()),
                "specify a data directory, a backup, a directory with an AOF manifest, an .rdb file or an .aof file",
            ));
        }
        Ok(found.remove(0))
    }

    /// Returns all sources at `path`, in order of preference.
    pub fn find_all(path: &Path) -> Result<Vec<Self>, CliError> {
        let metadata =
            fs::metadata(path).map_err(|error| unreadable_error(path, &error.to_string()))?;
        if metadata.is_file() {
            return Self::from_file(path).map(|source| vec![source]);
        }
        if is_backup(path) {
            return Ok(vec![Self::Backup(path.to_owned())]);
        }
        let (mut logs, mut files) = (Vec::new(), Vec::new());
        for dir in SEARCH_DIRS {
            for path in list_files(&path.join(dir)) {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                if name.ends_with(MANIFEST_SUFFIX) {
                    logs.push(Self::MultiPartAof(path));
                } else if name.ends_with(".rdb") && !name.contains(".base.") {
                    files.push(Self::Rdb(path));
                } else if name == "appendonly.aof" {
                    files.push(Self::Aof(path));
                }
            }
        }
        logs.append(&mut files);
        Ok(logs)
    }

    fn from_file(path: &Path) -> Result<Self, CliError> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.ends_with(MANIFEST_SUFFIX) {
            return Ok(Self::MultiPartAof(path.to_owned()));
        }
        let mut magic = Vec::new();
        let read = fs::File::open(path).and_then(|file| file.take(5).read_to_end(&mut magic));
        read.map_err(|error| unreadable_error(path, &error.to_string()))?;
        let is_rdb = trilith_redis::archive::rdb::is_rdb(&magic) && !name.ends_with(".aof");
        let is_aof = name.ends_with(".aof") || matches!(magic.first(), Some(b'*' | b'#'));
        match (is_rdb, is_aof) {
            (true, _) => Ok(Self::Rdb(path.to_owned())),
            (_, true) => Ok(Self::Aof(path.to_owned())),
            _ => Err(CliError::failed(
                format!(
                    "{} is neither an RDB file nor an append-only file",
                    path.display()
                ),
                "specify an .rdb, .aof or .manifest file, or the directory that contains it",
            )),
        }
    }
}

/// Lists the files in `dir`, sorted by name; empty if it is not a readable directory.
fn list_files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    let mut files: Vec<PathBuf> = paths.filter(|path| path.is_file()).collect();
    sort_cold(&mut files, Ord::cmp);
    files
}

fn unreadable_error(path: &Path, reason: &str) -> CliError {
    CliError::failed(
        format!("cannot read {}: {reason}", path.display()),
        "check the path and permissions",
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
