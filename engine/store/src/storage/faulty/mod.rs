//! Fault injection for testing crash recovery and error handling.
//!
//! [`FaultyStorage`] is an in-memory storage that crashes, fails, tears writes and flips bits according to a [`Plan`].
//! It provides exactly the guarantees of the [`Storage`](crate::Storage) contract, and no more.
//!
//! # Fault model
//!
//! **Bytes** pass through three states. *Appended* bytes are in the process's buffer. *Written* bytes are visible to
//! readers and survive a process crash. *Synced* bytes survive a power failure. A write or sync request
//! ([`Writer::settle`](crate::Writer::settle)) covers only the bytes that it and concurrent requests ask for.
//!
//! **Names.** A new object survives a power failure once a sync of it has succeeded, or once
//! [`replace`](crate::Storage::replace) has renamed it. A commit alone is not enough. Until then, a power failure
//! restores the object that previously had the name. `replace` makes the name durable, but not unsynced bytes. A
//! removed object may reappear until a later [`commit`](crate::Storage::commit) succeeds. Bytes truncated by
//! [`resume`](crate::Storage::resume) may reappear after a power failure until a later append is durable.
//!
//! **Crashes** happen before, during or after an operation. That operation and all later ones fail with `Lost`.
//! [`FaultyStorage::restart`] returns the surviving data, and can be called repeatedly with different modes and seeds:
//!
//! - [`ProcessKilled`](CrashMode::ProcessKilled): exactly the written bytes survive.
//! - [`ProcessKilledTorn`](CrashMode::ProcessKilledTorn): in addition, any prefix of the appended bytes may survive,
//!   and objects removed since the last commit may reappear.
//! - [`PowerLoss`](CrashMode::PowerLoss): exactly the synced bytes survive, and the boot ID changes.
//! - [`PowerLossTorn`](CrashMode::PowerLossTorn): in addition, each unsynced append survives fully, partly or not at
//!   all, or with zeros or garbage in some of its 512-byte sectors. Later appends may survive without earlier ones.
//!   Each name that was not durable refers to the old or the new object, at random.
//!
//! A crash *during* an operation applies half of the bytes of an append, write or sync, removes half of the objects of
//! a `remove`, or leaves a checkpoint without its metadata blob. All other operations are atomic, so *during* is the
//! same as *after*.
//!
//! **Errors.** A failed write request leaves a prefix of its bytes: as many as fit, or half. The writer is then
//! unusable; call [`resume`](crate::Storage::resume) for a new one. A sync request writes first, and a
//! failure at that stage, including `Full`, behaves the same way. If the sync itself fails, the bytes are written but
//! not synced, and no writer or process can sync the object further until it is recreated or the machine restarts. Any
//! other failed operation has no effect.
//!
//! **Capacity** counts the written bytes of all named objects, plus the metadata blob.
//!
//! **Bit rot** can affect stored data ([`FaultyStorage::flip`], [`FaultyStorage::tamper`]) or a single read
//! ([`Fault::FlipRead`]). `load` counts as a read of the metadata blob.
//!
//! **Timing.** An async operation can stay pending for a number of polls or until it is released. It gets its index
//! when first polled and takes effect when it completes. A pending write or sync takes effect even if it is dropped.
//! [`FaultyStorage::set_latency`] adds latency to writes and syncs.
//!
//! # Testing every crash point
//!
//! Run the workload once to count its operations. Then run it again for each crash point, and check what survives in
//! each mode:
//!
//! ```
//! # use trilith_store as trilith;
//! use trilith::storage::faulty::{CrashMode, Plan};
//! use trilith::{Durability, FaultyStorage, Object, Result, Storage, Writer};
//! use futures_lite::future::block_on;
//!
//! /// Appends and syncs two records, counting the acknowledged ones in `acked`.
//! async fn workload(storage: FaultyStorage, acked: &mut u64) -> Result<()> {
//!     storage.load().await?;
//!     let mut log = storage.create(Object::Segment(1)).await?;
//!     for record in [[1u8; 700], [2u8; 700]] {
//!         let upto = log.append(&record)?;
//!         log.settle(upto, Durability::Synced).await?;
//!         *acked += 1;
//!     }
//!     Ok(())
//! }
//!
//! let dry_run = FaultyStorage::new();
//! block_on(workload(dry_run.clone(), &mut 0)).unwrap();
//! for point in Plan::every_crash(dry_run.operations()) {
//!     let storage = FaultyStorage::with_plan(point.plan());
//!     let mut acked = 0;
//!     block_on(workload(storage.clone(), &mut acked)).unwrap_err();
//!     for mode in CrashMode::all(0..20) {
//!         let survivor = storage.restart(mode);
//!         let log = survivor.bytes_of(&Object::Segment(1)).unwrap_or_default();
//!         assert!(log.len() as u64 >= acked * 700, "{point:?}, {mode:?}");
//!     }
//! }
//! ```
//!
//! To test crashes during recovery, give the surviving storage a plan of its own.

mod crash;
mod disk;
mod latency;
mod persist;
mod plan;
mod storage_impl;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use parking_lot::Mutex;

use self::disk::Disk;
use super::lock::{LockHandle, StorageLock};
use super::{Object, Operation};
use crate::sorted::SortedMap;
use crate::{Error, ErrorKind, Result};

pub use crash::CrashMode;
pub use plan::{CrashPoint, Fault, Moment, Op, OpKind, Plan, When};
pub use storage_impl::{FaultyReader, FaultyWriter};

use latency::Latency;
use plan::OpPlan;

/// An in-memory storage that injects the faults in a [`Plan`]. See the [module documentation](self) for the fault
/// model.
///
/// Clones share the same objects. The destination of a checkpoint is another, empty `FaultyStorage`. Locking works as
/// in [`MemoryStorage`](super::MemoryStorage).
#[derive(Clone, Default)]
pub struct FaultyStorage {
    core: Arc<Core>,
    lock_handle: LockHandle,
}

#[derive(Default)]
struct Core {
    state: Mutex<State>,
    lock: StorageLock,
}

#[derive(Default)]
struct State {
    disk: Disk,
    plan: Plan,
    log: Vec<Op>,
    /// The number of operations started so far.
    operation_count: u64,
    /// Whether operations are only counted, and not recorded in `log`.
    log_disabled: bool,
    crashed: bool,
    cold_reads: bool,
    latency: Option<Latency>,
    /// Operations blocked by `Fault::Hold`, and the wakers to call on release.
    blocked_ops: SortedMap<u64, Operation>,
    wakers: SortedMap<u64, Waker>,
}

fn crash_error(operation: &'static str) -> Error {
    Error::new(ErrorKind::Lost, operation, "simulated crash")
}

impl State {
    /// Assigns an index to an operation, logs it, and looks up its faults in the plan. Fails after a crash.
    fn begin(&mut self, kind: OpKind, objects: Vec<Object>, bytes: u64) -> Result<OpPlan> {
        if self.crashed {
            let error = crash_error(kind.description());
            return Err(match objects.first() {
                Some(object) => error.on(object.clone()),
                None => error,
            });
        }
        let op = Op {
            index: self.operation_count,
            kind,
            objects,
            bytes,
            failed: None,
        };
        let op_plan = self.plan.plan_operation(&op);
        self.operation_count += 1;
        if op_plan.is_blocked {
            let operation = Operation {
                id: op.index,
                action: kind.description(),
                object: op.objects.first().cloned(),
            };
            self.blocked_ops.insert(op.index, operation);
        }
        if !self.log_disabled {
            self.log.push(op);
        }
        if op_plan.crash == Some(Moment::Before) {
            self.crash();
            return Err(self.fail(&op_plan, crash_error(kind.description())));
        }
        Ok(op_plan)
    }

    /// Completes an operation by running `effect`, unless the storage has crashed. Then injects any planned crash.
    fn finish<T>(
        &mut self,
        op_plan: &OpPlan,
        effect: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.blocked_ops.remove(&op_plan.index);
        self.wakers.remove(&op_plan.index);
        if self.crashed {
            return Err(self.fail(op_plan, crash_error(op_plan.kind.description())));
        }
        let result = effect(self);
        if op_plan.crash.is_some() {
            self.crash();
            return Err(self.fail(op_plan, crash_error(op_plan.kind.description())));
        }
        result.map_err(|error| self.fail(op_plan, error))
    }

    /// Records the failure in the operation log, and adds the operation's object to the error.
    fn fail(&mut self, op_plan: &OpPlan, error: Error) -> Error {
        let Some(op) = self.log.get_mut(op_plan.index as usize) else {
            return error;
        };
        op.failed = Some(error.kind());
        match op.objects.first() {
            Some(object) => error.on(object.clone()),
            None => error,
        }
    }

    fn crash(&mut self) {
        self.crashed = true;
        self.blocked_ops.clear();
        for waker in std::mem::take(&mut self.wakers).into_values() {
            waker.wake();
        }
    }
}

impl FaultyStorage {
    /// Creates an empty storage that injects no faults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty storage that follows `plan`.
    pub fn with_plan(plan: Plan) -> Self {
        let storage = Self::new();
        storage.set_plan(plan);
        storage
    }

    /// Replaces the plan. Operation indexes are not reset, but [`When::after`] counts matches from this call.
    pub fn set_plan(&self, plan: Plan) {
        self.core.state.lock().plan = plan;
    }

    /// Sets the capacity in bytes, or removes the limit if `None`.
    pub fn set_capacity(&self, capacity_bytes: Option<u64>) {
        self.core.state.lock().disk.capacity_bytes = capacity_bytes;
    }

    /// If `full` is `true`, makes the storage report that it is full, regardless of its capacity.
    pub fn set_full(&self, full: bool) {
        self.core.state.lock().disk.is_full = full;
    }

    /// Sets the result of [`Storage::keeps_reserve`](super::Storage::keeps_reserve). Use `true` to model browser
    /// storage.
    pub fn set_reserve(&self, keeps: bool) {
        self.core.state.lock().disk.keeps_reserve = keeps;
    }

    /// Makes a growing object occupy the next power of two, and at least `bytes`, until it is closed, as Chromium's private
    /// file system does. With 0, an object occupies exactly its length.
    pub fn set_allocation_bytes(&self, bytes: u64) {
        self.core.state.lock().disk.allocation_bytes = bytes;
    }

    /// If `cold` is `true`, makes every `read_now` call return `None`.
    pub fn set_cold_reads(&self, cold: bool) {
        self.core.state.lock().cold_reads = cold;
    }

    /// Stops recording operations in the [`log`](Self::log), to bound the memory use of long runs.
    ///
    /// Call this before the first operation, and again on the storage that a restart returns.
    pub fn disable_log(&self) {
        self.core.state.lock().log_disabled = true;
    }

    /// Crashes the storage immediately.
    pub fn crash(&self) {
        self.core.state.lock().crash();
    }

    /// Returns `true` if the storage has crashed.
    pub fn is_crashed(&self) -> bool {
        self.core.state.lock().crashed
    }

    /// Crashes the storage if it is still running, and returns a new storage with the data that survives `mode`.
    ///
    /// The new storage has the same capacity and no plan, and its operation indexes start at zero.
    #[must_use]
    pub fn restart(&self, mode: CrashMode) -> Self {
        self.crash();
        self.after_crash(mode)
    }

    /// Returns a new storage with the data that would survive a crash now, without crashing this one.
    #[must_use]
    pub fn after_crash(&self, mode: CrashMode) -> Self {
        let survivor = Self::new();
        survivor.core.state.lock().disk = self.core.state.lock().disk.after_crash(mode);
        survivor
    }

    /// Releases the lock, as if the process holding it had exited.
    pub fn unlock(&self) {
        self.core.lock.force_unlock();
    }

    /// Returns the number of operations so far, which is also the index of the next one.
    pub fn operations(&self) -> u64 {
        self.core.state.lock().operation_count
    }

    /// Returns the number of logged operations of `kind`, including failed ones.
    pub fn count(&self, kind: OpKind) -> usize {
        let state = self.core.state.lock();
        state.log.iter().filter(|op| op.kind == kind).count()
    }

    /// Returns all logged operations, in index order.
    pub fn log(&self) -> Vec<Op> {
        self.core.state.lock().log.clone()
    }

    /// Returns the number of simulated disk syncs. Concurrent sync requests share one, and requests with nothing to sync
    /// cause none.
    pub fn syncs(&self) -> u64 {
        self.core.state.lock().disk.syncs
    }

    /// Returns the indexes of the operations blocked by [`Fault::Hold`], in ascending order.
    pub fn held(&self) -> Vec<u64> {
        self.core.state.lock().blocked_ops.keys().copied().collect()
    }

    /// Resumes an operation blocked by [`Fault::Hold`].
    pub fn release(&self, index: u64) {
        let waker = {
            let mut state = self.core.state.lock();
            state.blocked_ops.remove(&index);
            state.wakers.remove(&index)
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Resumes all operations blocked by [`Fault::Hold`].
    pub fn release_all(&self) {
        for index in self.held() {
            self.release(index);
        }
    }

    /// Returns all objects with their written lengths, sorted by name.
    pub fn objects(&self) -> Vec<(Object, u64)> {
        self.core.state.lock().disk.objects()
    }

    /// Returns the objects that would survive a power failure with their surviving lengths, sorted by name.
    pub fn durable_objects(&self) -> Vec<(Object, u64)> {
        self.core.state.lock().disk.durable_objects()
    }

    /// Returns the written bytes of `object`, or `None` if it does not exist.
    pub fn bytes_of(&self, object: &Object) -> Option<Vec<u8>> {
        let state = self.core.state.lock();
        Some(state.disk.file_named(object)?.written.clone())
    }

    /// Returns the bytes of `object` that would survive a power failure, or `None` if the object would not.
    pub fn durable_bytes_of(&self, object: &Object) -> Option<Vec<u8>> {
        self.core.state.lock().disk.durable_bytes_of(object)
    }

    /// Returns the metadata blob from the last commit.
    pub fn meta(&self) -> Option<Bytes> {
        self.core.state.lock().disk.meta.clone()
    }

    /// Flips bit `bit` (0 to 7) of the stored byte at `offset`. Returns `false` if there is no such byte.
    pub fn flip(&self, object: &Object, offset: u64, bit: u8) -> bool {
        let mut flipped = false;
        self.tamper(object, |bytes| flipped = flip_bit(bytes, offset, bit));
        flipped
    }

    /// Flips bit `bit` (0 to 7) of the metadata blob's byte at `offset`. Returns `false` if there is no such byte.
    pub fn flip_meta(&self, offset: u64, bit: u8) -> bool {
        let mut state = self.core.state.lock();
        let Some(meta) = &state.disk.meta else {
            return false;
        };
        let mut bytes = meta.to_vec();
        let flipped = flip_bit(&mut bytes, offset, bit);
        state.disk.meta = Some(bytes.into());
        flipped
    }

    /// Lets `change` modify the stored bytes of `object`. Returns `false` if the object does not exist.
    pub fn tamper(&self, object: &Object, change: impl FnOnce(&mut Vec<u8>)) -> bool {
        let mut state = self.core.state.lock();
        let Some(file) = state.disk.file_named_mut(object) else {
            return false;
        };
        file.tamper(change);
        true
    }
}

impl fmt::Debug for FaultyStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.core.state.lock();
        f.debug_struct("FaultyStorage")
            .field("operations", &state.operation_count)
            .field("crashed", &state.crashed)
            .field("objects", &state.disk.objects())
            .finish()
    }
}

fn flip_bit(bytes: &mut [u8], offset: u64, bit: u8) -> bool {
    let at = usize::try_from(offset).ok();
    let Some(byte) = at.and_then(|at| bytes.get_mut(at)) else {
        return false;
    };
    *byte ^= 1 << (bit & 7);
    true
}
