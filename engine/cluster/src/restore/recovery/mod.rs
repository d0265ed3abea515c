//! The newest state that a node's archive has, from whatever is sound in it.
//!
//! In the best case that is the newest base and the append-only files since. If one of them is damaged, other files may
//! have the same data: an older base that is kept for going back in time and the files since, or the snapshot and the
//! files since. Otherwise it is the state before the damage, or the snapshot alone, whichever is newer. Everything is
//! read and checked before anything is loaded: the loaded state is always one that the node has had, as a whole.

mod choose;
mod overlap;
mod sound;

use super::interpret::Hold;
use super::load::{Loader, Options, begins_with_rdb};
use super::log::Log;
use super::mode::mode_in;
use super::report::{Progress, Report};
use super::sink::Sink;
use super::survey::{SnapshotFound, look_at_rdb};
use trilith_redis::Mode;
use trilith_redis::archive::RDB_FILE;
use trilith_redis::archive::aof::{File, Positions, names};
use trilith_store::sorted::SortedMap;
use trilith_store::storage::{Object, Reader as _};
use trilith_store::{Error, ErrorKind, MaybeSend, Result, Storage};

use choose::Choice;
use sound::{Sound, Stop};

/// Something in the archive that is not loaded, and the reason.
#[derive(Clone, Debug)]
pub struct PassedOver {
    /// The file.
    pub object: Object,
    /// The offset from which on it is not loaded; none for the whole file.
    pub offset: Option<u64>,
    /// The reason.
    pub why: String,
}

/// The contents of a file.
#[derive(Clone, Debug)]
struct Looked {
    object: Object,
    bytes: u64,
    /// A sound snapshot, which the file is or begins with.
    snapshot: Option<SnapshotFound>,
    /// Its commands.
    commands: Option<Sound>,
    /// The offset of the first command to load.
    start: u64,
}

impl Looked {
    /// Why it is not loaded to its end, and from which offset.
    fn stopped(&self) -> Option<PassedOver> {
        let commands = self.commands.as_ref()?;
        let why = match commands.stop.as_ref()? {
            Stop::Torn(tear) => {
                let bytes = self.bytes.saturating_sub(commands.upto);
                format!(
                    "the file {}; ignored the last {bytes} bytes",
                    tear.describe()
                )
            }
            Stop::Damaged(error) => error.to_string(),
            Stop::Gap(second) => {
                format!("the AOF has a gap at Unix time {second}")
            }
        };
        Some(PassedOver {
            object: self.object.clone(),
            offset: Some(commands.upto),
            why,
        })
    }
}

/// An archive that was checked, and the files to load from it. Read-only.
#[derive(Clone, Debug)]
pub struct Recovery<S> {
    storage: S,
    choice: Choice,
    passed_over: Vec<PassedOver>,
}

impl<S: Storage> Recovery<S> {
    /// Reads and checks the append-only files and the snapshot, every byte of them. `None` if there is neither.
    ///
    /// # Errors
    /// `Corrupt` if there are files, and no state can be made of them; it gives the reason for each file. Those of
    /// storage.
    pub async fn look(
        storage: S,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Option<Self>> {
        let mut looking = Looking {
            storage: &storage,
            progress,
            told: Progress::default(),
            before: 0,
            dumped: None,
            passed_over: Vec::new(),
        };
        let log = match Log::open(storage.clone(), names::manifest()).await {
            Ok(log) => Some(log),
            Err(error) => {
                looking.note(names::manifest(), error)?;
                None
            }
        };
        let dump = Object::Archive(RDB_FILE.into());
        looking.measure(log.as_ref(), &dump).await?;
        let dump = looking.file(dump, None).await?;
        looking.dumped = dump
            .as_ref()
            .and_then(|dump| dump.snapshot.as_ref()?.at.clone());
        let mut files = SortedMap::new();
        for file in log.iter().flat_map(|log| log.manifest().files()) {
            let object = names::in_directory(&file.name);
            if let Some(looked) = looking.file(object, Some(file)).await? {
                files.insert(file.name.clone(), looked);
            }
        }
        let mut passed_over = looking.passed_over;
        let manifest = log.as_ref().map(Log::manifest);
        let Some(mut choice) = choose::choose(manifest, &files, dump.as_ref()) else {
            return match passed_over.is_empty() {
                true => Ok(None),
                false => Err(hopeless(&passed_over)),
            };
        };
        passed_over.extend(choice.steps.iter().filter_map(Looked::stopped));
        passed_over.append(&mut choice.left);
        Ok(Some(Self {
            storage,
            choice,
            passed_over,
        }))
    }

    /// The last second in the loaded state; `None` if the files do not say.
    pub fn until(&self) -> Option<u64> {
        self.choice.until
    }

    /// Whether it is everything that was written to the archive, except for a torn tail.
    pub fn is_whole(&self) -> bool {
        self.choice.is_whole
    }

    /// The files that are loaded, in order.
    pub fn files(&self) -> impl Iterator<Item = &Object> {
        self.choice.steps.iter().map(|step| &step.object)
    }

    /// The mode of the node that wrote them.
    pub async fn mode(&self) -> Mode {
        let mode = mode_in(&self.storage, self.files().cloned().collect());
        mode.await.unwrap_or_default()
    }

    /// What is not loaded: damaged files, and what follows damage, a gap or a torn tail.
    pub fn passed_over(&self) -> &[PassedOver] {
        &self.passed_over
    }

    /// Loads it.
    ///
    /// # Errors
    /// `Invalid` for unsupported data, unless it is skipped; those of storage and of the sink. The sink then has a part
    /// of the state.
    pub async fn load<K: Sink>(
        &self,
        options: Options,
        sink: &mut K,
        progress: impl FnMut(Progress) + MaybeSend,
    ) -> Result<Report> {
        if options.to.is_some() {
            let detail = "recovery restores only the latest state, not a point in time";
            return Err(Error::new(ErrorKind::Invalid, "recovering", detail));
        }
        let steps = &self.choice.steps;
        let of_bytes = steps.iter().map(|step| step.bytes).sum();
        let mut loader = Loader::new(options, sink, of_bytes, progress);
        let mut commands = steps.iter().filter_map(|step| step.commands.as_ref());
        // The effect of another program's commands may depend on the state.
        if commands.any(|commands| commands.at.is_none()) {
            loader.interpreter.hold = Hold::Everything;
        }
        for step in steps {
            let reader = self.storage.open(step.object.clone()).await?;
            if step.snapshot.is_some() {
                loader.rdb(reader.clone(), step.object.clone()).await?;
            }
            if let Some(commands) = &step.commands {
                let (object, start) = (step.object.clone(), step.start);
                loader.aof(reader, object, start, &commands.scan()).await?;
            }
        }
        loader.finish().await
    }
}

/// Reads files, and lists those that are unusable.
struct Looking<'a, S, P> {
    storage: &'a S,
    progress: P,
    told: Progress,
    /// Bytes of the files before this one.
    before: u64,
    /// The positions of the snapshot.
    dumped: Option<Positions>,
    passed_over: Vec<PassedOver>,
}

impl<S: Storage, P: FnMut(Progress) + MaybeSend> Looking<'_, S, P> {
    /// Adds up how many bytes there are to read.
    async fn measure(&mut self, log: Option<&Log<S>>, dump: &Object) -> Result<()> {
        let files = log.iter().flat_map(|log| log.manifest().files());
        let files = files.map(|file| names::in_directory(&file.name));
        for object in files.chain([dump.clone()]) {
            if let Ok(reader) = self.storage.open(object).await {
                self.told.of_bytes += reader.len();
            }
        }
        Ok(())
    }

    /// Lists a file that is unusable. A missing file that the manifest does not name is not listed.
    fn note(&mut self, object: Object, error: Error) -> Result<()> {
        match error.kind() {
            ErrorKind::Missing => Ok(()),
            ErrorKind::Corrupt | ErrorKind::Newer | ErrorKind::Invalid => {
                self.passed_over.push(PassedOver {
                    object,
                    offset: None,
                    why: error.to_string(),
                });
                Ok(())
            }
            _ => Err(error),
        }
    }

    /// Reads a file: one that the manifest names, or the snapshot.
    async fn file(&mut self, object: Object, file: Option<&File>) -> Result<Option<Looked>> {
        let reader = match self.storage.open(object.clone()).await {
            Ok(reader) => reader,
            Err(error) if error.kind() == ErrorKind::Missing && file.is_some() => {
                self.passed_over.push(PassedOver {
                    object,
                    offset: None,
                    why: "listed in the manifest but missing".to_owned(),
                });
                return Ok(None);
            }
            Err(error) => {
                self.note(object, error)?;
                return Ok(None);
            }
        };
        let bytes = reader.len();
        let is_rdb = file.is_none_or(File::is_rdb);
        let looked = self.contents(reader, object.clone(), is_rdb).await;
        self.before += bytes;
        self.told.bytes = self.before;
        (self.progress)(self.told);
        match looked {
            Ok(looked) => Ok(Some(looked)),
            Err(error) => {
                self.note(object, error)?;
                Ok(None)
            }
        }
    }

    async fn contents(
        &mut self,
        reader: S::Reader,
        object: Object,
        is_rdb: bool,
    ) -> Result<Looked> {
        let mut looked = Looked {
            object: object.clone(),
            bytes: reader.len(),
            snapshot: None,
            commands: None,
            start: 0,
        };
        if is_rdb || begins_with_rdb(&reader).await? {
            let snapshot = look_at_rdb(reader.clone(), object.clone(), true).await?;
            looked.start = snapshot.whole.as_ref().map_or(0, |whole| whole.end);
            looked.snapshot = Some(snapshot);
        }
        if !is_rdb {
            let tell = |offset| {
                self.told.bytes = self.before + offset;
                (self.progress)(self.told);
            };
            looked.commands =
                Some(sound::look(reader, object, looked.start, self.dumped.as_ref(), tell).await?);
        }
        Ok(looked)
    }
}

/// The error if there are files, and none is usable.
fn hopeless(passed_over: &[PassedOver]) -> Error {
    let each = passed_over.iter();
    let each: Vec<String> = each
        .map(|passed| format!("{}: {}", passed.object, passed.why))
        .collect();
    Error::corrupt("recovering from the archive", each.join("; "))
}
