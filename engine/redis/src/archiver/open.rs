//! Reads what there is of the archive when the store is opened, and goes on from there.
//!
//! The AOF says up to which entry it has everything of each range. The log may hold more, which is applied soon and
//! added then; entries that the AOF has already are not added again. Where the AOF has less than the store's tables, or
//! more than the store, it is incomplete or has too much: it records a gap, and a new base is written.

use std::time::Duration;

use super::Archiver;
use super::job::Kind;
use crate::archive::{Appender, Found, RDB_FILE, draft_of};
use trilith_store::ranges::Progress;
use trilith_store::sorted::SortedMap;
use trilith_store::storage::Contents;
use trilith_store::{Object, Runtime, Storage, Work};

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Opens the archive of a store whose log has been read, and of which nothing has been applied yet.
    pub(super) async fn open_files(&self, contents: &Contents) {
        let options = &self.options;
        if !options.aof && options.save_every.is_none() {
            return;
        }
        let reaches = self.progress().unwrap_or_default();
        self.open_dump(contents, &reaches).await;
        let mut must_rewrite = false;
        if options.aof {
            must_rewrite = self.open_aof(contents, &reaches).await;
        }
        self.spawn(Work::Archive, Self::archive_forever);
        if must_rewrite {
            let _begun = self.begin_job(Kind::Rewrite, true);
        }
    }

    /// If the store is new, waits until its AOF exists or has failed. A node that stopped before would leave no archive.
    pub async fn await_creation(&self) {
        if self.progress().is_ok_and(|all| all.is_empty()) {
            let is_idle = || self.jobs.lock().is_idle().then_some(());
            self.context.wait_until(is_idle).await;
        }
    }

    /// Reads the AOF's files. Returns `None` if the disk stalls; they are then read once it has resumed.
    pub(super) async fn open_appender(
        &self,
        objects: &[(Object, u64)],
    ) -> Option<(Appender<S>, Found)> {
        let (appender, found) = match Appender::open(self.files.aof.clone(), objects).await {
            Ok(opened) => opened,
            Err(error) => {
                *self.files.unopened.lock() = Some(objects.to_vec());
                self.status.lock().trouble = Some(error);
                return None;
            }
        };
        self.note_files(&appender);
        self.status.lock().rewritten_bytes = appender.sizes().0;
        self.feed.advance_time(found.listed_s.saturating_mul(1000));
        Some((appender, found))
    }

    /// Opens the AOF. Returns whether it has to be rewritten.
    async fn open_aof(&self, contents: &Contents, reaches: &SortedMap<u32, Progress>) -> bool {
        let Some((appender, found)) = self.open_appender(&contents.objects).await else {
            return false;
        };
        *self.appender.lock().await = Some(appender);
        let Some(at) = found.at else {
            return true;
        };
        let lost_entries = missing_from_log(&at, reaches);
        if lost_entries > 0 {
            tracing::warn!(
                lost_entries,
                archived_until = found.time_s,
                "the WAL is truncated and lacks writes that the AOF has; a cluster member fetches them from other \
                 replicas, and on a single node `trilith restore --to` that time recovers them"
            );
        }
        let (at, is_incomplete) = go_on_from(&at, reaches);
        self.feed.begin(at, found.time_s * 1000);
        if lost_entries > 0 {
            // A restore to the AOF's last second must use the old files, which have the lost writes, and not the new base.
            self.feed
                .advance_time(found.time_s.saturating_add(1).saturating_mul(1000));
        }
        self.libraries.lock().may_be_stale = true;
        if is_incomplete {
            tracing::warn!("AOF does not match the store; writing a new base file");
            match lost_entries {
                // The missing writes may be as old as the file's end, for example after a crash during a stall.
                0 => self.feed.gap_since(found.time_s, None),
                _ => self.feed.gap(self.context.runtime().wall_ms(), None),
            };
        }
        is_incomplete || found.has_gap
    }

    async fn open_dump(&self, contents: &Contents, reaches: &SortedMap<u32, Progress>) {
        let has = |object: &Object| contents.objects.iter().any(|(other, _)| other == object);
        let draft = draft_of(RDB_FILE);
        if has(&draft)
            && let Err(error) = self.files.rdb.remove(vec![draft]).await
        {
            tracing::warn!(%error, "cannot remove temporary snapshot file");
        }
        let now_s = self.context.runtime().wall_ms() / 1000;
        let mut saved = None;
        if has(&Object::Archive(RDB_FILE.into())) {
            match self.read_dump().await {
                Ok(dumped) => {
                    self.feed.advance_time(dumped.time_s.saturating_mul(1000));
                    saved = Some(dumped);
                }
                Err(error) => tracing::warn!(%error, "cannot read RDB snapshot"),
            }
        }
        let known = reaches
            .iter()
            .map(|(range, reach)| format!("{range}={}", reach.logged));
        let known = known.collect::<Vec<_>>().join(",");
        let age_s = saved
            .as_ref()
            .map_or(0, |saved| now_s.saturating_sub(saved.time_s));
        let mut status = self.status.lock();
        status.saved_s = saved.as_ref().map_or(now_s, |saved| saved.time_s);
        status.was_changed = match &saved {
            Some(saved) => saved.at != known.as_bytes(),
            None => reaches.values().any(|reach| reach.logged > 0),
        };
        status.saved = (
            Duration::from_secs(age_s),
            self.context.runtime().monotonic(),
        );
    }
}

/// How many entries the AOF has beyond the end of the log. The log itself cannot tell that it has lost its end.
fn missing_from_log(at: &SortedMap<u32, u64>, reaches: &SortedMap<u32, Progress>) -> u64 {
    let missing = |(range, reach): (&u32, &Progress)| {
        (at.get(range)).map_or(0, |index| index.saturating_sub(reach.logged))
    };
    reaches.iter().map(missing).fold(0, u64::saturating_add)
}

/// The entry of each range up to which nothing is added again, and whether the AOF has too little or too much.
fn go_on_from(
    at: &SortedMap<u32, u64>,
    reaches: &SortedMap<u32, Progress>,
) -> (SortedMap<u32, u64>, bool) {
    let gone = |(range, index): (&u32, &u64)| *index > 0 && !reaches.contains_key(range);
    let mut is_incomplete = at.iter().any(gone);
    let mut positions = SortedMap::new();
    for (&range, reach) in reaches {
        let index = at.get(&range).copied().unwrap_or(0);
        let is_sound = (reach.flushed..=reach.logged).contains(&index);
        is_incomplete |= !is_sound;
        positions.insert(range, if is_sound { index } else { reach.flushed });
    }
    (positions, is_incomplete)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(at: &[(u32, u64)], reaches: &[(u32, u64, u64)]) -> (Vec<(u32, u64)>, bool) {
        let reaches = reaches.iter().map(|&(range, in_tables, known)| {
            (
                range,
                Progress {
                    flushed: in_tables,
                    applied: Default::default(),
                    logged: known,
                },
            )
        });
        let at = at.iter().copied().collect();
        let (positions, is_incomplete) = go_on_from(&at, &reaches.collect());
        (positions.into_iter().collect(), is_incomplete)
    }

    #[test]
    fn what_the_log_has_and_the_aof_has_not_is_added() {
        assert_eq!(
            from(&[(1, 5), (2, 9)], &[(1, 5, 8), (2, 3, 9)]),
            (vec![(1, 5), (2, 9)], false)
        );
        assert_eq!(from(&[], &[(1, 0, 4)]), (vec![(1, 0)], false));
    }

    #[test]
    fn an_aof_that_has_less_than_the_tables_is_incomplete() {
        assert_eq!(from(&[(1, 4)], &[(1, 5, 8)]), (vec![(1, 5)], true));
        assert_eq!(from(&[], &[(1, 5, 5)]), (vec![(1, 5)], true));
    }

    #[test]
    fn an_aof_that_has_more_than_the_store_is_not_gone_on_with() {
        assert_eq!(from(&[(1, 9)], &[(1, 5, 8)]), (vec![(1, 5)], true));
        assert_eq!(from(&[(1, 5), (2, 1)], &[(1, 5, 8)]), (vec![(1, 5)], true));
        assert_eq!(from(&[(1, 5), (2, 0)], &[(1, 5, 8)]), (vec![(1, 5)], false));
    }
}
