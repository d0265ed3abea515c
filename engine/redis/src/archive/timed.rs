//! A storage wrapper whose operations fail when they exceed the stall timeout.
//!
//! An operation cannot be cancelled, and may take effect long after its timeout. It is therefore retained, and all later
//! operations fail immediately until [`TimedStorage::try_resume`] finds it complete. Operations are never reordered.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use trilith_store::task::{Task, stall_timer, with_timeout};
use trilith_store::{
    Contents, Durability, Error, ErrorKind, MaybeSend, MaybeSync, Object, Reader, Result, Runtime,
    Storage, Writer,
};

/// Applies the stall timeout to a storage, for one task at a time. Clones share their state.
#[derive(Clone)]
pub(crate) struct TimedStorage<S> {
    inner: S,
    monitor: Arc<Monitor>,
}

/// A reader or writer of a [`TimedStorage`].
#[derive(Clone)]
pub(crate) struct TimedFile<F> {
    inner: F,
    object: Object,
    monitor: Arc<Monitor>,
}

/// A runtime's [`stall_timer`], as a trait object.
trait Timers: MaybeSend + MaybeSync {
    fn start(&self, timeout: Option<Duration>) -> Pin<Box<dyn Task>>;
}

impl<R: Runtime> Timers for R {
    fn start(&self, timeout: Option<Duration>) -> Pin<Box<dyn Task>> {
        Box::pin(stall_timer(self.clone(), timeout))
    }
}

struct Monitor {
    timers: Box<dyn Timers>,
    timeout: Option<Duration>,
    stall: Mutex<Option<Stall>>,
}

/// An operation that has exceeded the timeout.
struct Stall {
    error: Error,
    operation: Pin<Box<dyn Task>>,
}

/// The name of the operation that takes two fsyncs, and therefore gets twice the timeout.
const REOPENING: &str = "reopening the file";

impl Monitor {
    fn check(&self) -> Result<()> {
        match &*self.stall.lock() {
            Some(stall) => Err(stall.error.clone()),
            None => Ok(()),
        }
    }

    async fn run<T: 'static>(
        &self,
        context: &'static str,
        object: &Object,
        mut operation: Pin<Box<dyn Task<Result<T>>>>,
    ) -> Result<T> {
        self.check()?;
        let mut timer = self.timers.start(self.timeout_of(context));
        match with_timeout(operation.as_mut(), timer.as_mut()).await {
            Some(result) => result,
            None => {
                Err(self.record_stall(context, object, Box::pin(async { _ = operation.await })))
            }
        }
    }

    fn timeout_of(&self, context: &str) -> Option<Duration> {
        Some(self.timeout? * if context == REOPENING { 2 } else { 1 })
    }

    fn record_stall(
        &self,
        context: &'static str,
        object: &Object,
        operation: Pin<Box<dyn Task>>,
    ) -> Error {
        let seconds = self.timeout_of(context).unwrap_or_default().as_secs();
        let detail = format!("the disk has not responded for {seconds} s (stall-timeout)");
        let error = Error::new(ErrorKind::Failed, context, detail).on(object.clone());
        tracing::warn!(%error, "the archive is stalled; continuing without it");
        *self.stall.lock() = Some(Stall {
            error: error.clone(),
            operation,
        });
        error
    }

    fn try_resume(&self) -> bool {
        let context = &mut Context::from_waker(Waker::noop());
        let is_complete = |stall: &mut Stall| stall.operation.as_mut().poll(context).is_ready();
        let has_resumed = self.stall.lock().take_if(is_complete).is_some();
        if has_resumed {
            tracing::info!("the archive's stalled operation has completed; resuming");
        }
        has_resumed
    }
}

impl<S: Storage> TimedStorage<S> {
    pub fn new(inner: S, runtime: impl Runtime, timeout: Option<Duration>) -> Self {
        let monitor = Arc::new(Monitor {
            timers: Box::new(runtime),
            timeout,
            stall: Mutex::default(),
        });
        Self { inner, monitor }
    }

    /// Fails during a stall, with the error of the stalled operation.
    pub fn check(&self) -> Result<()> {
        self.monitor.check()
    }

    pub fn is_stalled(&self) -> bool {
        self.check().is_err()
    }

    /// Ends a stall if its operation has completed. Returns whether it did.
    pub fn try_resume(&self) -> bool {
        self.monitor.try_resume()
    }

    async fn open_file<F: 'static>(
        &self,
        context: &'static str,
        object: Object,
        operation: Pin<Box<dyn Task<Result<F>>>>,
    ) -> Result<TimedFile<F>> {
        Ok(TimedFile {
            inner: self.monitor.run(context, &object, operation).await?,
            object,
            monitor: Arc::clone(&self.monitor),
        })
    }
}

/// Operations that do not involve an archive file are not timed.
impl<S: Storage> Storage for TimedStorage<S> {
    type Writer = TimedFile<S::Writer>;
    type Reader = TimedFile<S::Reader>;
    type Place = S::Place;

    fn create(&self, object: Object) -> impl Future<Output = Result<Self::Writer>> + MaybeSend {
        let (inner, name) = (self.inner.clone(), object.clone());
        let operation = Box::pin(async move { inner.create(name).await });
        self.open_file("creating the file", object, operation)
    }

    fn resume(
        &self,
        object: Object,
        truncate_at: u64,
    ) -> impl Future<Output = Result<Self::Writer>> + MaybeSend {
        let (inner, name) = (self.inner.clone(), object.clone());
        let operation = Box::pin(async move { inner.resume(name, truncate_at).await });
        self.open_file(REOPENING, object, operation)
    }

    fn open(&self, object: Object) -> impl Future<Output = Result<Self::Reader>> + MaybeSend {
        let (inner, name) = (self.inner.clone(), object.clone());
        let operation = Box::pin(async move { inner.open(name).await });
        self.open_file("opening the file", object, operation)
    }

    async fn replace(&self, from: Object, to: Object) -> Result<()> {
        let (inner, object) = (self.inner.clone(), from.clone());
        let operation = Box::pin(async move { inner.replace(from, to).await });
        (self.monitor.run("renaming the file", &object, operation)).await
    }

    async fn remove(&self, objects: Vec<Object>) -> Result<()> {
        // One at a time, because each large file may take seconds.
        for object in objects {
            let (inner, name) = (self.inner.clone(), object.clone());
            let operation = Box::pin(async move { inner.remove(vec![name]).await });
            (self.monitor.run("removing the file", &object, operation)).await?;
        }
        Ok(())
    }

    fn load(&self) -> impl Future<Output = Result<Contents>> + MaybeSend {
        self.inner.load()
    }

    fn commit(&self, meta: Bytes) -> impl Future<Output = Result<()>> + MaybeSend {
        self.inner.commit(meta)
    }

    fn checkpoint(
        &self,
        to: S::Place,
        objects: Vec<(Object, u64)>,
        meta: Bytes,
    ) -> impl Future<Output = Result<()>> + MaybeSend {
        self.inner.checkpoint(to, objects, meta)
    }

    fn room(&self) -> impl Future<Output = Result<Option<u64>>> + MaybeSend {
        self.inner.room()
    }
}

impl<W: Writer> Writer for TimedFile<W> {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        self.monitor.check()?;
        self.inner.append(bytes)
    }

    fn settle(
        &self,
        upto: u64,
        to: Durability,
    ) -> impl Future<Output = Result<()>> + MaybeSend + use<W> {
        let context = match to {
            Durability::Written => "writing",
            Durability::Synced => "syncing",
        };
        let (monitor, object) = (Arc::clone(&self.monitor), self.object.clone());
        let operation = Box::pin(self.inner.settle(upto, to));
        async move { monitor.run(context, &object, operation).await }
    }
}

impl<F: Reader> Reader for TimedFile<F> {
    fn len(&self) -> u64 {
        self.inner.len()
    }

    fn read_now(&self, offset: u64, len: u32) -> Option<Result<Bytes>> {
        self.inner.read_now(offset, len)
    }

    fn read_at(&self, offset: u64, len: u32) -> impl Future<Output = Result<Bytes>> + MaybeSend {
        let inner = self.inner.clone();
        let operation = Box::pin(async move { inner.read_at(offset, len).await });
        self.monitor.run("reading", &self.object, operation)
    }
}
