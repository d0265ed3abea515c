//! Stops a store whose storage was removed, or taken over by another store.

use std::sync::Arc;
use std::time::Duration;

use super::core::Core;
use super::layer::Layer;
use crate::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    pub(super) async fn monitor_ownership(self: Arc<Self>, interval: Duration) {
        while !self.context.is_stopping() && self.check_owner().await.is_ok() {
            self.context.sleep(interval).await;
        }
    }

    /// Fails the store and stops its background tasks if it has lost its storage. The loss is permanent.
    pub(super) async fn check_owner(&self) -> Result<()> {
        let result = self.context.storage.check_owner().await;
        if let Err(error) = &result
            && !self.context.is_stopping()
        {
            tracing::error!(%error, "store has lost its storage; rejecting reads and writes");
            self.context.health.set_storage_lost(error.clone());
            self.request_stop();
        }
        result
    }
}
