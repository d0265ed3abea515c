//! Write and sync requests. A request takes effect when its injected delay ends, or when its future is dropped.

use std::sync::Arc;
use std::task::Poll;

use super::plan::{OpKind, OpPlan};
use super::storage_impl::Handle;
use super::{Core, State};
use crate::storage::Durability;
use crate::{Error, ErrorKind, Result};

/// Waits for the operation's planned delay and, if `Fault::Hold` blocks it, for its release. Returns early on a crash.
pub(super) async fn await_delay(core: &Arc<Core>, op_plan: &OpPlan) {
    let mut polls = op_plan.polls;
    std::future::poll_fn(|context| {
        let mut state = core.state.lock();
        if state.crashed {
            return Poll::Ready(());
        }
        if polls > 0 {
            polls -= 1;
            drop(state);
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        if state.blocked_ops.contains_key(&op_plan.index) {
            state.wakers.insert(op_plan.index, context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    })
    .await;
}

/// A write or sync in progress. If dropped before it completes, it takes effect on drop.
pub(super) struct PendingPersist {
    handle: Handle,
    writer: u64,
    upto: u64,
    to: Durability,
    op_plan: Option<OpPlan>,
}

impl PendingPersist {
    pub(super) fn begin(handle: Handle, writer: u64, upto: u64, to: Durability) -> Result<Self> {
        let op_plan = {
            let mut state = handle.core.state.lock();
            let file = state.disk.file(handle.file);
            let completed_len = match to {
                Durability::Written => file.written.len(),
                Durability::Synced => file.synced_len,
            };
            let bytes = upto.saturating_sub(completed_len as u64);
            let objects = vec![handle.object.clone()];
            let op_plan = state.begin(OpKind::for_durability(to), objects, bytes)?;
            let file = state.disk.file(handle.file);
            if file.superseded_error(writer).is_none() && upto <= file.appended_len() as u64 {
                file.request_durability(upto as usize, to);
            }
            op_plan
        };
        Ok(Self {
            handle,
            writer,
            upto,
            to,
            op_plan: Some(op_plan),
        })
    }

    pub(super) async fn wait(mut self) -> Result<()> {
        if let Some(op_plan) = &self.op_plan {
            await_delay(&self.handle.core, op_plan).await;
        }
        self.finish()
    }

    fn finish(&mut self) -> Result<()> {
        let Some(op_plan) = self.op_plan.take() else {
            return Ok(());
        };
        let mut state = self.handle.core.state.lock();
        state.finish(&op_plan, |state| self.take_effect(state, &op_plan))
    }

    fn take_effect(&self, state: &mut State, op_plan: &OpPlan) -> Result<()> {
        let (id, disk) = (self.handle.file, &mut state.disk);
        let file = disk.file(id);
        let appended = file.appended_len() as u64;
        if let Some(error) = file.superseded_error(self.writer) {
            return Err(error);
        }
        if self.upto > appended && file.write_error.is_none() {
            let detail = format!("only {appended} bytes were appended");
            return Err(Error::new(ErrorKind::Invalid, "flushing", detail).at(self.upto));
        }
        if op_plan.crashes_during() {
            disk.persist_half(id, self.to);
            return Ok(());
        }
        match (op_plan.planned_error(), self.to) {
            (None, _) => {}
            (Some(error), Durability::Synced) if error.kind() == ErrorKind::Failed => {
                self.write(state)?;
                let file = state.disk.file(id);
                file.sync_error.get_or_insert_with(|| error.clone());
                return Err(error);
            }
            (Some(error), _) => {
                disk.break_writer(id, &error);
                return Err(error);
            }
        }
        self.write(state)?;
        match self.to {
            Durability::Written => Ok(()),
            Durability::Synced => self.sync(state),
        }
    }

    fn write(&self, state: &mut State) -> Result<()> {
        let result = state.disk.write(self.handle.file);
        // The write may have failed only after the bytes that this call is waiting for.
        if self.upto <= state.disk.file(self.handle.file).written.len() as u64 {
            return Ok(());
        }
        result
    }

    fn sync(&self, state: &mut State) -> Result<()> {
        let id = self.handle.file;
        let file = state.disk.file(id);
        match &file.sync_error {
            Some(_) if self.upto <= file.synced_len as u64 && file.name_is_durable => Ok(()),
            Some(error) => Err(error.clone()),
            None => {
                state.disk.sync(id);
                Ok(())
            }
        }
    }
}

impl Drop for PendingPersist {
    fn drop(&mut self) {
        // The caller is no longer waiting for the result.
        let _ = self.finish();
    }
}
