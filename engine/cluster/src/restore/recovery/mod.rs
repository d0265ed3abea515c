//! Recovers the latest state from the intact parts of a node's archive.
//!
//! Normally recovery loads the newest base file and the AOFs after it. If one of those files is corrupt, the same data may
//! be available from an older base retained for point-in-time recovery, or from the RDB snapshot, plus the later AOFs. If
//! neither has the data, recovery uses the state before the corruption or the snapshot, whichever is newer. All files are
//! verified before loading starts, so the result is always a state that the node once had.

mod overlap;
mod plan;
mod valid_prefix;

use super::aof_dir::AofDir;
use super::interpret::DeadlineDeferral;
use super::inventory::{SnapshotSummary, summarise_rdb};
use super::load::{Loader, Options, begins_with_rdb};
use super::mode::detect_mode;
use super::report::{Progress, Report};
use super::sink::Sink;
use trilith_redis::Mode;
use trilith_redis::archive::RDB_FILE;
use trilith_redis::archive::aof::{File, Manifest, Positions, names};
use trilith_store::sorted::SortedMap;
use trilith_store::storage::{Object, Reader as _};
use trilith_store::{Error, ErrorKind, MaybeSend, Result, Storage};

use plan::Plan;
use valid_prefix::{StopReason, ValidPrefix};

/// A file that recovery skips, entirely or in part.
#[derive(Clone, Debug)]
pub struct SkippedFile {
    pub object: Object,
    /// The offset where the skipped part starts; `None` for the whole file.
    pub offset: Option<u64>,
    pub reason: String,
}

/// The verified contents of an archive file.
#[derive(Clone, Debug)]
struct CheckedFile {
    object: Object,
    bytes: u64,
    /// The summary of an intact RDB file or preamble.
    snapshot: Option<SnapshotSummary>,
    /// The valid prefix of the file's AOF commands.
    commands: Option<ValidPrefix>,
    /// The offset of the first command to load.
    start: u64,
}

impl CheckedFile {
    /// Returns the offset and reason if the end of the file is skipped.
    fn skipped_tail(&self) -> Option<SkippedFile> {
        let commands = self.commands.as_ref()?;
        let reason = match commands.stop.as_ref()? {
            StopReason::Torn(tear) => {
                let bytes = self.bytes.saturating_sub(commands.end);
                let tear = tear.describe();
                format!("the file {tear}; ignored the last {bytes} bytes")
            }
            StopReason::Corrupt(error) => error.to_string(),
            StopReason::Gap(second) => format!("the AOF has a gap at Unix time {second}"),
        };
        Some(SkippedFile {
            object: self.object.clone(),
            offset: Some(commands.end),
            reason,
        })
    }
}

/// A verified archive and the plan for loading it. Never modifies the archive.
#[derive(Clone, Debug)]
pub struct Recovery<S> {
    storage: S,
    plan: Plan,
    skipped: Vec<SkippedFile>,
}

impl<S: Storage> Recovery<S> {
    /// Reads and verifies the AOFs and the RDB snapshot in full. Returns `None` if there are none.
    ///
    /// # Errors
    /// `Corrupt`, with a reason for each file, if files exist but no state can be recovered from them; storage errors.
    pub async fn inspect(
        storage: S,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Option<Self>> {
        let mut checker = ArchiveChecker {
            storage: &storage,
            progress,
            status: Progress::default(),
            completed_bytes: 0,
            dump_positions: None,
            skipped: Vec::new(),
        };
        let aof_dir = match AofDir::open(storage.clone(), names::manifest()).await {
            Ok(aof_dir) => Some(aof_dir),
            Err(error) => {
                checker.record_error(names::manifest(), error)?;
                None
            }
        };
        let dump = Object::Archive(RDB_FILE.into());
        let manifest = aof_dir.as_ref().map(AofDir::manifest);
        checker.compute_total_bytes(manifest, &dump).await;
        let dump = checker.check_file(dump, None).await?;
        checker.dump_positions = dump
            .as_ref()
            .and_then(|dump| dump.snapshot.as_ref()?.positions.clone());
        let mut files = SortedMap::new();
        for file in manifest.into_iter().flat_map(Manifest::files) {
            let object = names::in_directory(&file.name);
            if let Some(checked) = checker.check_file(object, Some(file)).await? {
                files.insert(file.name.clone(), checked);
            }
        }
        let mut skipped = checker.skipped;
        let Some(mut plan) = plan::choose(manifest, &files, dump.as_ref()) else {
            return match skipped.is_empty() {
                true => Ok(None),
                false => Err(unrecoverable_error(&skipped)),
            };
        };
        skipped.extend(plan.files.iter().filter_map(CheckedFile::skipped_tail));
        skipped.append(&mut plan.skipped);
        Ok(Some(Self {
            storage,
            plan,
            skipped,
        }))
    }

    /// Returns the last timestamp of the recovered state, or `None` if the files have no timestamps.
    pub fn until(&self) -> Option<u64> {
        self.plan.until
    }

    /// Whether the recovered state includes everything written to the archive, except for a torn tail.
    pub fn is_complete(&self) -> bool {
        self.plan.is_complete
    }

    /// Returns the files to load, in order.
    pub fn files(&self) -> impl Iterator<Item = &Object> {
        self.plan.files.iter().map(|file| &file.object)
    }

    /// Returns the mode of the node that wrote the files.
    pub async fn mode(&self) -> Mode {
        let mode = detect_mode(&self.storage, self.files().cloned().collect());
        mode.await.unwrap_or_default()
    }

    /// Returns the unusable files, and the parts that follow corruption, a gap or a torn tail.
    pub fn skipped(&self) -> &[SkippedFile] {
        &self.skipped
    }

    /// Loads the recovered state into `sink`.
    ///
    /// # Errors
    /// `Invalid` for unsupported data that is not skipped; storage and sink errors. After an error, the sink contains a
    /// partial state.
    pub async fn load<K: Sink>(
        &self,
        options: Options,
        sink: &mut K,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Report> {
        if options.until.is_some() {
            let detail = "recovery restores only the latest state, not a point in time";
            return Err(Error::new(ErrorKind::Invalid, "recovering", detail));
        }
        let files = &self.plan.files;
        let total_bytes = files.iter().map(|file| file.bytes).sum();
        let mut loader = Loader::new(options, sink, total_bytes, progress);
        let mut commands = files.iter().filter_map(|file| file.commands.as_ref());
        // The effects of another server's commands may depend on the existing state.
        if commands.any(|commands| commands.positions.is_none()) {
            loader.interpreter.deferral = DeadlineDeferral::Everything;
        }
        for file in files {
            let reader = self.storage.open(file.object.clone()).await?;
            if file.snapshot.is_some() {
                loader.load_rdb(reader.clone(), file.object.clone()).await?;
            }
            if let Some(commands) = &file.commands {
                let (object, scan) = (file.object.clone(), commands.to_scan());
                loader.load_aof(reader, object, file.start, &scan).await?;
            }
        }
        loader.finish().await
    }
}

/// Verifies archive files and records the unusable ones.
struct ArchiveChecker<'a, S, P> {
    storage: &'a S,
    progress: P,
    status: Progress,
    /// Total size of the files already checked.
    completed_bytes: u64,
    /// The log positions of the RDB snapshot.
    dump_positions: Option<Positions>,
    skipped: Vec<SkippedFile>,
}

impl<S: Storage, P: FnMut(Progress) + MaybeSend> ArchiveChecker<'_, S, P> {
    /// Computes the total size of the files, for progress reports.
    async fn compute_total_bytes(&mut self, manifest: Option<&Manifest>, dump: &Object) {
        let files = manifest.into_iter().flat_map(Manifest::files);
        let files = files.map(|file| names::in_directory(&file.name));
        for object in files.chain([dump.clone()]) {
            if let Ok(reader) = self.storage.open(object).await {
                self.status.total_bytes += reader.len();
            }
        }
    }

    /// Records a file as unusable, or returns the error if it is a storage failure. A missing file is ignored.
    fn record_error(&mut self, object: Object, error: Error) -> Result<()> {
        match error.kind() {
            ErrorKind::Missing => Ok(()),
            ErrorKind::Corrupt | ErrorKind::Newer | ErrorKind::Invalid => {
                self.skipped.push(SkippedFile {
                    object,
                    offset: None,
                    reason: error.to_string(),
                });
                Ok(())
            }
            _ => Err(error),
        }
    }

    /// Verifies a file from the manifest, or the RDB snapshot if `file` is `None`.
    async fn check_file(
        &mut self,
        object: Object,
        file: Option<&File>,
    ) -> Result<Option<CheckedFile>> {
        let reader = match self.storage.open(object.clone()).await {
            Ok(reader) => reader,
            Err(error) if error.kind() == ErrorKind::Missing && file.is_some() => {
                self.skipped.push(SkippedFile {
                    object,
                    offset: None,
                    reason: "listed in the manifest but missing".to_owned(),
                });
                return Ok(None);
            }
            Err(error) => {
                self.record_error(object, error)?;
                return Ok(None);
            }
        };
        let bytes = reader.len();
        let is_rdb = file.is_none_or(File::is_rdb);
        let checked = self.check_contents(reader, object.clone(), is_rdb).await;
        self.completed_bytes += bytes;
        self.status.bytes = self.completed_bytes;
        (self.progress)(self.status);
        match checked {
            Ok(checked) => Ok(Some(checked)),
            Err(error) => {
                self.record_error(object, error)?;
                Ok(None)
            }
        }
    }

    async fn check_contents(
        &mut self,
        reader: S::Reader,
        object: Object,
        is_rdb: bool,
    ) -> Result<CheckedFile> {
        let mut checked = CheckedFile {
            object: object.clone(),
            bytes: reader.len(),
            snapshot: None,
            commands: None,
            start: 0,
        };
        if is_rdb || begins_with_rdb(&reader).await? {
            let snapshot = summarise_rdb(reader.clone(), object.clone(), true).await?;
            checked.start = snapshot.counts.as_ref().map_or(0, |counts| counts.end);
            checked.snapshot = Some(snapshot);
        }
        if !is_rdb {
            let on_offset = |offset| {
                self.status.bytes = self.completed_bytes + offset;
                (self.progress)(self.status);
            };
            let positions = self.dump_positions.as_ref();
            let prefix = valid_prefix::find(reader, object, checked.start, positions, on_offset);
            checked.commands = Some(prefix.await?);
        }
        Ok(checked)
    }
}

/// Builds the error for an archive in which no file is usable.
fn unrecoverable_error(skipped: &[SkippedFile]) -> Error {
    let describe = |file: &SkippedFile| format!("{}: {}", file.object, file.reason);
    let reasons = Vec::from_iter(skipped.iter().map(describe));
    Error::corrupt("recovering from the archive", reasons.join("; "))
}
