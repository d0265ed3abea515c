//! Loads single files into a sink.

use bytes::Bytes;

use super::interpret::{Databases, Hold, Interpreter, Key};
use super::ranges::Ranges;
use super::report::{FileReport, Loaded, Progress, Report, Torn};
use super::sink::Sink;
use super::survey::{ELEMENT_DEADLINES, look_at_rdb};
use trilith_redis::archive::aof::{
    AnnotationKind, Command, Item, Positions, Reader, Scan, Scanner,
};
use trilith_redis::archive::{POSITIONS_FIELD, StringCommands, rdb};
use trilith_store::storage::{self, Object};
use trilith_store::{MaybeSend, Result};

/// Keys or commands between two reports of progress.
const TELL_EVERY: u64 = 4096;
/// Bytes that identify an RDB file.
const RDB_MAGIC_BYTES: u64 = 5;

/// Options for loading files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Whether unsupported data is counted and skipped. Otherwise it is an error that names it.
    pub skip_unsupported: bool,
    /// The second whose state is loaded; `None` for the newest.
    pub to: Option<u64>,
    /// The time by the host's clock, in milliseconds: keys with a deadline up to then have expired.
    pub now_ms: u64,
}

/// Loads a snapshot.
///
/// # Errors
/// `Invalid` for unsupported data, unless it is skipped; `Corrupt`; those of storage and of the sink.
pub async fn load_rdb<R: storage::Reader, K: Sink>(
    reader: R,
    object: Object,
    options: Options,
    sink: &mut K,
    progress: impl FnMut(Progress) + MaybeSend,
) -> Result<Report> {
    let mut loader = Loader::new(options, sink, reader.len(), progress);
    loader.interpreter.hold = Hold::Nothing;
    loader.rdb(reader, object).await?;
    loader.finish().await
}

/// Loads a file of commands, which may begin with a snapshot, as those of Redis before version 7 do. A torn tail is
/// reported and not loaded.
///
/// # Errors
/// As [`load_rdb`].
pub async fn load_aof<R: storage::Reader, K: Sink>(
    reader: R,
    object: Object,
    options: Options,
    sink: &mut K,
    progress: impl FnMut(Progress) + MaybeSend,
) -> Result<Report> {
    let mut loader = Loader::new(options, sink, 2 * reader.len(), progress);
    let mut start = 0;
    if begins_with_rdb(&reader).await? {
        let snapshot = look_at_rdb(reader.clone(), object.clone(), true).await?;
        start = snapshot.whole.map_or(0, |whole| whole.end);
    }
    let scanned = Reader::new(reader.clone(), object.clone()).start_at(start);
    let scan = Scanner::new(scanned).until(options.to).run(|_| {}).await?;
    loader.foresee(&[&scan]);
    if start > 0 {
        loader.rdb(reader.clone(), object.clone()).await?;
    }
    loader.aof(reader, object, start, &scan).await?;
    loader.finish().await
}

/// Whether a file of commands begins with a snapshot.
pub(super) async fn begins_with_rdb<R: storage::Reader>(reader: &R) -> Result<bool> {
    let bytes = reader.len().min(RDB_MAGIC_BYTES) as u32;
    Ok(rdb::is_rdb(&reader.read_at(0, bytes).await?))
}

/// Loads files one after another.
pub(super) struct Loader<'a, K, P> {
    pub(super) interpreter: Interpreter<'a, K>,
    progress: P,
    told: Progress,
    /// Bytes of the files before this one.
    before: u64,
    /// Only keys of these ranges are loaded.
    pub(super) only: Option<Ranges>,
    pub(super) report: Report,
}

impl<'a, K: Sink, P: FnMut(Progress) + MaybeSend> Loader<'a, K, P> {
    pub(super) fn new(options: Options, sink: &'a mut K, of_bytes: u64, progress: P) -> Self {
        Self {
            interpreter: Interpreter::new(sink, options.skip_unsupported, options.now_ms),
            progress,
            told: Progress {
                of_bytes,
                ..Progress::default()
            },
            before: 0,
            only: None,
            report: Report::default(),
        }
    }

    /// Prepares for the files of commands that will be loaded, before anything is.
    pub(super) fn foresee(&mut self, scans: &[&Scan]) {
        self.interpreter.databases = Databases::before(scans.iter().copied());
        // Only Trilith writes positions.
        if scans.iter().any(|scan| !scan.positions.is_complete()) {
            self.interpreter.hold = Hold::Everything;
        }
    }

    /// Whether a command is wanted. Only Trilith's own logs are loaded in part, where a command's keys are of one
    /// range. FLUSHALL is not wanted then, as reading begins after it.
    fn wants(&self, command: &Command) -> bool {
        self.only.as_ref().is_none_or(|only| {
            let key = command.args.get(if command.is("xgroup") { 2 } else { 1 });
            command.is("select") || key.is_some_and(|key| only.has(key))
        })
    }

    /// The key of a snapshot's item at `offset`, if it is wanted and can be held.
    fn admit(&mut self, offset: u64, name: &[u8]) -> Result<Option<Key>> {
        if self.only.as_ref().is_some_and(|only| !only.has(name)) {
            return Ok(None);
        }
        self.count(offset);
        self.interpreter.offset = offset;
        let key = self.interpreter.key(Bytes::copy_from_slice(name));
        Ok(self.interpreter.admits(&key)?.then_some(key))
    }

    /// Counts an item that was read, up to this offset.
    fn count(&mut self, offset: u64) {
        self.told.items += 1;
        if self.told.items.is_multiple_of(TELL_EVERY) {
            self.told.bytes = self.before + offset;
            (self.progress)(self.told);
        }
    }

    /// Loads a snapshot. Returns where it ends.
    pub(super) async fn rdb<R: storage::Reader>(
        &mut self,
        reader: R,
        object: Object,
    ) -> Result<u64> {
        self.interpreter.begin(object.clone());
        let (bytes, first) = (reader.len(), self.told.items);
        let mut rdb = rdb::Reader::open(reader, object.clone()).await?;
        let seconds = self.rdb_items(&mut rdb).await?;
        let (end, checked) = rdb
            .file_end()
            .map_or((bytes, false), |end| (end.offset, end.has_checksum));
        self.interpreter.flush().await?;
        self.done(end, seconds);
        self.report.files.push(FileReport {
            object,
            loaded: Loaded::Rdb { checked },
            bytes,
            items: self.told.items - first,
            times: seconds.map(|seconds| (seconds, seconds)),
            skipped: std::mem::take(&mut self.interpreter.skipped),
            torn: None,
            cut: None,
        });
        Ok(end)
    }

    /// Loads all items of a snapshot. Returns the second in which it was made, if it says so.
    async fn rdb_items<R: storage::Reader>(
        &mut self,
        rdb: &mut rdb::Reader<R>,
    ) -> Result<Option<u64>> {
        let mut seconds = None;
        while let Some(item) = rdb.next().await? {
            match item {
                rdb::Item::Aux {
                    name: b"ctime",
                    value,
                } => {
                    seconds = std::str::from_utf8(value)
                        .ok()
                        .and_then(|text| text.parse().ok());
                }
                rdb::Item::Aux { name, value } if name == POSITIONS_FIELD.as_bytes() => {
                    self.report.reached = Positions::parse(value);
                }
                rdb::Item::Select(database) => self.interpreter.databases.select(database),
                rdb::Item::Entry {
                    offset,
                    key,
                    value,
                    deadline_ms,
                    ..
                } => {
                    if let Some(key) = self.admit(offset, key)? {
                        self.interpreter
                            .load_string(key, value, deadline_ms)
                            .await?;
                    }
                }
                rdb::Item::LongString {
                    offset,
                    key,
                    deadline_ms,
                    ..
                } => {
                    if let Some(key) = self.admit(offset, key)? {
                        Box::pin(self.long_string(&key, deadline_ms, rdb)).await?;
                    }
                }
                rdb::Item::Collection {
                    offset,
                    key,
                    deadline_ms,
                    ..
                } => {
                    if let Some(key) = self.admit(offset, key)? {
                        self.collection(&key, deadline_ms, rdb).await?;
                    }
                }
                other if self.interpreter.libraries.follow_item(&other) => {}
                other => self.skip(&other)?,
            }
        }
        Ok(seconds)
    }

    /// Loads the long string that `rdb` has just returned.
    async fn long_string<R: storage::Reader>(
        &mut self,
        key: &Key,
        deadline_ms: u64,
        rdb: &mut rdb::Reader<R>,
    ) -> Result<()> {
        let interpreter = &mut self.interpreter;
        let Some(in_sink_ms) = interpreter.begin_value(key, deadline_ms).await? else {
            return Ok(());
        };
        let mut string = StringCommands::default();
        while let part @ Some(_) = rdb.next_part().await? {
            interpreter.load_string_part(key, &mut string, part).await?;
        }
        interpreter.load_string_part(key, &mut string, None).await?;
        interpreter.end_value(key, deadline_ms, in_sink_ms).await
    }

    /// Loads the collection that `rdb` has just returned.
    async fn collection<R: storage::Reader>(
        &mut self,
        key: &Key,
        deadline_ms: u64,
        rdb: &mut rdb::Reader<R>,
    ) -> Result<()> {
        let interpreter = &mut self.interpreter;
        let Some(in_sink_ms) = interpreter.begin_value(key, deadline_ms).await? else {
            return Ok(());
        };
        let mut pieces = rdb.pieces();
        if interpreter.needs_stand_ins() {
            Box::pin(pieces.add_stand_ins()).await?;
        }
        while let Some(piece) = pieces.next().await? {
            interpreter
                .load_piece(key, piece, pieces.deadlines())
                .await?;
        }
        if pieces.has_deadlines() {
            interpreter.unsupported(ELEMENT_DEADLINES, &key.to_string())?;
        }
        interpreter.end_value(key, deadline_ms, in_sink_ms).await
    }

    /// Counts an item that is not loaded, or refuses it.
    fn skip(&mut self, item: &rdb::Item<'_>) -> Result<()> {
        let interpreter = &mut self.interpreter;
        match *item {
            rdb::Item::Unsupported {
                offset, key, kind, ..
            } => {
                interpreter.offset = offset;
                let key = interpreter.key(Bytes::copy_from_slice(key));
                interpreter.unsupported(&format!("type {kind}"), &key.to_string())?;
                interpreter.mark_unknown(&key);
            }
            rdb::Item::Library { .. } | rdb::Item::LegacyFunctions { .. } => {
                interpreter.pass_over("library of functions")
            }
            rdb::Item::Module { name, .. } => {
                interpreter.pass_over(&format!(
                    "data of module {}",
                    String::from_utf8_lossy(&name)
                ));
            }
            rdb::Item::Other {
                description: what, ..
            } => interpreter.pass_over(what),
            _ => {}
        }
        Ok(())
    }

    /// Loads commands from `start` on, as far as they are complete and wanted.
    pub(super) async fn aof<R: storage::Reader>(
        &mut self,
        reader: R,
        object: Object,
        start: u64,
        scan: &Scan,
    ) -> Result<()> {
        self.interpreter.begin(object.clone());
        let (bytes, first) = (reader.len(), self.told.items);
        let end = scan.end();
        let mut commands = Reader::new(reader, object.clone())
            .start_at(start)
            .end_at(end);
        let mut times: Option<(u64, u64)> = None;
        while let Some(item) = commands.next().await? {
            match item {
                Item::Command(command) => {
                    let offset = command.offset;
                    if !self.wants(&command) {
                        continue;
                    }
                    match command.long_value {
                        None => self.interpreter.command(command).await?,
                        Some(_) => Box::pin(self.interpreter.long_set(command, &commands)).await?,
                    }
                    self.count(offset);
                }
                Item::Annotation {
                    kind: AnnotationKind::Timestamp(seconds),
                    ..
                } => {
                    let (earliest, latest) = times.unwrap_or((seconds, seconds));
                    times = Some((earliest.min(seconds), latest.max(seconds)));
                    self.interpreter.seconds = Some(seconds);
                }
                Item::Annotation { .. } => {}
            }
        }
        self.interpreter.flush().await?;
        if scan.cutoff_positions.is_complete() {
            self.report.reached = Some(scan.cutoff_positions.clone());
        }
        self.done(end, times.map(|(_, latest)| latest));
        let torn = scan.torn_tail.filter(|_| scan.cutoff.is_none());
        self.report.files.push(FileReport {
            object,
            loaded: Loaded::Aof,
            bytes,
            items: self.told.items - first,
            times,
            skipped: std::mem::take(&mut self.interpreter.skipped),
            torn: torn.map(|tear| Torn {
                offset: scan.valid_len,
                bytes: bytes - scan.valid_len,
                tear,
            }),
            cut: scan.cutoff,
        });
        Ok(())
    }

    fn done(&mut self, bytes: u64, seconds: Option<u64>) {
        self.before += bytes;
        self.told.bytes = self.before;
        (self.progress)(self.told);
        self.report.last = self.report.last.max(seconds);
    }

    /// Ends loading, after everything has been read.
    pub(super) async fn finish(mut self) -> Result<Report> {
        self.interpreter.finish(&mut self.report).await?;
        self.told.bytes = self.told.of_bytes;
        (self.progress)(self.told);
        Ok(self.report)
    }
}
