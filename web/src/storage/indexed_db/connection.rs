//! The database connection: opening, reconnecting after failures, and closing permanently.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use js_sys::{Array, Uint8Array};
use trilith_store::{Error, ErrorKind, Result, Runtime as _};
use wasm_bindgen::prelude::*;
use web_sys::{IdbDatabase, IdbFactory, IdbOpenDbRequest, IdbVersionChangeEvent};

use super::failure::Failure;
use super::failure::operation::{BLOCKED, DELETED, REJECTED, VERSION_CHANGE};
use super::observer::Observer;
use super::transaction::{Mode, STORE_NAMES, Transaction, result_of};
use crate::host::{Receiver, Sender, WebRuntime, channel, global, property, runtime::Sleep};

/// The database's schema version. It must never be raised, because other open tabs could not follow an upgrade.
const VERSION: u32 = 1;
/// The key of the database's identity, which distinguishes it from a later database of the same name.
pub(super) const IDENTITY: &str = "identity";
/// The delay after the first failed attempt to reopen the database. It doubles after each further failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(5);

/// A database connection that reconnects until it fails permanently.
pub(super) struct Connection {
    name: String,
    open_timeout: Duration,
    /// Functions that close open connections, for use after the instance has panicked.
    releases: Array,
    database: RefCell<Option<OpenDatabase>>,
    /// The error that closed the connection permanently.
    fatal_error: RefCell<Option<Error>>,
    identity: Cell<Option<u128>>,
    /// Tasks waiting for the reconnection in progress.
    reopening: RefCell<Vec<Sender<Result<(), Failure>>>>,
    pub(super) observer: Observer,
}

struct OpenDatabase {
    database: IdbDatabase,
    _callbacks: [Closure<dyn FnMut()>; 2],
}

impl Drop for OpenDatabase {
    fn drop(&mut self) {
        self.database.set_onversionchange(None);
        self.database.set_onclose(None);
        self.database.close();
    }
}

impl Connection {
    pub(super) fn new(
        name: String,
        open_timeout: Duration,
        releases: Array,
        observer: Observer,
    ) -> Self {
        Self {
            name,
            open_timeout,
            releases,
            database: RefCell::default(),
            fatal_error: RefCell::default(),
            identity: Cell::new(observer.identity()),
            reopening: RefCell::default(),
            observer,
        }
    }

    /// The identity of the database that was opened, or that the observer expects.
    pub(super) fn identity(&self) -> Option<u128> {
        self.identity.get()
    }

    /// Opens the database, which is created if necessary, and reads its identity.
    pub(super) async fn open(self: &Rc<Self>) -> Result<()> {
        self.connect(true).await?;
        let identity = match self.read_identity().await? {
            Some(identity) => identity,
            None => self.create_identity().await?,
        };
        self.identity.set(Some(identity));
        Ok(())
    }

    /// Notifies the observer and closes permanently, because the database was deleted or taken over.
    pub(super) fn mark_lost(&self, error: &Error) {
        if self.fatal_error.borrow().is_none() {
            self.observer.on_lost(error);
        }
        self.close(error.clone());
    }

    /// Closes the connection permanently. Later requests fail with `error`.
    pub(super) fn close(&self, error: Error) {
        self.fatal_error.borrow_mut().get_or_insert(error);
        self.database.take();
    }

    /// Begins a transaction on the current connection.
    pub(super) fn begin(&self, mode: Mode) -> Result<Transaction, Failure> {
        if let Some(error) = &*self.fatal_error.borrow() {
            return Err(Failure::Fatal(error.clone()));
        }
        match &*self.database.borrow() {
            Some(open) => Transaction::begin(&open.database, mode),
            None => Err(Failure::Broken("the connection is closed".into())),
        }
    }

    /// Reopens the same database. Concurrent callers share one attempt, which continues even if none of them awaits it.
    pub(super) fn reopen(self: &Rc<Self>) -> Receiver<Result<(), Failure>> {
        let (done, sender) = channel();
        let mut waiting = self.reopening.borrow_mut();
        waiting.push(sender);
        if waiting.len() == 1 {
            self.observer.on_reconnecting();
            let this = self.clone();
            wasm_bindgen_futures::spawn_local(async move {
                let result = this.retry_opening().await;
                this.observer.on_reconnected();
                for sender in this.reopening.take() {
                    sender.set(result.clone());
                }
            });
        }
        done
    }

    /// Retries with backoff for up to `open_timeout`: a browser that is still cleaning up rejects the first attempts.
    async fn retry_opening(self: &Rc<Self>) -> Result<(), Failure> {
        let runtime = WebRuntime;
        let deadline = runtime.monotonic() + self.open_timeout;
        let mut backoff = INITIAL_BACKOFF;
        loop {
            if let Some(error) = &*self.fatal_error.borrow() {
                return Err(Failure::Fatal(error.clone()));
            }
            self.database.take();
            let Err(error) = self.reconnect().await else {
                return Ok(());
            };
            let is_rejected = error.operation() == REJECTED && error.kind() == ErrorKind::Failed;
            if !is_rejected || runtime.monotonic() + backoff > deadline {
                if error.operation() == DELETED {
                    self.mark_lost(&error);
                }
                return Err(Failure::Fatal(error));
            }
            runtime.sleep(backoff).await;
            backoff *= 2;
        }
    }

    async fn reconnect(self: &Rc<Self>) -> Result<()> {
        self.connect(false).await?;
        let expected = self.identity.get();
        if expected.is_some() && self.read_identity().await? == expected {
            return Ok(());
        }
        Err(deleted_error())
    }

    async fn connect(self: &Rc<Self>, may_create: bool) -> Result<()> {
        let request = open_request(&self.name)?;
        let (opened, sender) = channel();
        let is_new = Rc::new(Cell::new(false));
        let on_success = {
            let (request, sender) = (request.clone(), sender.clone());
            Closure::<dyn FnMut()>::new(move || sender.set(Ok(request.result())))
        };
        let on_error = {
            let request = request.clone();
            Closure::<dyn FnMut(web_sys::Event)>::new(move |event: web_sys::Event| {
                // The error is handled here, and must not reach the page's handlers.
                event.prevent_default();
                let error = request.error().ok().flatten();
                sender.set(Err(error));
            })
        };
        let on_upgrade = {
            let (request, is_new) = (request.clone(), is_new.clone());
            Closure::<dyn FnMut(IdbVersionChangeEvent)>::new(move |_: IdbVersionChangeEvent| {
                is_new.set(true);
                if (!may_create || create_stores(&request).is_err())
                    && let Some(transaction) = request.transaction()
                {
                    let _ = transaction.abort();
                }
            })
        };
        request.set_onsuccess(Some(on_success.as_ref().unchecked_ref()));
        request.set_onerror(Some(on_error.as_ref().unchecked_ref()));
        request.set_onupgradeneeded(Some(on_upgrade.as_ref().unchecked_ref()));
        let Some(opened) = with_timeout(opened, self.open_timeout).await else {
            close_when_opened(&request);
            let detail = format!("timed out after {} ms", self.open_timeout.as_millis());
            return Err(Error::new(ErrorKind::Locked, BLOCKED, detail));
        };
        let database = match opened {
            Ok(Ok(database)) => database.unchecked_into::<IdbDatabase>(),
            Err(_) if is_new.get() && !may_create => return Err(deleted_error()),
            Ok(Err(error)) => return Err(open_error(error.dyn_ref())),
            Err(error) => return Err(open_error(error.as_ref())),
        };
        self.set_database(database)
    }

    fn set_database(self: &Rc<Self>, database: IdbDatabase) -> Result<()> {
        let handler = |handle: fn(&Rc<Self>)| {
            let this = Rc::downgrade(self);
            Closure::<dyn FnMut()>::new(move || this.upgrade().iter().for_each(handle))
        };
        // Clearing the site's data closes the connection. Reopen at once, so that an idle store detects it too.
        let on_close = handler(|this| drop(this.reopen()));
        let on_version_change = handler(|this| {
            let detail = "the connection was closed after a versionchange event";
            this.mark_lost(&Error::new(ErrorKind::Lost, VERSION_CHANGE, detail));
        });
        database.set_onclose(Some(on_close.as_ref().unchecked_ref()));
        database.set_onversionchange(Some(on_version_change.as_ref().unchecked_ref()));
        let names = database.object_store_names();
        let has_stores = STORE_NAMES.iter().all(|name| names.contains(name));
        let close: js_sys::Function = property(&database, "close").unchecked_into();
        self.releases.push(&close.bind0(&database));
        let open = OpenDatabase {
            database,
            _callbacks: [on_close, on_version_change],
        };
        if let Some(error) = &*self.fatal_error.borrow() {
            return Err(error.clone());
        }
        if !has_stores {
            let name = &self.name;
            let detail = format!("the IndexedDB database {name:?} is not a Trilith store");
            return Err(Error::new(ErrorKind::Invalid, REJECTED, detail));
        }
        *self.database.borrow_mut() = Some(open);
        Ok(())
    }

    async fn read_identity(&self) -> Result<Option<u128>> {
        let read = async {
            let transaction = self.begin(Mode::Read)?;
            let request = transaction.get(IDENTITY)?;
            transaction.await_results(&request).await?;
            result_of(&request)
        };
        let found: Result<JsValue, Failure> = read.await;
        let found = found.map_err(|failure| failure.into_error(REJECTED))?;
        let bytes = found.dyn_ref::<Uint8Array>().map(Uint8Array::to_vec);
        Ok(bytes.and_then(|bytes| Some(u128::from_le_bytes(bytes.try_into().ok()?))))
    }

    async fn create_identity(&self) -> Result<u128> {
        let identity = u128::from(WebRuntime.seed()) << 64 | u128::from(WebRuntime.seed());
        let write = async {
            let transaction = self.begin(Mode::Strict)?;
            transaction.put(IDENTITY, &Uint8Array::from(&identity.to_le_bytes()[..]))?;
            transaction.commit().await
        };
        let written: Result<(), Failure> = write.await;
        written.map_err(|failure| failure.into_error(REJECTED))?;
        Ok(identity)
    }
}

fn deleted_error() -> Error {
    let detail = "the database and all its data were deleted while the store was open";
    Error::new(ErrorKind::Lost, DELETED, detail)
}

fn open_error(error: Option<&web_sys::DomException>) -> Error {
    let Some(error) = error else {
        return Error::new(ErrorKind::Failed, REJECTED, "access was denied");
    };
    match error.name().as_str() {
        "VersionError" => Error::new(
            ErrorKind::Newer,
            REJECTED,
            "the database was created by a newer version of this package, or by another application",
        ),
        "QuotaExceededError" => Failure::Quota.into_error(REJECTED),
        name => Error::new(
            ErrorKind::Failed,
            REJECTED,
            format!(
                "the browser rejected the request, as some do in private windows ({name}: {})",
                error.message()
            ),
        ),
    }
}

fn open_request(name: &str) -> Result<IdbOpenDbRequest> {
    let Ok(factory) = global("indexedDB").dyn_into::<IdbFactory>() else {
        let detail = "IndexedDB is not available in this environment";
        return Err(Error::new(ErrorKind::Failed, REJECTED, detail));
    };
    factory
        .open_with_u32(name, VERSION)
        .map_err(|error| open_error(error.dyn_ref()))
}

fn create_stores(request: &IdbOpenDbRequest) -> Result<(), JsValue> {
    let database = request.result()?.unchecked_into::<IdbDatabase>();
    for name in STORE_NAMES {
        database.create_object_store(name)?;
    }
    Ok(())
}

/// Closes a database that is opened after its caller has stopped waiting.
fn close_when_opened(request: &IdbOpenDbRequest) {
    // The closures are left to the garbage collector, because they may be called at any time.
    let opened = request.clone();
    let close = Closure::once_into_js(move || {
        if let Ok(database) = opened.result() {
            database.unchecked_into::<IdbDatabase>().close();
        }
    });
    let ignore = Closure::once_into_js(|event: web_sys::Event| event.prevent_default());
    // Abort an upgrade, so that no database is created after the timeout.
    let upgrading = request.clone();
    let abort = Closure::once_into_js(move || {
        if let Some(transaction) = upgrading.transaction() {
            let _ = transaction.abort();
        }
    });
    request.set_onsuccess(Some(close.unchecked_ref()));
    request.set_onerror(Some(ignore.unchecked_ref()));
    request.set_onupgradeneeded(Some(abort.unchecked_ref()));
}

async fn with_timeout<T>(mut wait: Receiver<T>, timeout: Duration) -> Option<T> {
    let mut sleep = Sleep::new(timeout);
    std::future::poll_fn(|context| {
        if let Poll::Ready(value) = Pin::new(&mut wait).poll(context) {
            return Poll::Ready(Some(value));
        }
        Pin::new(&mut sleep).poll(context).map(|()| None)
    })
    .await
}
