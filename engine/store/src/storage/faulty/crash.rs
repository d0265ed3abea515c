//! The state of a disk after a crash.
//!
//! The exact modes preserve only what the `Storage` contract guarantees. The torn modes use their seed to choose among all
//! permitted outcomes, independently for each file and name.

use super::disk::{Disk, File, FileId};
use crate::random::Random;
use crate::sorted::{SortedMap, SortedSet};
use crate::storage::Object;

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// The type of a simulated crash, which determines what data survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CrashMode {
    /// A process crash. Written bytes survive; bytes that were only appended are lost.
    ProcessKilled,
    /// A process crash during I/O. A prefix of the appended bytes may also survive, and removed objects may reappear.
    ProcessKilledTorn {
        /// Seed for choosing what survives.
        seed: u64,
    },
    /// A power failure. Only synced bytes survive.
    PowerLoss,
    /// A power failure during I/O. Any part of the unsynced data may also survive, possibly corrupted.
    PowerLossTorn {
        /// Seed for choosing what survives.
        seed: u64,
    },
}

impl CrashMode {
    /// Returns the two exact modes, followed by both torn modes for each of `seeds`.
    pub fn all(seeds: impl IntoIterator<Item = u64>) -> impl Iterator<Item = Self> {
        let torn = seeds.into_iter().flat_map(|seed| {
            [
                Self::ProcessKilledTorn { seed },
                Self::PowerLossTorn { seed },
            ]
        });
        [Self::ProcessKilled, Self::PowerLoss]
            .into_iter()
            .chain(torn)
    }

    /// Returns `true` if written but unsynced data can be lost.
    pub fn loses_power(self) -> bool {
        matches!(self, Self::PowerLoss | Self::PowerLossTorn { .. })
    }

    /// Returns `true` if writes can survive partially.
    pub fn is_torn(self) -> bool {
        self.rng().is_some()
    }

    fn rng(self) -> Option<Random> {
        match self {
            Self::ProcessKilled | Self::PowerLoss => None,
            Self::ProcessKilledTorn { seed } | Self::PowerLossTorn { seed } => {
                Some(Random::new(seed))
            }
        }
    }
}

impl Disk {
    /// Returns the state of the disk that the next process sees after a crash.
    pub(super) fn after_crash(&self, mode: CrashMode) -> Self {
        let mut rng = mode.rng();
        if mode.loses_power() {
            self.after_power_loss(&mut rng)
        } else {
            self.after_kill(&mut rng)
        }
    }

    fn after_kill(&self, rng: &mut Option<Random>) -> Self {
        let mut disk = self.clone();
        if let Some(rng) = rng {
            for (object, id) in &self.removed {
                if !disk.live_names.contains_key(object) && rng.coin_flip() {
                    disk.live_names.insert(object.clone(), *id);
                    disk.removed.remove(&(object.clone(), *id));
                }
            }
        }
        for file in disk.files.values_mut() {
            *file = file.after_kill(rng);
        }
        disk.collect_garbage();
        disk
    }

    fn after_power_loss(&self, rng: &mut Option<Random>) -> Self {
        let mut disk = Self {
            meta: self.meta.clone(),
            boot_id: self.boot_id + 1,
            capacity_bytes: self.capacity_bytes,
            is_full: self.is_full,
            keeps_reserve: self.keeps_reserve,
            allocation_bytes: self.allocation_bytes,
            last_id: self.last_id,
            ..Self::default()
        };
        disk.live_names = match rng {
            None => self.durable_names.clone(),
            Some(rng) => self.sample_surviving_names(rng),
        };
        disk.durable_names = disk.live_names.clone();
        let surviving_ids: SortedSet<FileId> = disk.live_names.values().copied().collect();
        for id in surviving_ids {
            let file = File::fully_synced(self.files[&id].after_power_loss(rng));
            disk.files.insert(id, file);
        }
        disk
    }

    fn sample_surviving_names(&self, rng: &mut Random) -> SortedMap<Object, FileId> {
        let names: SortedSet<&Object> = self
            .live_names
            .keys()
            .chain(self.durable_names.keys())
            .collect();
        let mut surviving = SortedMap::new();
        for name in names {
            let (live, durable) = (self.live_names.get(name), self.durable_names.get(name));
            let survivor = if live == durable || rng.coin_flip() {
                live
            } else {
                durable
            };
            if let Some(id) = survivor {
                surviving.insert(name.clone(), *id);
            }
        }
        surviving
    }
}

impl File {
    fn after_kill(&self, rng: &mut Option<Random>) -> Self {
        let mut written = self.written.clone();
        let broken = self.write_error.is_some();
        if let Some(rng) = rng.as_mut().filter(|_| !broken && !self.buffer.is_empty()) {
            let surviving_len = rng.index(self.buffer.len() + 1);
            written.extend_from_slice(&self.buffer[..surviving_len]);
        }
        let len = written.len();
        let ends = self.append_ends.iter().map(|&end| end.min(len));
        let mut append_ends: Vec<usize> = ends.filter(|&end| end > self.synced_len).collect();
        append_ends.dedup();
        Self {
            written,
            truncated_tail: self.truncated_tail.clone(),
            append_ends,
            synced_len: self.synced_len,
            sync_error: self.sync_error.clone(),
            name_is_durable: self.name_is_durable,
            writer: self.writer,
            ..Self::default()
        }
    }

    fn after_power_loss(&self, rng: &mut Option<Random>) -> Vec<u8> {
        let Some(rng) = rng else {
            return self.durable_bytes();
        };
        if self.truncated_tail.is_some() && rng.coin_flip() {
            return self.durable_bytes();
        }
        let appended = [self.written.as_slice(), self.buffer.as_slice()].concat();
        let mut torn = TornFile::new(&appended, self.synced_len);
        let mut start = self.synced_len;
        for &end in &self.append_ends {
            if start < end && end <= appended.len() {
                torn.tear_append(start, end, rng);
                start = end;
            }
        }
        if start < appended.len() {
            torn.tear_append(start, appended.len(), rng);
        }
        torn.finish(rng)
    }
}

/// Builds the contents of a file after a power failure, when only parts of its unsynced data have reached the disk.
struct TornFile<'a> {
    appended: &'a [u8],
    contents: Vec<u8>,
    /// The surviving length. Lost bytes before it read as zeros or garbage.
    len: usize,
    holes: Vec<(usize, usize)>,
}

impl<'a> TornFile<'a> {
    fn new(appended: &'a [u8], synced: usize) -> Self {
        Self {
            appended,
            contents: appended.to_vec(),
            len: synced,
            holes: Vec::new(),
        }
    }

    /// Randomly chooses which parts of one append survive.
    fn tear_append(&mut self, start: usize, end: usize, rng: &mut Random) {
        match rng.below(4) {
            0 => self.holes.push((start, end)),
            1 => self.len = end,
            2 => {
                let cut = start + rng.index(end - start);
                if cut > start {
                    self.len = cut;
                }
                self.holes.push((cut, end));
            }
            _ => self.tear_sectors(start, end, rng),
        }
    }

    fn tear_sectors(&mut self, start: usize, end: usize, rng: &mut Random) {
        let mut at = start;
        while at < end {
            let next = ((at / SECTOR_BYTES + 1) * SECTOR_BYTES).min(end);
            match rng.below(3) {
                0 => self.holes.push((at, next)),
                1 => self.len = next,
                // The new length was persisted, but the data was not.
                _ => {
                    self.holes.push((at, next));
                    self.len = next;
                }
            }
            at = next;
        }
    }

    fn finish(mut self, rng: &mut Random) -> Vec<u8> {
        self.contents.truncate(self.len.min(self.appended.len()));
        for (start, end) in self.holes {
            let end = end.min(self.contents.len());
            if start >= end {
                continue;
            }
            let hole = &mut self.contents[start..end];
            if rng.coin_flip() {
                hole.fill(0);
            } else {
                hole.fill_with(|| rng.next() as u8);
            }
        }
        self.contents
    }
}
