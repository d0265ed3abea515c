//! A folder of append-only files: its contents, and loading them.

use super::libraries::Libraries;
use super::load::{Loader, Options};
use super::ranges::Ranges;
use super::report::{Progress, Report};
use super::sink::Sink;
use super::standing::Standing;
use super::survey::{Found, Survey, Surveyed, look};
use trilith_redis::archive::aof::{self, AnnotationKind, Chain, File, Manifest, Scan, TimeSpan};
use trilith_redis::archive::rdb;
use trilith_store::storage::{Object, Reader as _};
use trilith_store::{Error, ErrorKind, MaybeSend, Result, Storage};

const DOING: &str = "restoring from the AOF";
/// The longest manifest that is read.
const MANIFEST_BYTES_MAX: u64 = 16 << 20;

/// Which files a survey reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The files that the newest state is loaded from.
    Newest,
    /// Replaced files, too; of snapshots only the beginning.
    Times,
    /// Everything, completely.
    Whole,
}

/// Append-only files and their manifest, read-only.
#[derive(Clone, Debug)]
pub struct Log<S> {
    pub(super) storage: S,
    /// The folder's path before a file's name.
    folder: String,
    manifest: Manifest,
}

impl<S: Storage> Log<S> {
    /// Reads the manifest, which is in the same folder as the files.
    ///
    /// # Errors
    /// `Corrupt`; those of storage.
    pub async fn open(storage: S, manifest: Object) -> Result<Self> {
        let reader = storage.open(manifest.clone()).await?;
        let bytes = reader.len();
        if bytes > MANIFEST_BYTES_MAX {
            let detail = format!("the manifest is too large ({bytes} bytes)");
            return Err(Error::corrupt("reading the manifest", detail).on(manifest));
        }
        let text = reader.read_at(0, bytes as u32).await?;
        let folder = match &manifest {
            Object::Archive(name) => name.rsplit_once('/').map_or("", |(folder, _)| folder),
            _ => "",
        };
        let folder = match folder {
            "" => String::new(),
            folder => format!("{folder}/"),
        };
        let decoded = Manifest::decode(&text).map_err(|error| error.on(manifest.clone()))?;
        Ok(Self {
            storage,
            folder,
            manifest: decoded,
        })
    }

    /// The list of files.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// A file's name in the storage.
    pub fn object(&self, file: &File) -> Object {
        Object::Archive(format!("{}{}", self.folder, file.name).into())
    }

    /// Reads the files, for the state of a second or the newest. A file's fault is reported with that file.
    ///
    /// # Errors
    /// `Missing` if the manifest lacks an incremental file between others of the newest chain.
    pub async fn survey(
        &self,
        depth: Depth,
        until: Option<u64>,
        mut progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Survey> {
        let chains = match depth {
            Depth::Newest => self.manifest.chains()?.into_iter().take(1).collect(),
            Depth::Times | Depth::Whole => self.manifest.chains()?,
        };
        let mut survey = Survey {
            files: Vec::new(),
            chains,
            until,
        };
        let newest: Vec<&File> = survey
            .chains
            .iter()
            .take(1)
            .flat_map(Chain::files)
            .collect();
        let is_wanted = |file: &&File| depth != Depth::Newest || newest.contains(file);
        let files: Vec<File> = self.manifest.files().filter(is_wanted).cloned().collect();
        let mut readers = Vec::new();
        for file in &files {
            readers.push(self.storage.open(self.object(file)).await);
        }
        let length = |reader: &Result<S::Reader>| reader.as_ref().map_or(0, |reader| reader.len());
        let mut told = Progress {
            of_bytes: readers.iter().map(length).sum(),
            ..Progress::default()
        };
        let mut before = 0;
        for (file, reader) in files.into_iter().zip(readers) {
            let bytes = length(&reader);
            let found: Result<Found> = match reader {
                Err(error) => Err(error),
                Ok(reader) => {
                    let object = self.object(&file);
                    let tell = |offset| {
                        told.bytes = before + offset;
                        progress(told);
                    };
                    look(
                        reader,
                        object,
                        file.is_rdb(),
                        until,
                        depth == Depth::Whole,
                        tell,
                    )
                    .await
                }
            };
            before += bytes;
            told.bytes = before;
            progress(told);
            survey.files.push(Surveyed { file, bytes, found });
        }
        Ok(survey)
    }

    /// Loads the state that `survey` was made for.
    ///
    /// # Errors
    /// `Invalid` for a second that is not covered, and for unsupported data, unless it is skipped; `Corrupt`; those of
    /// storage and of the sink. The sink then has a part of the state.
    pub async fn load<K: Sink>(
        &self,
        survey: &Survey,
        options: Options,
        sink: &mut K,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Report> {
        if options.to != survey.until {
            let detail = "the archive was scanned for a different restore point";
            return Err(Error::new(ErrorKind::Invalid, DOING, detail));
        }
        let Some(chain) = survey.chain(options.to) else {
            return Err(not_covered(options.to, &survey.covered()));
        };
        self.load_chain(survey, chain, options, sink, progress)
            .await
    }

    /// Loads a chain whose files were surveyed: one without its base continues from the sink's present state.
    ///
    /// # Errors
    /// As [`Log::load`].
    pub async fn load_chain<K: Sink>(
        &self,
        survey: &Survey,
        chain: &Chain,
        options: Options,
        sink: &mut K,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Report> {
        if let Some(error) = survey.fault(chain, DOING) {
            return Err(error);
        }
        let of_bytes = chain.files().filter_map(|file| survey.of(&file.name));
        let of_bytes = of_bytes.map(|surveyed| surveyed.bytes).sum();
        let mut loader = Loader::new(options, sink, of_bytes, progress);
        loader.report.covered = survey.covered();
        let scans: Vec<&Scan> = chain
            .files()
            .filter_map(|file| scan_of(survey, file))
            .collect();
        loader.foresee(&scans);
        for file in chain.files() {
            let object = self.object(file);
            let reader = self.storage.open(object.clone()).await?;
            let mut start = 0;
            let found = survey.of(&file.name).map(|surveyed| &surveyed.found);
            let Some(Ok(found)) = found else {
                let detail = format!("{object} was not scanned");
                return Err(Error::new(ErrorKind::Invalid, DOING, detail));
            };
            if found.snapshot.is_some() {
                start = loader.rdb(reader.clone(), object.clone()).await?;
            }
            let Some(scan) = &found.commands else {
                continue;
            };
            let end = scan.end();
            if let Some(gap) = scan.gaps.iter().find(|gap| gap.offset < end) {
                let why = format!(
                    "the AOF has a gap from Unix time {} until the next base file; restorable times: {}",
                    gap.seconds,
                    listed(&survey.covered())
                );
                return Err(Error::new(ErrorKind::Invalid, DOING, why)
                    .on(object)
                    .at(gap.offset));
            }
            loader.aof(reader, object, start, scan).await?;
            if scan.cutoff.is_some() {
                break;
            }
        }
        loader.finish().await
    }
}

impl<S: Storage> Log<S> {
    /// Loads some ranges of a chain with the given `standing`, into a sink that may have others. Without `only` it
    /// loads all keys, into an empty sink.
    ///
    /// # Errors
    /// As [`Log::load`].
    pub async fn load_ranges<K: Sink>(
        &self,
        survey: &Survey,
        (chain, standing): (&Chain, &Standing),
        only: Option<Ranges>,
        options: Options,
        sink: &mut K,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Report> {
        let (first, from) = standing.emptied.unwrap_or((0, 0));
        let of_bytes = chain.files().filter_map(|file| survey.of(&file.name));
        let of_bytes = of_bytes.map(|surveyed| surveyed.bytes).sum();
        let mut loader = Loader::new(options, sink, of_bytes, progress);
        loader.only = only;
        for (place, file) in chain.files().enumerate().skip(first) {
            let object = self.object(file);
            let reader = self.storage.open(object.clone()).await?;
            let found = survey.of(&file.name).map(|surveyed| &surveyed.found);
            let Some(Ok(found)) = found else {
                let detail = format!("{object} was not scanned");
                return Err(Error::new(ErrorKind::Invalid, DOING, detail));
            };
            let mut start = if place == first { from } else { 0 };
            if found.snapshot.is_some() && start == 0 {
                start = loader.rdb(reader.clone(), object.clone()).await?;
            }
            let Some(scan) = &found.commands else {
                continue;
            };
            loader.aof(reader, object, start, scan).await?;
            if scan.cutoff.is_some() {
                break;
            }
        }
        loader.finish().await
    }

    /// The libraries of functions in a chain of Trilith's own files, at the moment that `survey` was made for; and the
    /// last second up to that moment that the chain has.
    ///
    /// # Errors
    /// `Corrupt`; those of storage.
    pub async fn libraries(&self, survey: &Survey, chain: &Chain) -> Result<(Libraries, u64)> {
        let (mut libraries, mut last) = (Libraries::default(), 0);
        for file in chain.files() {
            let object = self.object(file);
            let reader = self.storage.open(object.clone()).await?;
            let Some(scan) = scan_of(survey, file) else {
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
                    libraries.follow_item(&item);
                }
                continue;
            };
            let mut commands = aof::Reader::new(reader, object).end_at(scan.end());
            while let Some(item) = commands.next().await? {
                match item {
                    aof::Item::Command(command) if command.is("function") => {
                        libraries.follow(&command.args);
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

/// The scan of a file's commands, if it has any.
fn scan_of<'a>(survey: &'a Survey, file: &File) -> Option<&'a Scan> {
    survey
        .of(&file.name)?
        .found
        .as_ref()
        .ok()?
        .commands
        .as_ref()
}

fn not_covered(to: Option<u64>, covered: &[TimeSpan]) -> Error {
    let detail = match to {
        Some(to) => format!(
            "cannot restore to Unix time {to}; restorable times: {}",
            listed(covered)
        ),
        None => "no files to restore from".to_owned(),
    };
    Error::new(ErrorKind::Invalid, DOING, detail)
}

fn listed(covered: &[TimeSpan]) -> String {
    if covered.is_empty() {
        return "none".to_owned();
    }
    let each = covered.iter();
    let each: Vec<String> = each
        .map(|covered| format!("{} to {}", covered.from, covered.to))
        .collect();
    each.join(" and ")
}
