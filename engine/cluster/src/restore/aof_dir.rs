//! Scans and loads a directory of AOF files.

use super::coverage::RangeCoverage;
use super::inventory::{FileSummary, Inventory, ScannedFile, summarise};
use super::libraries::Libraries;
use super::load::{Loader, Options};
use super::ranges::RangeFilter;
use super::report::{Progress, Report};
use super::sink::Sink;
use trilith_redis::archive::aof::{
    self, AnnotationKind, Chain, File, Manifest, ScanSummary, TimeSpan,
};
use trilith_redis::archive::rdb;
use trilith_store::storage::{Object, Reader as _};
use trilith_store::{Error, ErrorKind, MaybeSend, Result, Storage};

const OPERATION: &str = "restoring from the AOF";
const MAX_MANIFEST_BYTES: u64 = 16 << 20;

/// Selects the files that [`AofDir::scan`] reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanDepth {
    /// Only the files needed for the latest state.
    Newest,
    /// All files, including superseded ones. Of an RDB file, only the header is read.
    Headers,
    /// Every file in full.
    Full,
}

/// A read-only view of a directory of AOF files and their manifest.
#[derive(Clone, Debug)]
pub struct AofDir<S> {
    pub(super) storage: S,
    /// The directory prefix for file names: empty, or ending in a slash.
    directory: String,
    manifest: Manifest,
}

impl<S: Storage> AofDir<S> {
    /// Reads the manifest, which is in the same directory as the files.
    ///
    /// # Errors
    /// `Corrupt`; storage errors.
    pub async fn open(storage: S, manifest: Object) -> Result<Self> {
        let reader = storage.open(manifest.clone()).await?;
        let bytes = reader.len();
        if bytes > MAX_MANIFEST_BYTES {
            let detail = format!("the manifest is too large ({bytes} bytes)");
            return Err(Error::corrupt("reading the manifest", detail).on(manifest));
        }
        let text = reader.read_at(0, bytes as u32).await?;
        let directory = match &manifest {
            Object::Archive(name) => name.rsplit_once('/').map_or("", |(directory, _)| directory),
            _ => "",
        };
        let directory = match directory {
            "" => String::new(),
            directory => format!("{directory}/"),
        };
        let manifest = Manifest::decode(&text).map_err(|error| error.on(manifest))?;
        Ok(Self {
            storage,
            directory,
            manifest,
        })
    }

    /// The list of files.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Returns the storage object for a file in the manifest.
    pub fn object(&self, file: &File) -> Object {
        Object::Archive(format!("{}{}", self.directory, file.name).into())
    }

    /// Scans the files for the restore point `until`, or for the latest state. An error in a file is recorded in that
    /// file's entry.
    ///
    /// # Errors
    /// `Missing` if there is a gap in the incremental files after the manifest's newest base file.
    pub async fn scan(
        &self,
        depth: ScanDepth,
        until: Option<u64>,
        mut progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Inventory> {
        let chains = match depth {
            ScanDepth::Newest => self.manifest.chains()?.into_iter().take(1).collect(),
            ScanDepth::Headers | ScanDepth::Full => self.manifest.chains()?,
        };
        let newest: Vec<&File> = chains.iter().take(1).flat_map(Chain::files).collect();
        let is_wanted = |file: &&File| depth != ScanDepth::Newest || newest.contains(file);
        let files: Vec<File> = self.manifest.files().filter(is_wanted).cloned().collect();
        let mut readers = Vec::new();
        for file in &files {
            readers.push(self.storage.open(self.object(file)).await);
        }
        let length = |reader: &Result<S::Reader>| reader.as_ref().map_or(0, |reader| reader.len());
        let mut status = Progress {
            total_bytes: readers.iter().map(length).sum(),
            ..Progress::default()
        };
        let mut completed_bytes = 0;
        let mut inventory = Inventory {
            files: Vec::new(),
            chains,
            until,
        };
        for (file, reader) in files.into_iter().zip(readers) {
            let bytes = length(&reader);
            let summary: Result<FileSummary> = match reader {
                Err(error) => Err(error),
                Ok(reader) => {
                    let object = self.object(&file);
                    let on_offset = |offset| {
                        status.bytes = completed_bytes + offset;
                        progress(status);
                    };
                    let read_all = depth == ScanDepth::Full;
                    summarise(reader, object, file.is_rdb(), until, read_all, on_offset).await
                }
            };
            completed_bytes += bytes;
            status.bytes = completed_bytes;
            progress(status);
            inventory.files.push(ScannedFile {
                file,
                bytes,
                summary,
            });
        }
        Ok(inventory)
    }

    /// Loads the state at the restore point of `inventory`.
    ///
    /// # Errors
    /// `Invalid` if the restore point is not covered, or for unsupported data that is not skipped; `Corrupt`; storage and
    /// sink errors. After an error, the sink contains a partial state.
    pub async fn load<K: Sink>(
        &self,
        inventory: &Inventory,
        options: Options,
        sink: &mut K,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Report> {
        if options.until != inventory.until {
            let detail = "the archive was scanned for a different restore point";
            return Err(Error::new(ErrorKind::Invalid, OPERATION, detail));
        }
        let Some(chain) = inventory.chain(options.until) else {
            return Err(not_covered_error(options.until, &inventory.covered()));
        };
        self.load_chain(inventory, chain, options, sink, progress)
            .await
    }

    /// Loads a scanned chain: a base file and the incremental files after it. A chain without a base file continues from
    /// the sink's current state.
    ///
    /// # Errors
    /// As [`AofDir::load`].
    pub async fn load_chain<K: Sink>(
        &self,
        inventory: &Inventory,
        chain: &Chain,
        options: Options,
        sink: &mut K,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Report> {
        if let Some(error) = inventory.chain_error(chain, OPERATION) {
            return Err(error);
        }
        let mut loader = Loader::new(options, sink, inventory.chain_bytes(chain), progress);
        loader.report.covered = inventory.covered();
        let scans: Vec<&ScanSummary> = chain
            .files()
            .filter_map(|file| inventory.scan(file))
            .collect();
        loader.prepare(&scans);
        for file in chain.files() {
            let object = self.object(file);
            let reader = self.storage.open(object.clone()).await?;
            let mut start = 0;
            let summary = summary_of(inventory, file, &object)?;
            if summary.snapshot.is_some() {
                start = loader.load_rdb(reader.clone(), object.clone()).await?;
            }
            let Some(scan) = &summary.commands else {
                continue;
            };
            let end = scan.end();
            if let Some(gap) = scan.gaps.iter().find(|gap| gap.offset < end) {
                let detail = format!(
                    "the AOF has a gap from Unix time {} until the next base file; restorable times: {}",
                    gap.seconds,
                    format_intervals(&inventory.covered())
                );
                return Err(Error::new(ErrorKind::Invalid, OPERATION, detail)
                    .on(object)
                    .at(gap.offset));
            }
            loader.load_aof(reader, object, start, scan).await?;
            if scan.cutoff.is_some() {
                break;
            }
        }
        loader.finish().await
    }

    /// Loads the ranges in `filter` from a chain, into a sink that may contain other ranges. Without a filter, loads all
    /// keys into an empty sink.
    ///
    /// # Errors
    /// As [`AofDir::load`].
    pub async fn load_ranges<K: Sink>(
        &self,
        inventory: &Inventory,
        (chain, coverage): (&Chain, &RangeCoverage),
        filter: Option<RangeFilter>,
        options: Options,
        sink: &mut K,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Report> {
        let (first_file, first_offset) = coverage.last_flushall.unwrap_or((0, 0));
        let mut loader = Loader::new(options, sink, inventory.chain_bytes(chain), progress);
        loader.filter = filter;
        for (index, file) in chain.files().enumerate().skip(first_file) {
            let object = self.object(file);
            let reader = self.storage.open(object.clone()).await?;
            let summary = summary_of(inventory, file, &object)?;
            let mut start = if index == first_file { first_offset } else { 0 };
            if summary.snapshot.is_some() && start == 0 {
                start = loader.load_rdb(reader.clone(), object.clone()).await?;
            }
            let Some(scan) = &summary.commands else {
                continue;
            };
            loader.load_aof(reader, object, start, scan).await?;
            if scan.cutoff.is_some() {
                break;
            }
        }
        loader.finish().await
    }

    /// Returns the function libraries in a chain of Trilith's own files at the restore point of `inventory`, and the
    /// chain's last timestamp up to that point.
    ///
    /// # Errors
    /// `Corrupt`; storage errors.
    pub async fn libraries(
        &self,
        inventory: &Inventory,
        chain: &Chain,
    ) -> Result<(Libraries, u64)> {
        let (mut libraries, mut last) = (Libraries::default(), 0);
        for file in chain.files() {
            let object = self.object(file);
            let reader = self.storage.open(object.clone()).await?;
            let Some(scan) = inventory.scan(file) else {
                let mut base = rdb::Reader::open(reader, object).await?;
                // Libraries come before the first key.
                while let Some(item) = base.next().await?
                    && !matches!(
                        item,
                        rdb::Item::Entry { .. }
                            | rdb::Item::LongString { .. }
                            | rdb::Item::Collection { .. }
                    )
                {
                    libraries.apply_item(&item);
                }
                continue;
            };
            let mut commands = aof::Reader::new(reader, object).end_at(scan.end());
            while let Some(item) = commands.next().await? {
                match item {
                    aof::Item::Command(command) if command.is("function") => {
                        libraries.apply(&command.args);
                    }
                    aof::Item::Annotation {
                        kind: AnnotationKind::Timestamp(second),
                        ..
                    } => last = second,
                    _ => {}
                }
            }
            if scan.cutoff.is_some() {
                break;
            }
        }
        Ok((libraries, last))
    }
}

fn summary_of<'a>(
    inventory: &'a Inventory,
    file: &File,
    object: &Object,
) -> Result<&'a FileSummary> {
    let not_scanned = || {
        let detail = format!("{object} was not scanned");
        Error::new(ErrorKind::Invalid, OPERATION, detail)
    };
    inventory.summary(file).ok_or_else(not_scanned)
}

fn not_covered_error(to: Option<u64>, covered: &[TimeSpan]) -> Error {
    let detail = match to {
        Some(to) => format!(
            "cannot restore to Unix time {to}; restorable times: {}",
            format_intervals(covered)
        ),
        None => "no files to restore from".to_owned(),
    };
    Error::new(ErrorKind::Invalid, OPERATION, detail)
}

fn format_intervals(covered: &[TimeSpan]) -> String {
    if covered.is_empty() {
        return "none".to_owned();
    }
    let format = |span: &TimeSpan| format!("{} to {}", span.from, span.to);
    Vec::from_iter(covered.iter().map(format)).join(" and ")
}
