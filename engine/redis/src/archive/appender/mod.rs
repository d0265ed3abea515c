//! The files of the AOF: appends to the last of them, begins new ones, and writes the manifest that names them.
//!
//! A file is named in the manifest only once its beginning is synced. Each write ends with the positions that the file
//! has reached, and a checksum over all of it: when the file is opened again, everything behind the last sound write is
//! cut off. A file is ended when it is large, so that no more than that is read when the store is opened.
//!
//! Where changes are missing from the commands (a *gap*), or nothing could be written for a while, the next file stays
//! *hidden*, which means that no manifest names it, until there is a base to go before it.

mod open;
mod repair;

use super::aof::{File, Kind, Manifest, Missing, Positions, checksum, encode, names};
use super::feed::Batch;
use super::timed::TimedFile;
use super::{TimedStorage, draft_of};
use crate::Mode;
pub(crate) use open::Found;
use repair::Unended;
use trilith_store::crc32;
use trilith_store::sorted::SortedMap;
use trilith_store::storage::{Durability, Writer as _};
use trilith_store::{Error, ErrorKind, Result, Storage};

/// A file that is this long is ended, and another one begun.
const FILE_BYTES: u64 = if cfg!(test) { 12 << 10 } else { 64 << 20 };

/// How much is appended at once.
const PIECE_BYTES: usize = 1 << 20;

/// See the [module](self).
pub(crate) struct Appender<S: Storage> {
    storage: TimedStorage<S>,
    /// As it is stored.
    manifest: Manifest,
    /// Replacing the stored manifest has failed, so it may be either the old or the new one.
    is_manifest_unknown: bool,
    current: Option<Current<S::Writer>>,
    /// Up to which entry the files have everything of each range.
    at: SortedMap<u32, u64>,
    time_s: u64,
    /// Changes that are missing from the commands, unless a base has been written since.
    gap: Option<Missing>,
    /// The same, for changes that a base which is being written will have.
    gap_before: Option<Missing>,
    /// The numbers that were used last.
    last_base: u64,
    last_increment: u64,
    /// The present file continues the last named one.
    follows: bool,
    /// The file that was begun for the commands after a base that is being written.
    cut: Option<u64>,
    /// Lengths of the files that the manifest names, without the present one's.
    sizes: SortedMap<String, u64>,
    /// A buffer for positions.
    lines: Vec<u8>,
    /// Whether this process has written the mode to the present file.
    has_mode: bool,
    /// A file that could not be ended yet.
    unended: Option<Unended>,
}

/// The file that is appended to.
struct Current<W> {
    file: File,
    writer: TimedFile<W>,
    /// The manifest does not name it yet.
    is_hidden: bool,
    bytes: u64,
    synced: u64,
    /// The end of the last complete write.
    whole: u64,
    /// The checksum of the bytes after it.
    sum: crc32::Hasher,
}

impl<S: Storage> Appender<S> {
    /// Whether there is a file to append to.
    pub fn is_open(&self) -> bool {
        self.current.is_some()
    }

    /// Since when changes are missing from the commands.
    pub fn gap_s(&self) -> Option<u64> {
        let gap = self.gap_before.as_ref().or(self.gap.as_ref());
        gap.map(|missing| missing.since_s)
    }

    /// Bytes that are read for the newest state: the base's, and all of them.
    pub fn sizes(&self) -> (u64, u64) {
        let size = |file: &File| self.sizes.get(&file.name).copied().unwrap_or(0);
        let base = self.manifest.base.as_ref().map_or(0, size);
        let increments: u64 = self.manifest.increments.iter().map(size).sum();
        let current = self.current.as_ref().map_or(0, |current| current.bytes);
        (base, base + increments + current)
    }

    /// Bytes of files that a base has replaced, and how many they are.
    pub fn history(&self) -> (u64, usize) {
        let files = &self.manifest.history;
        let bytes = files.iter().filter_map(|file| self.sizes.get(&file.name));
        (bytes.sum(), files.len())
    }

    /// The number of the file that was begun last for a new base; returned once.
    pub fn take_cut(&mut self) -> Option<u64> {
        self.cut.take()
    }

    /// Appends a batch, and begins another file where one is due.
    ///
    /// # Errors
    /// Those of storage: then [`Self::close`] is all that may be called.
    pub async fn write(&mut self, batch: &Batch, mode: Mode) -> Result<()> {
        let Some(current) = &mut self.current else {
            return Err(not_open());
        };
        self.at.extend(batch.at.iter().copied());
        self.time_s = self.time_s.max(batch.time_s);
        self.gap = Missing::joined(self.gap.take(), batch.gap.clone());
        // Not in the file's header: a new store has a file before it has a mode.
        if mode == Mode::Standalone && !std::mem::replace(&mut self.has_mode, true) {
            let line = [encode::STANDALONE, b"\r\n"].concat();
            current.sum.update(&line);
            current.bytes = current.writer.append(&line)?;
        }
        current.sum.update(&batch.bytes);
        // In pieces, so that the storage need not buffer all of it, and a slow disk shows progress.
        for (number, piece) in batch.bytes.chunks(PIECE_BYTES).enumerate() {
            if number > 0 {
                let settled = current.writer.settle(current.bytes, Durability::Written);
                settled.await?;
            }
            current.bytes = current.writer.append(piece)?;
        }
        if batch.is_partial {
            let settled = current.writer.settle(current.bytes, Durability::Written);
            return settled.await;
        }
        self.lines.clear();
        Positions::encode(&mut self.lines, batch.at.iter().copied());
        checksum::end_summed(&mut self.lines, std::mem::take(&mut current.sum));
        current.bytes = current.writer.append(&self.lines)?;
        let settled = current.writer.settle(current.bytes, Durability::Written);
        settled.await?;
        current.whole = current.bytes;
        let (is_long, is_hidden) = (current.bytes >= FILE_BYTES, current.is_hidden);
        if batch.ends_file {
            self.next_file(self.gap.is_some()).await?;
            self.cut = self.current.as_ref().map(|current| current.file.seq);
        } else if is_long && !is_hidden {
            self.next_file(false).await?;
        }
        Ok(())
    }

    /// Syncs everything that was written.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn sync(&mut self) -> Result<()> {
        let Some(current) = &mut self.current else {
            return Err(not_open());
        };
        if current.synced < current.bytes {
            let settled = current.writer.settle(current.bytes, Durability::Synced);
            settled.await?;
            current.synced = current.bytes;
        }
        Ok(())
    }

    /// Begins a file behind the present one.
    async fn next_file(&mut self, hidden: bool) -> Result<()> {
        // Only the last file may be torn.
        self.sync().await?;
        let seq = self.last_increment + 1;
        let current = self.create(seq, hidden).await?;
        if !hidden {
            let mut next = self.manifest.clone();
            next.increments.push(current.file.clone());
            self.commit(next).await?;
        }
        self.last_increment = seq;
        if let Some(before) = self.current.replace(current) {
            self.sizes.insert(before.file.name, before.bytes);
        }
        if hidden {
            self.gap_before = self.gap.take();
        }
        Ok(())
    }

    /// Begins a hidden file, from which on everything is there, for ranges whose positions are `at`.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn begin(&mut self, at: SortedMap<u32, u64>, time_s: u64) -> Result<()> {
        (self.at, self.time_s) = (at, time_s);
        self.gap_before = Missing::joined(self.gap_before.take(), self.gap.take());
        self.end_file().await;
        // If the file before does not record the gap, the skipped number does.
        let seq = self.last_increment + if self.follows { 1 } else { 2 };
        let seq = if self.last_increment == 0 { 1 } else { seq };
        self.current = Some(self.create(seq, true).await?);
        self.cut = Some(seq);
        Ok(())
    }

    async fn create(&mut self, seq: u64, is_hidden: bool) -> Result<Current<S::Writer>> {
        let file = File {
            time: Some(self.time_s),
            ..File::new(names::increment(seq), seq, Kind::Increment)
        };
        self.has_mode = false;
        self.lines.clear();
        encode::timestamp(&mut self.lines, self.time_s);
        let at: Positions = self
            .at
            .iter()
            .map(|(&range, &index)| (range, index))
            .collect();
        at.encode_all(&mut self.lines);
        if let (false, Some(missing)) = (is_hidden, &self.gap) {
            missing.encode(&mut self.lines);
        }
        checksum::end(&mut self.lines, b"");
        let mut writer = self.storage.create(names::in_folder(&file.name)).await?;
        let bytes = writer.append(&self.lines)?;
        writer.settle(bytes, Durability::Synced).await?;
        Ok(Current {
            file,
            writer,
            is_hidden,
            bytes,
            synced: bytes,
            whole: bytes,
            sum: crc32::Hasher::new(),
        })
    }

    /// The name of the next base, and its number.
    pub fn next_base(&self) -> (String, u64) {
        let seq = self.last_base + 1;
        (names::base(seq), seq)
    }

    /// Installs a base that is complete, synced, and has its name: it takes the place of every file before `first`,
    /// which are kept as history.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn install_base(
        &mut self,
        seq: u64,
        bytes: u64,
        time_s: u64,
        first: u64,
    ) -> Result<()> {
        let is_hidden = self
            .current
            .as_ref()
            .is_some_and(|current| current.is_hidden);
        if is_hidden {
            self.sync().await?;
        }
        let mut next = self.manifest.clone();
        let (before, since): (Vec<File>, Vec<File>) = std::mem::take(&mut next.increments)
            .into_iter()
            .partition(|file| file.seq < first);
        for file in next.base.take().into_iter().chain(before) {
            next.history.push(File {
                kind: Kind::History,
                until: Some(time_s),
                ..file
            });
        }
        next.increments = since;
        if let Some(current) = self.current.as_ref().filter(|_| is_hidden) {
            next.increments.push(current.file.clone());
        }
        let base = File {
            time: Some(time_s),
            incr: Some(first),
            ..File::new(names::base(seq), seq, Kind::Base)
        };
        self.sizes.insert(base.name.clone(), bytes);
        next.base = Some(base);
        self.commit(next).await?;
        self.last_base = seq;
        if let Some(current) = self.current.as_mut().filter(|_| is_hidden) {
            current.is_hidden = false;
            self.last_increment = current.file.seq;
            self.gap_before = None;
        }
        self.follows = true;
        self.unended = None;
        Ok(())
    }

    /// Goes on after a base could not be written: names the present file if it is hidden, and records in it that
    /// changes are missing.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn go_on_without_base(&mut self) -> Result<()> {
        let Some(current) = self.current.as_mut().filter(|current| current.is_hidden) else {
            return Ok(());
        };
        if current.whole < current.bytes {
            let detail = "a transaction is partially written";
            return Err(Error::new(ErrorKind::Failed, "marking a gap", detail));
        }
        self.gap = Missing::joined(self.gap_before.take(), self.gap.take());
        self.lines.clear();
        match &self.gap {
            Some(missing) => missing.encode(&mut self.lines),
            None => encode::gap(&mut self.lines, self.time_s),
        }
        checksum::end(&mut self.lines, b"");
        current.bytes = current.writer.append(&self.lines)?;
        let settled = current.writer.settle(current.bytes, Durability::Synced);
        settled.await?;
        (current.whole, current.synced) = (current.bytes, current.bytes);
        let mut next = self.manifest.clone();
        next.increments.push(current.file.clone());
        let seq = current.file.seq;
        self.commit(next).await?;
        self.last_increment = seq;
        if let Some(current) = &mut self.current {
            current.is_hidden = false;
        }
        Ok(())
    }

    /// Drops the oldest history that is older than `oldest_s` or more than `bytes_most`, and removes its files. A base
    /// and the commands since go as a whole.
    ///
    /// # Errors
    /// Those of storage; the manifest names the files that are there.
    pub async fn retain(&mut self, oldest_s: u64, bytes_most: u64) -> Result<()> {
        let gone = super::retain::too_much(&self.manifest.history, oldest_s, bytes_most, |file| {
            self.sizes.get(&file.name).copied().unwrap_or(0)
        });
        if gone.is_empty() {
            return Ok(());
        }
        let mut next = self.manifest.clone();
        next.history.retain(|file| !gone.contains(&file.name));
        self.commit(next).await?;
        for name in &gone {
            self.sizes.remove(name);
        }
        let objects = gone.iter().map(|name| names::in_folder(name)).collect();
        self.storage.remove(objects).await
    }

    async fn commit(&mut self, next: Manifest) -> Result<()> {
        let object = names::manifest();
        let name = format!("{}/{}", names::FOLDER, names::manifest_name(names::STEM));
        let draft = draft_of(&name);
        let mut writer = self.storage.create(draft.clone()).await?;
        let bytes = writer.append(&next.encode())?;
        writer.settle(bytes, Durability::Synced).await?;
        drop(writer);
        self.is_manifest_unknown = true;
        self.storage.replace(draft, object).await?;
        (self.manifest, self.is_manifest_unknown) = (next, false);
        Ok(())
    }
}

fn not_open() -> Error {
    Error::new(ErrorKind::Closed, "writing the AOF", "no file is open")
}
