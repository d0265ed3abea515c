//! The parts of an open store, which its handles and its background tasks share.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use super::applier::ApplyLock;
use super::context::Context;
use super::layer::Layer;
use super::reserve::{Reserve, ignore_full};
use super::tree::{ManifestEdit, Tree};
use super::wal::Wal;
use super::warm_restart::WarmRestartState;
use crate::{ErrorKind, MaybeSend, Result, Runtime, Storage, Work};

/// An open store's components. Its methods implement the work that involves both the WAL and the tree.
///
/// Lock order: the apply lock, the manifest, the layer's locks, the WAL.
pub struct Core<S: Storage, R: Runtime, L: Layer<S, R>> {
    pub(super) weak_self: Weak<Self>,
    pub(crate) context: Arc<Context<S, R>>,
    pub(crate) wal: Wal<S, R, L::Waiter>,
    pub(crate) tree: Arc<Tree<S, R>>,
    pub(crate) layer: L,
    pub(super) applier: ApplyLock<L::Scratch, L::Waiter>,
    pub(super) reserve: Reserve,
    pub(super) warm_restart: Arc<WarmRestartState>,
    /// Whether the memory budget was ever changed.
    pub(super) is_resized: AtomicBool,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    /// Spawns a background task that keeps the store alive until it finishes.
    pub(crate) fn spawn<F>(&self, work: Work, task: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + MaybeSend + 'static,
    {
        if let Some(this) = self.weak_self.upgrade() {
            self.context.spawn(work, task(this));
        }
    }

    /// Begins a manifest edit, which also records the WAL's synced position.
    pub(crate) async fn edit_manifest(&self) -> ManifestEdit<'_, S, R> {
        let mut manifest = self.tree.edit_manifest().await;
        if let Some(watermark) = self.wal.lock().watermark() {
            manifest.log_synced = watermark;
        }
        manifest
    }

    /// Signals the background tasks to stop.
    pub(super) fn request_stop(&self) {
        self.context.request_stop();
        self.tree.wake_workers();
        self.layer.stop();
    }

    /// Stops the background tasks if opening has failed, so that the storage is unlocked when the error is returned.
    pub(crate) async fn stop_on_error<T>(&self, result: Result<T>) -> Result<T> {
        if result.is_err() {
            self.stop().await;
        }
        result
    }

    async fn stop(&self) {
        self.request_stop();
        self.context.await_tasks().await;
    }

    pub(super) async fn close(&self) -> Result<()> {
        let health = &self.context.health;
        if health.is_closed() {
            return Ok(());
        }
        // Reject new appends from here on; pending entries still complete.
        let read_only_error = health.read_only_error();
        health.close();
        let synced = match read_only_error {
            None => self.sync_all().await,
            Some(error) => Err(error),
        };
        self.stop().await;
        match synced {
            // A full storage is harmless only if it keeps a space reserve: acknowledged entries are then already durable.
            // Otherwise the failed sync may cover acknowledged writes.
            Err(error) if error.kind() == ErrorKind::Full && self.keeps_reserve() => return Ok(()),
            synced => synced?,
        }
        let mut manifest = self.edit_manifest().await;
        manifest.clean_shutdown = true;
        ignore_full(manifest.commit().await.map(drop))?;
        self.refill_reserve_on_close().await;
        Ok(())
    }
}
