//! The `Storage`, `Writer` and `Reader` implementations. Each operation gets an index, is matched against the plan, waits
//! for any injected delay, and then takes effect.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::disk::FileId;
use super::persist::{PendingPersist, await_delay};
use super::plan::{OpKind, OpPlan};
use super::{Core, FaultyStorage, State};
use crate::storage::memory::{past_end_error, slice};
use crate::storage::{Contents, Durability, MaybeSend, Object, Operation, Reader, Storage, Writer};
use crate::{Error, ErrorKind, Result};

impl FaultyStorage {
    /// Runs one operation. If the operation is not atomic, `effect` must check the `OpPlan` for a crash during it.
    async fn run<T>(
        &self,
        kind: OpKind,
        objects: Vec<Object>,
        bytes: u64,
        effect: impl FnOnce(&mut State, &OpPlan) -> Result<T>,
    ) -> Result<T> {
        let op_plan = self.core.state.lock().begin(kind, objects, bytes)?;
        await_delay(&self.core, &op_plan).await;
        self.core.finish(&op_plan, effect)
    }

    fn handle(&self, object: Object, file: FileId) -> Handle {
        // The disk has already counted this handle.
        Handle {
            core: self.core.clone(),
            object,
            file,
        }
    }
}

impl Core {
    fn finish<T>(
        &self,
        op_plan: &OpPlan,
        effect: impl FnOnce(&mut State, &OpPlan) -> Result<T>,
    ) -> Result<T> {
        let mut state = self.state.lock();
        state.finish(op_plan, |state| match op_plan.planned_error() {
            Some(error) => Err(error),
            None => effect(state, op_plan),
        })
    }
}

/// An open file. The file's data is retained while any handle exists.
pub(super) struct Handle {
    pub(super) core: Arc<Core>,
    pub(super) object: Object,
    pub(super) file: FileId,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Handle({})", self.object)
    }
}

impl Clone for Handle {
    fn clone(&self) -> Self {
        self.core.state.lock().disk.file(self.file).handles += 1;
        Self {
            core: self.core.clone(),
            object: self.object.clone(),
            file: self.file,
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.core.state.lock().disk.close(self.file);
    }
}

impl Storage for FaultyStorage {
    type Writer = FaultyWriter;
    type Reader = FaultyReader;
    type Place = FaultyStorage;

    async fn load(&self) -> Result<Contents> {
        self.run(OpKind::Load, Vec::new(), 0, |state, op_plan| {
            self.lock_handle.acquire(&self.core.lock)?;
            let meta = state.disk.meta.as_ref().map(|meta| {
                let mut bytes = meta.to_vec();
                op_plan.corrupt(&mut bytes);
                bytes.into()
            });
            Ok(Contents {
                meta,
                objects: state.disk.objects(),
                host_epoch: Some(state.disk.boot_id),
            })
        })
        .await
    }

    async fn commit(&self, meta: Bytes) -> Result<()> {
        let bytes = meta.len() as u64;
        self.run(OpKind::Commit, Vec::new(), bytes, |state, _| {
            state.disk.commit(meta)
        })
        .await
    }

    async fn create(&self, object: Object) -> Result<FaultyWriter> {
        let objects = vec![object.clone()];
        let create = |state: &mut State, _: &OpPlan| state.disk.create(object.clone());
        let (file, writer) = self.run(OpKind::Create, objects, 0, create).await?;
        Ok(FaultyWriter {
            handle: self.handle(object, file),
            writer,
        })
    }

    async fn resume(&self, object: Object, cut_at: u64) -> Result<FaultyWriter> {
        let objects = vec![object.clone()];
        let resume = |state: &mut State, _: &OpPlan| state.disk.resume(&object, cut_at);
        let (file, writer) = self.run(OpKind::Resume, objects, 0, resume).await?;
        Ok(FaultyWriter {
            handle: self.handle(object, file),
            writer,
        })
    }

    async fn open(&self, object: Object) -> Result<FaultyReader> {
        let objects = vec![object.clone()];
        let open = |state: &mut State, _: &OpPlan| state.disk.open(&object);
        let (file, len) = self.run(OpKind::Open, objects, 0, open).await?;
        Ok(FaultyReader {
            handle: self.handle(object, file),
            len,
        })
    }

    async fn replace(&self, from: Object, to: Object) -> Result<()> {
        let objects = vec![from.clone(), to.clone()];
        self.run(OpKind::Replace, objects, 0, |state, _| {
            state.disk.replace(&from, to)
        })
        .await
    }

    async fn remove(&self, objects: Vec<Object>) -> Result<()> {
        self.run(OpKind::Remove, objects.clone(), 0, |state, op_plan| {
            let end = if op_plan.crashes_during() {
                objects.len() / 2
            } else {
                objects.len()
            };
            state.disk.remove(&objects[..end]);
            Ok(())
        })
        .await
    }

    async fn checkpoint(
        &self,
        to: FaultyStorage,
        objects: Vec<(Object, u64)>,
        meta: Bytes,
    ) -> Result<()> {
        let names = objects.iter().map(|(object, _)| object.clone()).collect();
        let bytes = objects.iter().map(|(_, len)| len).sum();
        self.run(OpKind::Checkpoint, names, bytes, |state, op_plan| {
            if Arc::ptr_eq(&self.core, &to.core) {
                let operation = OpKind::Checkpoint.description();
                let detail = "source and destination are the same";
                return Err(Error::new(ErrorKind::Invalid, operation, detail));
            }
            let copies = state.disk.copy_prefixes(&objects)?;
            let meta = (!op_plan.crashes_during()).then_some(meta);
            to.core.state.lock().disk.store_checkpoint(copies, meta)
        })
        .await
    }

    fn keeps_reserve(&self) -> bool {
        self.core.state.lock().disk.keeps_reserve
    }

    fn allocation_bytes(&self) -> u64 {
        self.core.state.lock().disk.allocation_bytes
    }

    fn oldest_operation(&self) -> Option<Operation> {
        let state = self.core.state.lock();
        let mut held = state.blocked_ops.values();
        let oldest = held.find(|op| !matches!(op.object, Some(Object::Archive(_))));
        oldest.cloned()
    }

    async fn room(&self) -> Result<Option<u64>> {
        let free_space = |state: &mut State, _: &OpPlan| Ok(state.disk.free_space());
        self.run(OpKind::Room, Vec::new(), 0, free_space).await
    }
}

/// The writer of a [`FaultyStorage`].
#[derive(Debug)]
pub struct FaultyWriter {
    handle: Handle,
    writer: u64,
}

impl Writer for FaultyWriter {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        let objects = vec![self.handle.object.clone()];
        let core = &self.handle.core;
        let len = bytes.len() as u64;
        let op_plan = core.state.lock().begin(OpKind::Append, objects, len)?;
        core.finish(&op_plan, |state, op_plan| {
            let file = state.disk.file(self.handle.file);
            let superseded = file.superseded_error(self.writer);
            if let Some(error) = superseded.or_else(|| file.write_error.clone()) {
                return Err(error);
            }
            if op_plan.crashes_during() {
                return Ok(file.append(&bytes[..bytes.len() / 2]));
            }
            Ok(file.append(bytes))
        })
    }

    fn settle(
        &self,
        upto: u64,
        to: Durability,
    ) -> impl Future<Output = Result<()>> + MaybeSend + use<> {
        let (handle, writer) = (self.handle.clone(), self.writer);
        let latency = handle.core.state.lock().latency.clone();
        let delay = latency.map(|latency| latency.sample(to));
        async move {
            if let Some(delay) = delay {
                delay.await;
            }
            PendingPersist::begin(handle, writer, upto, to)?
                .wait()
                .await
        }
    }
}

/// The reader of a [`FaultyStorage`].
#[derive(Clone, Debug)]
pub struct FaultyReader {
    handle: Handle,
    len: u64,
}

impl FaultyReader {
    fn begin(&self, len: u32) -> Result<OpPlan> {
        let objects = vec![self.handle.object.clone()];
        let mut state = self.handle.core.state.lock();
        state.begin(OpKind::Read, objects, u64::from(len))
    }

    fn finish(&self, op_plan: &OpPlan, offset: u64, len: u32) -> Result<Bytes> {
        self.handle.core.finish(op_plan, |state, op_plan| {
            let live = &state.disk.file(self.handle.file).written;
            let Some(bytes) = slice(live, offset, len) else {
                return Err(past_end_error(&self.handle.object, offset, len, live.len()));
            };
            let mut bytes = bytes.to_vec();
            op_plan.corrupt(&mut bytes);
            Ok(bytes.into())
        })
    }
}

impl Reader for FaultyReader {
    fn len(&self) -> u64 {
        self.len
    }

    fn read_now(&self, offset: u64, len: u32) -> Option<Result<Bytes>> {
        if self.handle.core.state.lock().cold_reads {
            return None;
        }
        let op_plan = self.begin(len);
        Some(op_plan.and_then(|op_plan| self.finish(&op_plan, offset, len)))
    }

    async fn read_at(&self, offset: u64, len: u32) -> Result<Bytes> {
        let op_plan = self.begin(len)?;
        await_delay(&self.handle.core, &op_plan).await;
        self.finish(&op_plan, offset, len)
    }
}
