//! Opens the files of an AOF: reads the manifest, finds how far the last file is whole, and removes what a crash has
//! left.

use super::{Appender, Current};
use crate::archive::aof::{
    File, Item, Line, Manifest, Missing, Positions, Reader, checksum, names, ranges_of_line,
};
use crate::archive::{DRAFT_SUFFIX, TimedStorage};
use trilith_store::crc32;
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::storage::Reader as _;
use trilith_store::{Error, ErrorKind, Object, Result, Storage};

/// The name that a damaged manifest gets.
const ASIDE: &str = "appendonly.aof.manifest.damaged";

/// The state of the files when they were opened.
pub(crate) struct Found {
    /// The entry of each range up to which they have everything; `None` if they cannot be continued.
    pub at: Option<SortedMap<u32, u64>>,
    /// Changes are missing in them.
    pub has_gap: bool,
    /// The newest second in the last file.
    pub time_s: u64,
    /// The newest second in the manifest. A base may be later than all commands.
    pub listed_s: u64,
}

impl<S: Storage> Appender<S> {
    /// Opens the AOF, if there is one, to continue it; `objects` are all objects and their lengths. Files that cannot
    /// be continued are left as they are.
    ///
    /// # Errors
    /// Only if the storage has stalled, which says nothing about the files.
    pub async fn open(
        storage: TimedStorage<S>,
        objects: &[(Object, u64)],
    ) -> Result<(Self, Found)> {
        let mut this = Self {
            storage,
            manifest: Manifest::default(),
            is_manifest_unknown: false,
            current: None,
            at: SortedMap::new(),
            time_s: 0,
            gap: None,
            gap_before: None,
            last_base: 0,
            last_increment: 0,
            follows: false,
            cut: None,
            sizes: SortedMap::new(),
            lines: Vec::new(),
            has_mode: false,
            unended: None,
        };
        let there: SortedMap<&str, u64> = objects.iter().filter_map(in_folder).collect();
        for name in there.keys() {
            this.note_number(name);
        }
        if there.contains_key(names::manifest_name(names::STEM).as_str()) {
            let mut opened = this.read_manifest(&there).await;
            this.storage.check()?;
            match &opened {
                Ok(()) => opened = this.resume(&there).await,
                Err(_) => this.lay_aside().await,
            }
            this.storage.check()?;
            if let Err(error) = opened {
                tracing::error!(%error, "cannot resume the AOF; writing a new base file");
            }
        }
        let times = this.manifest.files().filter_map(|file| file.time);
        let found = Found {
            at: this.current.is_some().then(|| this.at.clone()),
            has_gap: this.gap.is_some(),
            time_s: this.time_s,
            listed_s: times.max().unwrap_or(0),
        };
        Ok((this, found))
    }

    /// Renames a manifest that cannot be used, and leaves its files for people to look at.
    async fn lay_aside(&mut self) {
        self.manifest = Manifest::default();
        self.sizes.clear();
        let aside = names::in_folder(ASIDE);
        if let Err(error) = self.storage.replace(names::manifest(), aside).await {
            tracing::warn!(%error, "cannot rename the unusable AOF manifest");
        }
    }

    fn note_number(&mut self, name: &str) {
        if let Some((seq, is_base)) = number_of(name) {
            let last = match is_base {
                true => &mut self.last_base,
                false => &mut self.last_increment,
            };
            *last = seq.max(*last);
        }
    }

    async fn read_manifest(&mut self, there: &SortedMap<&str, u64>) -> Result<()> {
        let reader = self.storage.open(names::manifest()).await?;
        let len = u32::try_from(reader.len())
            .map_err(|_| Error::corrupt("opening the AOF", "the manifest is too large"))?;
        let text = match len {
            0 => bytes::Bytes::new(),
            len => reader.read_at(0, len).await?,
        };
        let manifest = Manifest::decode(&text).map_err(|error| error.on(names::manifest()))?;
        for file in manifest.base.iter().chain(&manifest.increments) {
            if !there.contains_key(file.name.as_str()) {
                let detail = "listed in the AOF manifest but missing";
                return Err(Error::new(ErrorKind::Missing, "opening the AOF", detail)
                    .on(names::in_folder(&file.name)));
            }
        }
        let numbers = |files: &[&File]| files.iter().map(|file| file.seq).max().unwrap_or(0);
        let all: Vec<&File> = manifest.files().collect();
        let (bases, others): (Vec<&File>, Vec<&File>) = all.iter().partition(|file| file.is_base());
        let last = (numbers(&bases), numbers(&others));
        for file in all {
            let bytes = there.get(file.name.as_str()).copied().unwrap_or(0);
            self.sizes.insert(file.name.clone(), bytes);
        }
        self.manifest = manifest;
        self.remove_unnamed(there, last).await?;
        // They are removed, so their numbers may be used again.
        (self.last_base, self.last_increment) = last;
        Ok(())
    }

    /// Removes the files of work that a crash has cut short.
    async fn remove_unnamed(&self, there: &SortedMap<&str, u64>, last: (u64, u64)) -> Result<()> {
        let named: SortedSet<&str> = self
            .manifest
            .files()
            .map(|file| file.name.as_str())
            .collect();
        let is_aside = there.contains_key(ASIDE);
        let is_left = |name: &str| match number_of(name) {
            Some((seq, is_base)) => {
                let last = if is_base { last.0 } else { last.1 };
                // Files with lower numbers may be named by a manifest that was renamed.
                !named.contains(name) && (seq > last || !is_aside)
            }
            None => name.ends_with(DRAFT_SUFFIX),
        };
        let left = there.keys().filter(|name| is_left(name));
        let left: Vec<Object> = left.map(|name| names::in_folder(name)).collect();
        if left.is_empty() {
            return Ok(());
        }
        self.storage.remove(left).await
    }

    /// Finds out how far the last file is whole, and continues behind that.
    async fn resume(&mut self, there: &SortedMap<&str, u64>) -> Result<()> {
        let Some(file) = self.manifest.increments.last().cloned() else {
            return Ok(());
        };
        let object = names::in_folder(&file.name);
        let bytes = self.storage.open(object.clone()).await?;
        let mut reader = Reader::new(bytes.clone(), object.clone());
        let mut whole = 0;
        let mut seen = Seen::default();
        let mut found = None;
        loop {
            match reader.next_annotation().await {
                Ok(Some(Item::Annotation { offset, text, line })) => match line {
                    Line::Timestamp(second) => seen.time_s = seen.time_s.max(second),
                    Line::Gap(since_s) => seen.gaps.push(Missing { since_s, of: None }),
                    Line::Positions => _ = seen.at.read(&text),
                    Line::Other | Line::Damaged => {
                        if let (Some(gap), Some(of)) = (seen.gaps.last_mut(), ranges_of_line(&text))
                        {
                            gap.of = Some(of);
                        }
                        let Some(sum) = checksum::of_line(&text) else {
                            continue;
                        };
                        if sum != checksum::of_bytes(&bytes, whole, offset).await? {
                            break;
                        }
                        whole = reader.offset();
                        found = Some(seen.clone());
                    }
                },
                Ok(Some(Item::Command(_))) => {}
                // The rest may be what a power loss has left of it.
                Err(error) if error.kind() == ErrorKind::Corrupt => break,
                Err(error) => return Err(error),
                Ok(None) => break,
            }
        }
        let Some(found) = found else {
            tracing::warn!(%object, "AOF has no valid Trilith checksum; writing a new base file");
            return Ok(());
        };
        let len = there.get(file.name.as_str()).copied().unwrap_or(whole);
        if len > whole {
            tracing::warn!(%object, offset = whole, bytes = len - whole, "truncating torn AOF tail");
        }
        let writer = self.storage.resume(object, whole).await?;
        self.at = found.at.iter().collect();
        self.time_s = found.time_s.max(file.time.unwrap_or(0));
        let gaps = found.gaps.into_iter().map(Some);
        self.gap = gaps.fold(None, Missing::joined);
        self.sizes.remove(&file.name);
        self.follows = true;
        self.current = Some(Current {
            file,
            writer,
            is_hidden: false,
            bytes: whole,
            synced: 0,
            whole,
            sum: crc32::Hasher::new(),
        });
        Ok(())
    }
}

/// What has been read of a file so far.
#[derive(Clone, Default)]
struct Seen {
    at: Positions,
    time_s: u64,
    gaps: Vec<Missing>,
}

/// The name of a file in the folder of the AOF, and its length.
fn in_folder((object, bytes): &(Object, u64)) -> Option<(&str, u64)> {
    let Object::Archive(name) = object else {
        return None;
    };
    let (folder, name) = name.split_once('/')?;
    (folder == names::FOLDER).then_some((name, *bytes))
}

/// The number of a file of ours, and whether it is a base.
fn number_of(name: &str) -> Option<(u64, bool)> {
    let rest = name.strip_prefix(names::STEM)?.strip_prefix('.')?;
    let (seq, kind) = rest.split_once('.')?;
    let seq = seq.parse().ok()?;
    match kind {
        "base.rdb" => Some((seq, true)),
        "incr.aof" => Some((seq, false)),
        _ => None,
    }
}
