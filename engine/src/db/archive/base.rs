//! Writes the state at one moment as an RDB file: the base of a new AOF, or a snapshot.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use super::super::core::{Core, ending};
use super::super::machine::{Counts, Machine};
use super::super::repair::ROOM_LEAST_BYTES;
use super::super::scan::Range;
use super::super::snapshot::Pin;
use super::job::Kind;
use super::{KeyWalk, RdbItems, RdbPart};
use crate::archive::aof::names;
use crate::archive::rdb::{EncodeOptions, Sizes, Writer, Written, library_items};
use crate::archive::{Batch, LIBRARIES_FIELD, POSITIONS_FIELD, draft_of};
use crate::sorted::SortedMap;
use crate::{Error, ErrorKind, MaybeSend, Object, Result, Runtime, Storage};

/// Bytes that are written between two checks of the time.
const PART_BYTES: usize = 32 << 10;
/// While clients write, a file is written for so long at a time,
const SLICE: Duration = Duration::from_millis(2);
/// followed by a pause of so many times as long: a snapshot is not urgent, and where processors are few, clients wait
/// for whatever runs beside them.
const PAUSE: u32 = 2;

/// The time between two checks whether the log has been applied as far as the files go.
const CATCH_UP: Duration = Duration::from_millis(100);

/// A slice of background work.
struct Slice {
    since: Duration,
    /// How far entries had been applied.
    applied: u64,
}

/// A moment between two entries.
pub(super) struct Start<S: Storage, R: Runtime, M: Machine> {
    pin: Pin<S, R, M>,
    /// The last entry of each range.
    pub at: SortedMap<u32, u64>,
    counts: Counts,
    /// The newest entry's time.
    pub time_ms: u64,
}

impl<S: Storage, R: Runtime, M: Machine> Start<S, R, M> {
    /// The newest entry's time, in seconds.
    pub fn time_s(&self) -> u64 {
        self.time_ms / 1000
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// The present moment. The caller holds the right to apply.
    pub(super) fn start(&self) -> Result<Start<S, R, M>> {
        let core = self.myself.upgrade().ok_or_else(ending)?;
        let pin = Pin::unexpired(&core);
        let table = self.ranges.table.lock();
        let (at, time_ms) = table.positions(|range| self.machine.is_archived(range));
        let counts = table.counts();
        drop(table);
        Ok(Start {
            pin,
            at,
            counts,
            // Before its first entry a store has the time of its host.
            time_ms: match time_ms {
                0 => self.runtime.wall_ms(),
                time_ms => time_ms.max(self.archive.libraries.lock().changed_ms),
            }
            // Clocks may step back, and the archive's time may not.
            .max(self.archive.feed.time_ms()),
        })
    }

    /// Fails if a file as large as the state could leave the store without room.
    pub(super) async fn check_room(&self) -> Result<()> {
        let room = match self.storage.room().await {
            Ok(Some(room)) => room,
            Ok(None) => return Ok(()),
            Err(error) => {
                tracing::warn!(%error, "cannot tell how much room there is");
                return Ok(());
            }
        };
        let base_bytes = self.archive.standing.lock().base_bytes;
        let levels = Arc::clone(&self.view().levels);
        let values: u64 = levels.values().values().map(|file| file.bytes).sum();
        let needed = base_bytes.max(levels.total_bytes() + values);
        if room >= needed + ROOM_LEAST_BYTES {
            return Ok(());
        }
        let detail = format!("there is room for {room} bytes, and it may take {needed}");
        Err(Error::new(ErrorKind::Full, "writing a snapshot", detail))
    }

    /// Writes the state at `start` to the file `name`, which is complete and synced when this returns.
    pub(super) async fn write_rdb(
        &self,
        kind: Kind,
        name: &str,
        start: &Start<S, R, M>,
    ) -> Result<Written> {
        let written = self.try_to_write_rdb(kind, name, start).await;
        if written.is_err()
            && let Err(error) = self.storage.remove(vec![draft_of(name)]).await
        {
            tracing::debug!(%error, "could not remove a draft");
        }
        written
    }

    async fn try_to_write_rdb(
        &self,
        kind: Kind,
        name: &str,
        start: &Start<S, R, M>,
    ) -> Result<Written> {
        let count = |count: i64| u64::try_from(count).unwrap_or(0);
        let sizes = Sizes {
            keys: count(start.counts.keys),
            keys_with_deadline: count(start.counts.with_deadline),
        };
        let at = start
            .at
            .iter()
            .map(|(range, index)| format!("{range}={index}"));
        let at = at.collect::<Vec<_>>().join(",");
        let time_s = start.time_s().to_string();
        let mut aux: Vec<(&str, &[u8])> = vec![
            ("ctime", time_s.as_bytes()),
            ("aof-base", if kind == Kind::Rewrite { b"1" } else { b"0" }),
            ("trilith-ver", env!("CARGO_PKG_VERSION").as_bytes()),
            (POSITIONS_FIELD, at.as_bytes()),
        ];
        let libraries = self.archive.libraries.lock().codes.clone();
        // Libraries that are not known yet follow a base as commands.
        if libraries.is_some() || kind == Kind::Rewrite {
            aux.push((LIBRARIES_FIELD, b"1"));
        }
        let storage = self.storage.clone();
        let mut writer =
            Writer::create(storage, name, EncodeOptions::default(), &aux, sizes).await?;
        if let Some(codes) = libraries.filter(|codes| !codes.is_empty()) {
            writer.items(&library_items(codes), 0).await?;
        }
        let core = self.myself.upgrade().ok_or_else(ending)?;
        let walk = KeyWalk::new(core, start.pin.clone(), Range::all());
        // With expired keys: commands behind a base may be about them.
        let mut items = RdbItems::new(walk, 0);
        let (mut part, mut keys) = (RdbPart::default(), 0);
        let mut slice = self.begin_slice();
        while items.next(&mut part, PART_BYTES).await? {
            writer.items(&part.bytes, part.keys).await?;
            keys += part.keys;
            self.archive.jobs.lock().note_keys(kind, keys, sizes.keys);
            self.check_going_on()?;
            self.pause_after(&mut slice).await;
        }
        writer.finish().await
    }

    fn begin_slice(&self) -> Slice {
        Slice {
            since: self.runtime.monotonic(),
            applied: self.log.applied.load(Relaxed),
        }
    }

    /// Pauses after a slice of work, if anything was written meanwhile.
    async fn pause_after(&self, slice: &mut Slice) {
        self.runtime.breathe().await;
        let took = self.runtime.monotonic().saturating_sub(slice.since);
        if took < SLICE {
            return;
        }
        if self.log.applied.load(Relaxed) != slice.applied {
            // A slice that took much longer has waited for a processor. That was a pause already.
            self.runtime.sleep(took.min(2 * SLICE) * PAUSE).await;
        }
        *slice = self.begin_slice();
    }

    fn check_going_on(&self) -> Result<()> {
        match self.work.stopping.load(SeqCst) {
            true => Err(ending()),
            false => Ok(()),
        }
    }

    /// The moment at which the AOF begins anew. `None` while the present files have entries that are not applied yet,
    /// or lack one that is: it would be missing behind the base, or be repeated. The caller holds the right to apply.
    fn cut(&self, is_on: bool) -> Result<Option<Start<S, R, M>>> {
        let feed = &self.archive.feed;
        let start = self.start()?;
        if !is_on {
            let at = start.at.iter().map(|(&range, &index)| (range, index));
            feed.begin(at, start.time_ms);
        } else if feed.is_ahead_of(&start.at) || feed.any_held() {
            return Ok(None);
        } else {
            feed.cut();
        }
        Ok(Some(start))
    }

    /// Tries `begin` between two entries until it gives something. Replay may pause within an atomic batch, where no
    /// snapshot may be taken.
    pub(super) async fn between_batches<T: MaybeSend + 'static>(
        &self,
        begin: impl Fn(&Self) -> Result<Option<T>> + Copy + MaybeSend + 'static,
    ) -> Result<T> {
        loop {
            self.await_clears().await;
            let tried = self.between_entries(move |applying| {
                match applying.core.archive.feed.is_in_batch() {
                    true => Ok(None),
                    false => begin(applying.core),
                }
            });
            if let Some(begun) = tried.await? {
                return Ok(begun);
            }
            self.nap(CATCH_UP).await;
            self.check_going_on()?;
        }
    }

    /// Begins the AOF anew: with the state at one moment, and the entries since.
    pub(super) async fn rewrite(&self) -> Result<()> {
        self.await_counts().await?;
        self.check_room().await?;
        let archive = &self.archive;
        let breaks = archive.standing.lock().breaks;
        let is_on = archive.feed.is_on();
        let start = self.between_batches(move |core| core.cut(is_on)).await?;
        let (first, name, seq) = match self.change_files(&start, is_on).await {
            Ok(changed) => changed,
            Err(error) => {
                self.break_archive(error.clone()).await;
                return Err(error);
            }
        };
        let object = names::in_folder(&name);
        let path = format!("{}/{name}", names::FOLDER);
        let mut done = self.write_rdb(Kind::Rewrite, &path, &start).await;
        if archive.standing.lock().breaks != breaks {
            done = done.and(Err(broken_off()));
        }
        let installed = match done {
            Ok(written) => self.install_base(seq, written.bytes, &start, first).await,
            Err(error) => Err(error),
        };
        if let Err(error) = installed {
            self.give_base_up(object, is_on, breaks, &error).await;
            return Err(error);
        }
        Ok(())
    }

    /// Sends the effects of entries from now on to another file. Returns its number, and the name and number of the
    /// base before it.
    async fn change_files(
        &self,
        start: &Start<S, R, M>,
        is_on: bool,
    ) -> Result<(u64, String, u64)> {
        let mut appender = self.archive.appender.lock().await;
        let appender = appender.as_mut().ok_or_else(broken_off)?;
        if is_on {
            self.write_out(appender, &mut Batch::default()).await?;
        } else {
            appender.begin(start.at.clone(), start.time_s()).await?;
        }
        let first = appender.take_cut().ok_or_else(broken_off)?;
        let (name, seq) = appender.next_base();
        Ok((first, name, seq))
    }

    async fn install_base(
        &self,
        seq: u64,
        bytes: u64,
        start: &Start<S, R, M>,
        first: u64,
    ) -> Result<()> {
        let mut appender = self.archive.appender.lock().await;
        let appender = appender.as_mut().ok_or_else(broken_off)?;
        if !appender.is_open() {
            return Err(broken_off());
        }
        let time_s = start.time_s();
        appender.install_base(seq, bytes, time_s, first).await?;
        self.note_files(appender);
        let mut standing = self.archive.standing.lock();
        standing.rewritten_bytes = standing.bytes;
        standing.trouble = None;
        Ok(())
    }

    /// The base could not be written: the AOF goes on as it was, if it can.
    async fn give_base_up(&self, base: Object, was_on: bool, breaks: u64, error: &Error) {
        if let Err(error) = self.storage.remove(vec![base]).await {
            tracing::debug!(%error, "could not remove a base that is not used");
        }
        if self.archive.standing.lock().breaks != breaks {
            return;
        }
        if !was_on {
            return self.break_archive(error.clone()).await;
        }
        let went_on = {
            let mut appender = self.archive.appender.lock().await;
            match appender.as_mut().filter(|appender| appender.is_open()) {
                Some(appender) => appender.go_on_without_base().await,
                None => Ok(()),
            }
        };
        if let Err(error) = went_on {
            self.break_archive(error).await;
        }
    }
}

fn broken_off() -> Error {
    let detail = "the AOF could not be written meanwhile";
    Error::new(ErrorKind::Failed, "rewriting the AOF", detail)
}
