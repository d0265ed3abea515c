//! Replaces the whole state of a range in one commit: founding it, installing a snapshot, destroying it.
//!
//! The new state is in [tables of its own](Ingest), with a range delete over whatever was there; one commit of the manifest
//! names these tables and the range's new record. The range's records in the log so far are void from then on: the new
//! record says up to which position, and the log is synced up to there before.
//!
//! Where tables are written, everything that was applied so far goes to tables before: no table may hold sequence
//! numbers from both sides of the reserved ones.
//!
//! The reserved numbers are visible before their tables exist, so a pin that includes them does not hold one state. A range
//! is therefore marked from before any pin can include them until the hash table has dropped the old state.

use bytes::Bytes;
use parking_lot::Mutex;

use super::layer::sync_hook;
use super::table::RangeTable;
use super::{Applied, Counts, Ingest, Machine, RangeDb, Ranges, Span, StoredHardState};
use crate::db::tree::Outputs;
use crate::db::{Applying, Ticket};
use crate::lsm::levels::Edit;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// A range's new record.
#[derive(Clone, Debug)]
pub struct Replacement {
    pub range: u32,
    pub node: u64,
    pub incarnation: u128,
    pub destroyed: bool,
    /// The store assigns its version.
    pub hard_state: StoredHardState,
    pub configured: (u64, Bytes),
    pub applied: Applied,
    pub counts: Counts,
}

/// Reserved sequence numbers, and a position in the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reservation {
    /// The range delete's number; the records have the next one.
    pub(super) seq: u64,
    pub(super) position: u64,
    /// Log positions mean something within one epoch only.
    epoch: u64,
    pub(super) hard_version: u64,
}

impl Reservation {
    /// The part of a shared reservation that is for ranges which are filled. The table that deletes destroyed ranges
    /// spans all keys between them, so a table of a range in between must not share a sequence number with it.
    pub(super) fn above_deletes(self) -> Self {
        Self {
            seq: self.seq + 1,
            ..self
        }
    }
}

/// Ranges that stay marked as being replaced until this is dropped.
pub(super) struct Marked<'a> {
    table: &'a Mutex<RangeTable>,
    of: Vec<u32>,
}

impl<'a> Marked<'a> {
    /// For ranges that have been marked.
    pub(super) fn new(table: &'a Mutex<RangeTable>, of: Vec<u32>) -> Self {
        Self { table, of }
    }

    /// Leaves them marked: the caller goes on with the replacement.
    pub(super) fn stay(&mut self) {
        self.of.clear();
    }
}

impl Drop for Marked<'_> {
    fn drop(&mut self) {
        self.table.lock().end_replacement(&self.of);
    }
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Replaces a range's keys by those of a complete ingest. Nothing of the range may be applied meanwhile. After an
    /// error the ingest is unchanged.
    pub async fn replace_range(&self, mut new: Replacement, ingest: &Ingest<S, R>) -> Result<()> {
        self.core.context.health.check_writable()?;
        new.counts = ingest.check_complete()?;
        let has_keys = self.core.layer.table.lock().may_have_keys(new.range)?;
        let below = match has_keys {
            true => None,
            false => self.reserve_below(new.range).await?,
        };
        let reserved = match below {
            Some(reserved) => reserved,
            None => self.request_place(new.clone()).await?,
        };
        let _marked = Marked::new(&self.core.layer.table, vec![new.range]);
        let edit = ingest.edit_at(reserved.seq);
        self.commit_ranges(&[new], reserved, &edit).await?;
        if has_keys {
            let span = ingest.span().clone();
            self.forget_keys(vec![span], reserved.seq).await?;
        }
        Ok(())
    }

    /// Makes a reservation, which may serve several ranges, and marks them: one sequence number for those that are
    /// destroyed, and [two](Reservation::above_deletes) for those that are filled. With `has_tables`, all that was
    /// applied so far is in tables afterwards.
    pub(super) async fn reserve(&self, of: &[u32], has_tables: bool) -> Result<Reservation> {
        let ranges = of.to_vec();
        let reserving = self.between_entries(move |applying| {
            if has_tables {
                applying.freeze_unless_empty();
            }
            let seq = applying.applier().writer.seq() + 1;
            let reserved = applying.mark(&ranges, seq);
            applying.reserve(3);
            Ok(reserved)
        });
        let reserved = reserving.await?;
        let mut marked = Marked::new(&self.core.layer.table, of.to_vec());
        if has_tables {
            self.core.tree.await_flush_before(reserved.seq).await?;
        }
        self.sync_void(&reserved).await?;
        marked.stay();
        Ok(reserved)
    }

    /// A reservation for a range of which nothing is here yet: below the active memtable, which holds nothing of it. So
    /// nothing has to be flushed. `None` if something was there that only a newer number hides, or if the range would
    /// appear in a state that is pinned.
    async fn reserve_below(&self, range: u32) -> Result<Option<Reservation>> {
        let reserving = self.between_entries(move |applying| {
            let seq = applying.applier().writer.gap();
            let is_free = applying.core().layer.table.lock().deleted_at(range)? < seq;
            Ok(is_free.then(|| applying.mark(&[range], seq)))
        });
        let Some(reserved) = reserving.await? else {
            return Ok(None);
        };
        let mut marked = Marked::new(&self.core.layer.table, vec![range]);
        if self.core.tree.newest_pin() >= reserved.seq {
            return Ok(None);
        }
        self.sync_void(&reserved).await?;
        marked.stay();
        Ok(Some(reserved))
    }

    /// Syncs the records that are to be void: a shorter log would give their positions to records that are not.
    async fn sync_void(&self, reserved: &Reservation) -> Result<()> {
        let synced = self.core.sync_upto(reserved.position).await;
        self.check_epoch(reserved)?;
        synced
    }

    /// Fails if the log was repaired since: the void records have been written again, behind that position.
    fn check_epoch(&self, reserved: &Reservation) -> Result<()> {
        let Reservation {
            epoch, position, ..
        } = *reserved;
        if self
            .core
            .wal
            .lock()
            .is_intact_since(Ticket { epoch, position })
        {
            return Ok(());
        }
        let detail = "the WAL is being repaired; try again";
        Err(Error::new(ErrorKind::ReadOnly, "replacing a range", detail))
    }

    /// Outputs whose range deletes cover whatever was in `spans`.
    pub(super) fn covering(&self, spans: &[Span], seq: u64) -> Outputs<S, R> {
        let spans = spans
            .iter()
            .map(|span| (&span.start[..], span.end.as_deref()));
        self.core.tree.ingest(spans, seq)
    }

    /// Commits the new states with their tables, which are removed if that surely has failed.
    pub(super) async fn install_ranges(
        &self,
        news: &[Replacement],
        reserved: Reservation,
        edit: &Edit,
    ) -> Result<()> {
        let installed = self.commit_ranges(news, reserved, edit).await;
        if let Err(error) = &installed {
            self.core.tree.discard_unless_committed(edit, error).await;
        }
        installed
    }

    async fn commit_ranges(
        &self,
        news: &[Replacement],
        reserved: Reservation,
        edit: &Edit,
    ) -> Result<()> {
        let (
            core,
            Ranges {
                machine,
                table,
                hook,
                ..
            },
        ) = (&*self.core, &self.core.layer);
        let opened = core.tree.open_added(edit).await?;
        if let Some(hook) = hook.get() {
            let changes = news
                .iter()
                .map(|new| (new.range, table.lock().changes_keys(new)));
            let position = hook.before_replace(&changes.collect::<Vec<_>>());
            sync_hook(core, position).await;
        }
        let mut manifest = core.edit_manifest().await;
        // A repair copies the ranges only after this lock has been released.
        self.check_epoch(&reserved)?;
        manifest.applied_seq = manifest.applied_seq.max(reserved.seq + 1);
        for new in news {
            new.record_in(&mut manifest, reserved);
        }
        let (committed, _) = manifest.commit_tables(edit, opened, &[]).await?;
        let change = table.lock().replace(news, reserved);
        for new in news {
            if let Some(hook) = hook.get() {
                hook.replaced(new.range, new.applied.index);
            }
            machine.replaced(new.range);
        }
        drop(committed);
        machine.recount(change);
        core.tree.tables_changed();
        Ok(())
    }
}

impl<S: Storage, R: Runtime, M: Machine> Applying<'_, S, R, Ranges<M>> {
    /// Skips `count` sequence numbers, and returns the first of them.
    pub(super) fn reserve(&mut self, count: u64) -> u64 {
        let tree = &self.core().tree;
        self.applier().writer.reserve(tree, count)
    }

    /// Marks ranges as being replaced at `seq`.
    fn mark(&self, ranges: &[u32], seq: u64) -> Reservation {
        let mut table = self.core().layer.table.lock();
        let Ticket { epoch, position } = self.core().wal.lock().end();
        Reservation {
            seq,
            position,
            epoch,
            hard_version: table.begin_replacement(ranges, seq),
        }
    }
}
