//! Runs a transaction's [`DeferredReads`] against the state before the transaction, as the client consumes their replies.

use std::time::Duration;

use parking_lot::Mutex;
use trilith_redis::command::{Command, DeferredReads, Pages, Reply, Scope, State, Task, apply};
use trilith_store::db::Pin;
use trilith_store::{Result, Runtime, Storage};

use super::{Overlay, RangeStore};

/// The memory limit of a page of replies. It includes the records that were read, because replies share their buffers.
const MAX_PAGE_BYTES: u64 = 2 << 20;
/// The time limit for producing a page, so that the requesting node does not time out.
const MAX_PAGE_TIME: Duration = Duration::from_millis(5);

/// Replaces the usual quota error, which states that nothing was written.
const OVER_QUOTA_ERROR: Reply = Reply::error(
    "ERR this read exceeds the memory limit of a request; the rest of its transaction has taken effect; read less at a time",
);

pub(super) struct DeferredPages<S: Storage, R: Runtime> {
    store: RangeStore<S, R>,
    pin: Pin<S, R>,
    commands: Mutex<std::vec::IntoIter<Command>>,
    scope: Scope,
}

impl<S: Storage, R: Runtime> DeferredPages<S, R> {
    pub(super) fn new(store: RangeStore<S, R>, pin: Pin<S, R>, reads: DeferredReads) -> Self {
        Self {
            store,
            pin,
            commands: Mutex::new(reads.commands.into_iter()),
            scope: reads.scope,
        }
    }

    /// Runs one read. Returns its reply, and the bytes of memory that the reply may retain.
    async fn read(
        &self,
        overlay: &mut Overlay<'_, S, R>,
        command: &Command,
    ) -> Result<(Reply, u64)> {
        let scope = Scope {
            seed: self.store.read_seed(command),
            ..self.scope.clone()
        };
        let read = |state: &mut State<'_>| {
            let reply = apply(command, state)?;
            let bytes = state.retained_bytes();
            Ok((reply, bytes, std::mem::take(&mut state.pagers)))
        };
        let (mut reply, bytes, pagers) = overlay.run_with_searches(&scope, read).await?;
        overlay.attach(&mut reply, pagers);
        Ok(match reply {
            reply if reply.is_over_quota() => (OVER_QUOTA_ERROR, bytes),
            reply if reply.has_long() => (reply, MAX_PAGE_BYTES),
            reply => (reply, bytes),
        })
    }
}

impl<S: Storage, R: Runtime> Pages for DeferredPages<S, R> {
    fn next(&self) -> std::pin::Pin<Box<dyn Task<Result<Vec<Reply>>> + '_>> {
        Box::pin(async {
            let runtime = self.store.db().runtime();
            let pin = self.store.ranges().share_pin(&self.pin);
            let mut overlay = self.store.overlay_on(pin);
            let deadline = runtime.monotonic() + MAX_PAGE_TIME;
            let (mut page, mut bytes) = (Vec::new(), 0);
            let next_command = || self.commands.lock().next();
            while let Some(command) = next_command() {
                let (reply, held_bytes) = self.read(&mut overlay, &command).await?;
                page.push(reply);
                bytes += held_bytes;
                if bytes >= MAX_PAGE_BYTES || runtime.monotonic() >= deadline {
                    break;
                }
            }
            Ok(page)
        })
    }
}
