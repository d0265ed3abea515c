//! The parts of an open store, which its handles and its background tasks share.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use super::applier::ApplyLock;
use super::context::Context;
use super::layer::Layer;
use super::reserve::{Reserve, unless_full};
use super::tree::{ManifestEdit, Tree};
use super::wal::Wal;
use super::warm::Warm;
use crate::{ErrorKind, MaybeSend, Result, Runtime, Storage, Work};

/// See the module. Its methods are the work that involves both the log and the tree.
///
/// Locks are taken in this order: the right to apply, the manifest, the layer's, the log.
pub struct Core<S: Storage, R: Runtime, L: Layer<S, R>> {
    pub(super) myself: Weak<Self>,
    pub(crate) context: Arc<Context<S, R>>,
    pub(crate) wal: Wal<S, R, L::Waiter>,
    pub(crate) tree: Arc<Tree<S, R>>,
    pub(crate) layer: L,
    pub(super) applier: ApplyLock<L::Scratch, L::Waiter>,
    pub(super) reserve: Reserve,
    pub(super) warm: Arc<Warm>,
    /// Whether the memory budget was ever changed.
    pub(super) is_resized: AtomicBool,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    /// Runs a background task that holds the store until it ends.
    pub(crate) fn spawn<F>(&self, work: Work, task: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + MaybeSend + 'static,
    {
        if let Some(this) = self.myself.upgrade() {
            self.context.spawn(work, task(this));
        }
    }

    /// Begins a change of the manifest, which also records how far the log is synced.
    pub(crate) async fn edit_manifest(&self) -> ManifestEdit<'_, S, R> {
        let mut manifest = self.tree.edit_manifest().await;
        if let Some(watermark) = self.wal.lock().watermark() {
            manifest.log_synced = watermark;
        }
        manifest
    }

    /// Asks the background tasks to end.
    pub(super) fn request_stop(&self) {
        self.context.request_stop();
        self.tree.wake_workers();
        self.layer.stop();
    }

    /// Ends the background tasks if opening has failed, so that the storage is unlocked when the error is returned.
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
        // No entry is appended from here on; pending entries are finished.
        let stopped = health.stopped();
        health.close();
        let synced = match stopped {
            None => self.sync_all().await,
            Some(error) => Err(error),
        };
        self.stop().await;
        match synced {
            // In such a storage, acknowledged entries are durable already. Elsewhere a sync can fail for lack of space
            // that was promised.
            Err(error) if error.kind() == ErrorKind::Full && self.keeps_reserve() => return Ok(()),
            synced => synced?,
        }
        let mut manifest = self.edit_manifest().await;
        manifest.clean = true;
        unless_full(manifest.commit().await.map(drop))?;
        self.leave_reserve().await;
        Ok(())
    }
}
