//! Writes the state at one moment as an RDB file: the base of a new AOF, or a snapshot.

use std::time::Duration;

use super::Archiver;
use super::job::Kind;
use super::{KeyWalk, RdbItems, RdbPart};
use crate::Mode;
use crate::archive::Appender;
use crate::archive::aof::names;
use crate::archive::rdb::{EncodeOptions, Sizes, Writer, Written, library_items};
use crate::archive::{Batch, LIBRARIES_FIELD, MODE_FIELD, POSITIONS_FIELD, draft_of};
use trilith_store::db::{MIN_FREE_BYTES, Pin, Range, closing};
use trilith_store::ranges::Counts;
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, ErrorKind, MaybeSend, Object, Result, Runtime, Storage};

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
pub(super) struct Start<S: Storage, R: Runtime> {
    pub pin: Pin<S, R>,
    /// The last entry of each range.
    pub at: SortedMap<u32, u64>,
    counts: Counts,
    /// The newest entry's time.
    pub time_ms: u64,
}

impl<S: Storage, R: Runtime> Start<S, R> {
    /// The newest entry's time, in seconds.
    pub fn time_s(&self) -> u64 {
        self.time_ms / 1000
    }

    /// The numbers of keys, for the header of an RDB file.
    pub fn sizes(&self) -> Sizes {
        let count = |count: i64| u64::try_from(count).unwrap_or(0);
        Sizes {
            keys: count(self.counts.keys),
            keys_with_deadline: count(self.counts.with_deadline),
        }
    }
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// The present moment. The caller holds the right to apply.
    pub(super) fn start(&self) -> Result<Start<S, R>> {
        let db = self.db.upgrade()?;
        let (pin, counts, progress) = (db.pin(), db.total_counts(), self.progress()?);
        let times = progress.values().map(|progress| progress.applied.time_ms);
        let time_ms = times.max().unwrap_or(0);
        let at = progress
            .iter()
            .map(|(&range, progress)| (range, progress.applied.index))
            .collect();
        Ok(Start {
            pin,
            at,
            counts,
            // Before its first entry a store has the time of its host.
            time_ms: self.feed.advance_time(match time_ms {
                0 => self.context.runtime().wall_ms(),
                time_ms => time_ms.max(self.libraries.lock().changed_ms),
            }),
        })
    }

    /// Fails if a file as large as the state could leave the store without room.
    pub(super) async fn check_room(&self) -> Result<()> {
        let room = match self.context.storage().room().await {
            Ok(Some(room)) => room,
            Ok(None) => return Ok(()),
            Err(error) => {
                tracing::warn!(%error, "cannot determine free disk space");
                return Ok(());
            }
        };
        let base_bytes = self.status.lock().base_bytes;
        let needed = base_bytes.max(self.db.upgrade()?.stored_bytes()) + MIN_FREE_BYTES;
        if room >= needed {
            return Ok(());
        }
        let detail = format!(
            "not enough disk space: {room} bytes free, but {needed} are needed for the snapshot and a reserve"
        );
        Err(Error::new(ErrorKind::Full, "writing a snapshot", detail))
    }

    /// Writes the state at `start` to the file `name`, which is complete and synced when this returns.
    pub(super) async fn write_rdb(
        &self,
        kind: Kind,
        name: &str,
        start: &Start<S, R>,
    ) -> Result<Written> {
        let written = self.try_to_write_rdb(kind, name, start).await;
        if written.is_err()
            && let Err(error) = self.files.rdb.remove(vec![draft_of(name)]).await
        {
            tracing::debug!(%error, "cannot remove temporary snapshot file");
        }
        written
    }

    async fn try_to_write_rdb(
        &self,
        kind: Kind,
        name: &str,
        start: &Start<S, R>,
    ) -> Result<Written> {
        let sizes = start.sizes();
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
        if self.mode() == Mode::Standalone {
            aux.push((MODE_FIELD, Mode::Standalone.name().as_bytes()));
        }
        let libraries = self.libraries.lock().codes.clone();
        // Libraries that are not known yet follow a base as commands.
        if libraries.is_some() || kind == Kind::Rewrite {
            aux.push((LIBRARIES_FIELD, b"1"));
        }
        let storage = self.files.rdb.clone();
        let mut writer =
            Writer::create(storage, name, EncodeOptions::default(), &aux, sizes).await?;
        if let Some(codes) = libraries.filter(|codes| !codes.is_empty()) {
            writer.items(&library_items(codes), 0).await?;
        }
        let walk = KeyWalk::new(start.pin.clone(), Range::all());
        // With expired keys: commands behind a base may be about them.
        let mut items = RdbItems::new(self.db.upgrade()?, walk, 0);
        let (mut part, mut keys) = (RdbPart::default(), 0);
        let mut slice = self.begin_slice();
        while items.next(&mut part, PART_BYTES).await? {
            writer.items(&part.bytes, part.keys).await?;
            keys += part.keys;
            self.jobs.lock().note_keys(kind, keys, sizes.keys);
            self.context.check_running()?;
            self.pause_after(&mut slice).await;
        }
        writer.finish().await
    }

    fn begin_slice(&self) -> Slice {
        Slice {
            since: self.context.runtime().monotonic(),
            applied: self.applied_position(),
        }
    }

    /// Pauses after a slice of work, if anything was written meanwhile.
    async fn pause_after(&self, slice: &mut Slice) {
        self.context.runtime().breathe().await;
        let took = self
            .context
            .runtime()
            .monotonic()
            .saturating_sub(slice.since);
        if took < SLICE {
            return;
        }
        if self.applied_position() != slice.applied {
            // A slice that took much longer has waited for a processor. That was a pause already.
            self.context
                .runtime()
                .sleep(took.min(2 * SLICE) * PAUSE)
                .await;
        }
        *slice = self.begin_slice();
    }

    fn applied_position(&self) -> u64 {
        self.db.upgrade().map_or(0, |db| db.applied_position())
    }

    /// The moment at which the AOF begins anew. `None` while the present files have entries that are not applied yet,
    /// or lack one that is: it would be missing behind the base, or be repeated. The caller holds the right to apply.
    fn cut(&self, is_on: bool) -> Result<Option<Start<S, R>>> {
        let feed = &self.feed;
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

    /// Tries `begin` between two entries until it gives something. No snapshot may be taken within an atomic batch, where
    /// replay may pause, or while a range is being replaced.
    pub(super) async fn between_batches<T: MaybeSend + 'static>(
        &self,
        begin: impl Fn(&Self) -> Result<Option<T>> + Copy + MaybeSend + 'static,
    ) -> Result<T> {
        loop {
            self.await_clears().await;
            let (db, this) = (
                self.db.upgrade()?,
                self.myself.upgrade().ok_or_else(closing)?,
            );
            let tried = db.with_apply_lock(move |_| {
                match this.feed.is_in_batch() || this.db.upgrade()?.is_replacing_any() {
                    true => Ok(None),
                    false => begin(&this),
                }
            });
            if let Some(begun) = tried.await? {
                return Ok(begun);
            }
            self.context.sleep(CATCH_UP).await;
            self.context.check_running()?;
        }
    }

    /// Begins the AOF anew: with the state at one moment, and the entries since.
    pub(super) async fn rewrite(&self) -> Result<()> {
        self.files.aof.check().and(self.files.rdb.check())?;
        self.db.upgrade()?.await_counts().await?;
        self.check_room().await?;
        let breaks = self.status.lock().breaks;
        let is_on = self.feed.is_on();
        // The feed starts before it has a file. The writer has to wait for that, or it would drop the feed at a shutdown.
        let held = if is_on {
            None
        } else {
            Some(self.appender.lock().await)
        };
        let start = self.between_batches(move |this| this.cut(is_on)).await?;
        let changed = {
            let mut appender = match held {
                Some(held) => held,
                None => self.appender.lock().await,
            };
            self.change_files(appender.as_mut(), &start, is_on).await
        };
        let (first, name, seq) = match changed {
            Ok(changed) => changed,
            Err(error) => {
                self.break_archive(error.clone()).await;
                return Err(error);
            }
        };
        let object = names::in_folder(&name);
        let path = format!("{}/{name}", names::FOLDER);
        let mut done = self.write_rdb(Kind::Rewrite, &path, &start).await;
        if self.status.lock().breaks != breaks {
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
        appender: Option<&mut Appender<S>>,
        start: &Start<S, R>,
        is_on: bool,
    ) -> Result<(u64, String, u64)> {
        let appender = appender.ok_or_else(broken_off)?;
        self.files.aof.check()?;
        appender.restore_manifest().await?;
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
        start: &Start<S, R>,
        first: u64,
    ) -> Result<()> {
        let mut appender = self.appender.lock().await;
        let appender = appender.as_mut().ok_or_else(broken_off)?;
        if !appender.is_open() {
            return Err(broken_off());
        }
        let time_s = start.time_s();
        appender.install_base(seq, bytes, time_s, first).await?;
        self.note_files(appender);
        let mut status = self.status.lock();
        status.rewritten_bytes = status.bytes;
        status.trouble = None;
        Ok(())
    }

    /// Removes a base that was not installed, once it is certain that the manifest does not list it.
    async fn remove_base(&self, base: Object) -> Result<()> {
        if let Some(appender) = &mut *self.appender.lock().await {
            appender.restore_manifest().await?;
        }
        self.files.rdb.remove(vec![base]).await
    }

    /// The base could not be written: the AOF goes on as it was, if it can.
    async fn give_base_up(&self, base: Object, was_on: bool, breaks: u64, error: &Error) {
        if let Err(error) = self.remove_base(base).await {
            tracing::debug!(%error, "cannot remove unused AOF base file");
        }
        if self.status.lock().breaks != breaks {
            return;
        }
        if !was_on {
            return self.break_archive(error.clone()).await;
        }
        let went_on = {
            let mut appender = self.appender.lock().await;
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
    let detail = "an AOF write failed during the rewrite";
    Error::new(ErrorKind::Failed, "rewriting the AOF", detail)
}
