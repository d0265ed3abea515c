//! Opens an existing AOF: reads the manifest, finds the valid length of the last file, and cleans up after a crash.

use super::{Appender, CurrentFile};
use crate::archive::aof::{
    AnnotationKind, File, Item, Manifest, MissingChanges, Positions, Reader, checksum, names,
    parse_gap_ranges,
};
use crate::archive::{TEMP_SUFFIX, TimedStorage};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::storage::Reader as _;
use trilith_store::{Error, ErrorKind, Object, Result, Storage, crc32};

/// The name to which a corrupt manifest is renamed.
const CORRUPT_MANIFEST_NAME: &str = "appendonly.aof.manifest.damaged";

/// The state of the AOF at the time it was opened.
pub(crate) struct AofState {
    /// The log index up to which the AOF is complete, by range. `None` if the AOF cannot be resumed.
    pub positions: Option<SortedMap<u32, u64>>,
    /// Whether changes are missing from the AOF.
    pub has_gap: bool,
    /// The latest timestamp in the last file, in Unix seconds.
    pub time_s: u64,
    /// The latest timestamp in the manifest, in Unix seconds. A base may be newer than all commands.
    pub manifest_time_s: u64,
}

impl<S: Storage> Appender<S> {
    /// Opens the AOF for appending, if it exists. `objects` lists all storage objects with their lengths. Files that cannot
    /// be resumed are left unchanged.
    ///
    /// # Errors
    /// Fails only if the storage has stalled, which does not imply that the files are corrupt.
    pub async fn open(
        storage: TimedStorage<S>,
        objects: &[(Object, u64)],
    ) -> Result<(Self, AofState)> {
        let mut this = Self {
            storage,
            manifest: Manifest::default(),
            is_manifest_unknown: false,
            current: None,
            positions: SortedMap::new(),
            time_s: 0,
            gap: None,
            gap_before_base: None,
            last_base_seq: 0,
            last_incremental_seq: 0,
            is_contiguous: false,
            rewrite_seq: None,
            sizes: SortedMap::new(),
            annotations: Vec::new(),
            has_mode: false,
            unfinalised: None,
        };
        let file_sizes: SortedMap<&str, u64> = objects.iter().filter_map(aof_file_entry).collect();
        for name in file_sizes.keys() {
            this.track_seq(name);
        }
        if file_sizes.contains_key(names::manifest_name(names::STEM).as_str()) {
            let mut result = this.read_manifest(&file_sizes).await;
            this.storage.check()?;
            match &result {
                Ok(()) => result = this.resume(&file_sizes).await,
                Err(_) => this.quarantine_manifest().await,
            }
            this.storage.check()?;
            if let Err(error) = result {
                tracing::error!(%error, "cannot resume the AOF; writing a new base file");
            }
        }
        let times = this.manifest.files().filter_map(|file| file.time);
        let state = AofState {
            positions: this.current.is_some().then(|| this.positions.clone()),
            has_gap: this.gap.is_some(),
            time_s: this.time_s,
            manifest_time_s: times.max().unwrap_or(0),
        };
        Ok((this, state))
    }

    /// Renames an unusable manifest, and leaves its files in place for manual inspection.
    async fn quarantine_manifest(&mut self) {
        self.manifest = Manifest::default();
        self.sizes.clear();
        let quarantined = names::in_directory(CORRUPT_MANIFEST_NAME);
        if let Err(error) = self.storage.replace(names::manifest(), quarantined).await {
            tracing::warn!(%error, "cannot rename the unusable AOF manifest");
        }
    }

    fn track_seq(&mut self, name: &str) {
        if let Some((seq, is_base)) = parse_file_name(name) {
            let last = match is_base {
                true => &mut self.last_base_seq,
                false => &mut self.last_incremental_seq,
            };
            *last = seq.max(*last);
        }
    }

    async fn read_manifest(&mut self, file_sizes: &SortedMap<&str, u64>) -> Result<()> {
        let reader = self.storage.open(names::manifest()).await?;
        let len = u32::try_from(reader.len())
            .map_err(|_| Error::corrupt("opening the AOF", "the manifest is too large"))?;
        let text = match len {
            0 => bytes::Bytes::new(),
            len => reader.read_at(0, len).await?,
        };
        let manifest = Manifest::decode(&text).map_err(|error| error.on(names::manifest()))?;
        for file in manifest.base.iter().chain(&manifest.incrementals) {
            if !file_sizes.contains_key(file.name.as_str()) {
                let detail = "listed in the AOF manifest but missing";
                return Err(Error::new(ErrorKind::Missing, "opening the AOF", detail)
                    .on(names::in_directory(&file.name)));
            }
        }
        let max_seq = |files: &[&File]| files.iter().map(|file| file.seq).max().unwrap_or(0);
        let all: Vec<&File> = manifest.files().collect();
        let (bases, others): (Vec<&File>, Vec<&File>) = all.iter().partition(|file| file.is_base());
        let last = (max_seq(&bases), max_seq(&others));
        for file in all {
            let bytes = file_sizes.get(file.name.as_str()).copied().unwrap_or(0);
            self.sizes.insert(file.name.clone(), bytes);
        }
        self.manifest = manifest;
        self.remove_orphans(file_sizes, last).await?;
        // The unlisted files were removed, so their sequence numbers can be reused.
        (self.last_base_seq, self.last_incremental_seq) = last;
        Ok(())
    }

    /// Removes the temporary files and the files missing from the manifest that a crash left behind.
    async fn remove_orphans(&self, files: &SortedMap<&str, u64>, last: (u64, u64)) -> Result<()> {
        let listed = SortedSet::from_iter(self.manifest.files().map(|file| file.name.as_str()));
        let has_quarantined_manifest = files.contains_key(CORRUPT_MANIFEST_NAME);
        let is_orphan = |name: &str| match parse_file_name(name) {
            Some((seq, is_base)) => {
                let last = if is_base { last.0 } else { last.1 };
                // Files with lower sequence numbers may belong to a quarantined manifest.
                !listed.contains(name) && (seq > last || !has_quarantined_manifest)
            }
            None => name.ends_with(TEMP_SUFFIX),
        };
        let orphans = files.keys().filter(|name| is_orphan(name));
        let orphans: Vec<Object> = orphans.map(|name| names::in_directory(name)).collect();
        if orphans.is_empty() {
            return Ok(());
        }
        self.storage.remove(orphans).await
    }

    /// Truncates the last incremental file after its last valid checksum, and reopens it for appending.
    async fn resume(&mut self, file_sizes: &SortedMap<&str, u64>) -> Result<()> {
        let Some(file) = self.manifest.incrementals.last().cloned() else {
            return Ok(());
        };
        let object = names::in_directory(&file.name);
        let bytes = self.storage.open(object.clone()).await?;
        let mut reader = Reader::new(bytes.clone(), object.clone());
        let mut valid_len = 0;
        let mut summary = FileSummary::default();
        let mut verified = None;
        loop {
            match reader.next_annotation().await {
                Ok(Some(Item::Annotation { offset, text, kind })) => match kind {
                    AnnotationKind::Timestamp(time_s) => {
                        summary.time_s = summary.time_s.max(time_s)
                    }
                    AnnotationKind::Gap(since_s) => summary.gaps.push(MissingChanges {
                        since_s,
                        ranges: None,
                    }),
                    AnnotationKind::Positions => _ = summary.positions.apply_annotation(&text),
                    AnnotationKind::Other | AnnotationKind::Corrupt => {
                        if let Some(gap) = summary.gaps.last_mut()
                            && let Some(ranges) = parse_gap_ranges(&text)
                        {
                            gap.ranges = Some(ranges);
                        }
                        let Some(expected) = checksum::parse(&text) else {
                            continue;
                        };
                        if expected != checksum::compute(&bytes, valid_len, offset).await? {
                            break;
                        }
                        valid_len = reader.offset();
                        verified = Some(summary.clone());
                    }
                },
                Ok(Some(Item::Command(_))) => {}
                // Invalid data here may be the torn tail left by a power loss.
                Err(error) if error.kind() == ErrorKind::Corrupt => break,
                Err(error) => return Err(error),
                Ok(None) => break,
            }
        }
        let Some(verified) = verified else {
            tracing::warn!(%object, "AOF has no valid Trilith checksum; writing a new base file");
            return Ok(());
        };
        if let Some(&len) = file_sizes.get(file.name.as_str())
            && len > valid_len
        {
            tracing::warn!(%object, offset = valid_len, bytes = len - valid_len, "truncating torn AOF tail");
        }
        let writer = self.storage.resume(object, valid_len).await?;
        self.positions = verified.positions.iter().collect();
        self.time_s = verified.time_s.max(file.time.unwrap_or(0));
        let gaps = verified.gaps.into_iter().map(Some);
        self.gap = gaps.fold(None, MissingChanges::merge);
        self.sizes.remove(&file.name);
        self.is_contiguous = true;
        self.current = Some(CurrentFile {
            file,
            writer,
            is_unlisted: false,
            bytes: valid_len,
            synced_bytes: 0,
            valid_len,
            hasher: crc32::Hasher::new(),
        });
        Ok(())
    }
}

/// The positions, latest timestamp and gaps read from a file so far.
#[derive(Clone, Default)]
struct FileSummary {
    positions: Positions,
    time_s: u64,
    gaps: Vec<MissingChanges>,
}

/// Returns an object's file name and length, if the object is in the AOF directory.
fn aof_file_entry((object, bytes): &(Object, u64)) -> Option<(&str, u64)> {
    let Object::Archive(name) = object else {
        return None;
    };
    let (directory, name) = name.split_once('/')?;
    (directory == names::DIRECTORY).then_some((name, *bytes))
}

/// Parses an AOF file name into its sequence number and whether it is a base.
fn parse_file_name(name: &str) -> Option<(u64, bool)> {
    let rest = name.strip_prefix(names::STEM)?.strip_prefix('.')?;
    let (seq, kind) = rest.split_once('.')?;
    let seq = seq.parse().ok()?;
    match kind {
        "base.rdb" => Some((seq, true)),
        "incr.aof" => Some((seq, false)),
        _ => None,
    }
}
