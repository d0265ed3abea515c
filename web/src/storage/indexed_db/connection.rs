//! The connection to the database: opening it, reopening it when it breaks, and giving it up.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use js_sys::{Array, Uint8Array};
use trilith::{Error, ErrorKind, Result, Runtime as _};
use wasm_bindgen::prelude::*;
use web_sys::{IdbDatabase, IdbFactory, IdbOpenDbRequest, IdbVersionChangeEvent};

use super::failure::{Failure, doing};
use super::observer::Observer;
use super::transaction::{Mode, OBJECTS, ROWS, STORE, Transaction, result_of};
use crate::host::{Slot, SlotWaker, WebRuntime, global, runtime::Sleep, slot};

/// The only version of the database's layout. It is never raised: another open tab could not follow.
const VERSION: u32 = 1;
/// The key of the database's identity, which tells it from a later database of the same name.
pub(super) const IDENTITY: &str = "identity";
/// The pause after a refusal to open the database again; doubled after each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// A connection that is reopened as long as that can succeed.
pub(super) struct Connection {
    name: String,
    open_timeout: Duration,
    /// Functions that close open connections, for use after the instance has panicked.
    releases: Array,
    database: RefCell<Option<Live>>,
    /// Why it is never opened again.
    gone: RefCell<Option<Error>>,
    identity: Cell<Option<u128>>,
    /// The tasks that wait for the reopening that is in progress.
    reopening: RefCell<Vec<SlotWaker<Result<(), Failure>>>>,
    pub(super) observer: Observer,
}

struct Live {
    database: IdbDatabase,
    _callbacks: [Closure<dyn FnMut()>; 2],
}

impl Drop for Live {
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
            gone: RefCell::default(),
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
            None => self.make_identity().await?,
        };
        self.identity.set(Some(identity));
        Ok(())
    }

    /// Gives up a database that was deleted or has another owner.
    pub(super) fn lose(&self, error: &Error) {
        if self.gone.borrow().is_none() {
            self.observer.lost(error);
        }
        self.give_up(error.clone());
    }

    /// Closes it for good; later requests get `error`.
    pub(super) fn give_up(&self, error: Error) {
        self.gone.borrow_mut().get_or_insert(error);
        self.database.take();
    }

    /// Begins a transaction on the present connection.
    pub(super) fn begin(&self, mode: Mode) -> Result<Transaction, Failure> {
        if let Some(error) = &*self.gone.borrow() {
            return Err(Failure::Gone(error.clone()));
        }
        match &*self.database.borrow() {
            Some(live) => Transaction::begin(&live.database, mode),
            None => Err(Failure::Broken("the connection is closed".into())),
        }
    }

    /// Opens the same database again. Concurrent callers share one attempt, which goes on if none of them waits.
    pub(super) fn reopen(self: &Rc<Self>) -> Slot<Result<(), Failure>> {
        let (done, waker) = slot();
        let mut waiting = self.reopening.borrow_mut();
        waiting.push(waker);
        if waiting.len() == 1 {
            self.observer.reconnecting();
            let this = self.clone();
            wasm_bindgen_futures::spawn_local(async move {
                let result = this.retry_opening().await;
                this.observer.reconnected();
                for waker in this.reopening.take() {
                    waker.set(result.clone());
                }
            });
        }
        done
    }

    /// This may take as long as the first opening: a browser that is still cleaning up refuses at first.
    async fn retry_opening(self: &Rc<Self>) -> Result<(), Failure> {
        let runtime = WebRuntime;
        let until = runtime.monotonic() + self.open_timeout;
        let mut pause = FIRST_PAUSE;
        loop {
            if let Some(error) = &*self.gone.borrow() {
                return Err(Failure::Gone(error.clone()));
            }
            self.database.take();
            let Err(error) = self.find_again().await else {
                return Ok(());
            };
            let is_refused = error.doing() == doing::REFUSED && error.kind() == ErrorKind::Failed;
            if !is_refused || runtime.monotonic() + pause > until {
                if error.doing() == doing::DELETED {
                    self.lose(&error);
                }
                return Err(Failure::Gone(error));
            }
            runtime.sleep(pause).await;
            pause *= 2;
        }
    }

    async fn find_again(self: &Rc<Self>) -> Result<()> {
        self.connect(false).await?;
        let known = self.identity.get();
        if known.is_some() && self.read_identity().await? == known {
            return Ok(());
        }
        Err(deleted())
    }

    async fn connect(self: &Rc<Self>, may_make: bool) -> Result<()> {
        let request = open_request(&self.name)?;
        let (opened, waker) = slot();
        let made = Rc::new(Cell::new(false));
        let on_success = {
            let (request, waker) = (request.clone(), waker.clone());
            Closure::<dyn FnMut()>::new(move || waker.set(Ok(request.result())))
        };
        let on_error = {
            let request = request.clone();
            Closure::<dyn FnMut(web_sys::Event)>::new(move |event: web_sys::Event| {
                // The error is handled here, and must not reach the page's handlers.
                event.prevent_default();
                let error = request.error().ok().flatten();
                waker.set(Err(error));
            })
        };
        let on_upgrade = {
            let (request, made) = (request.clone(), made.clone());
            Closure::<dyn FnMut(IdbVersionChangeEvent)>::new(move |_: IdbVersionChangeEvent| {
                made.set(true);
                if (!may_make || make_stores(&request).is_err())
                    && let Some(transaction) = request.transaction()
                {
                    let _ = transaction.abort();
                }
            })
        };
        request.set_onsuccess(Some(on_success.as_ref().unchecked_ref()));
        request.set_onerror(Some(on_error.as_ref().unchecked_ref()));
        request.set_onupgradeneeded(Some(on_upgrade.as_ref().unchecked_ref()));
        let opened = match or_timeout(opened, self.open_timeout).await {
            Some(opened) => opened,
            None => {
                close_when_opened(&request);
                return Err(Error::new(
                    ErrorKind::Locked,
                    doing::BLOCKED,
                    format!("timed out after {} ms", self.open_timeout.as_millis()),
                ));
            }
        };
        let database = match opened {
            Ok(Ok(database)) => database.unchecked_into::<IdbDatabase>(),
            Err(_) if made.get() && !may_make => return Err(deleted()),
            Ok(Err(error)) => return Err(refused(error.dyn_ref())),
            Err(error) => return Err(refused(error.as_ref())),
        };
        self.adopt(database)
    }

    fn adopt(self: &Rc<Self>, database: IdbDatabase) -> Result<()> {
        let handler = |handle: fn(&Rc<Self>)| {
            let this = Rc::downgrade(self);
            Closure::<dyn FnMut()>::new(move || this.upgrade().iter().for_each(handle))
        };
        // Clearing the site's data closes the connection. An idle store has to find out too.
        let on_close = handler(|this| drop(this.reopen()));
        let on_version_change = handler(|this| {
            let detail = "the connection was closed after a versionchange event";
            this.lose(&Error::new(ErrorKind::Lost, doing::VERSION_CHANGE, detail));
        });
        database.set_onclose(Some(on_close.as_ref().unchecked_ref()));
        database.set_onversionchange(Some(on_version_change.as_ref().unchecked_ref()));
        let names = database.object_store_names();
        let has_ours = [STORE, OBJECTS, ROWS]
            .iter()
            .all(|name| names.contains(name));
        let close: js_sys::Function = js_sys::Reflect::get(&database, &"close".into())
            .unwrap_or_default()
            .unchecked_into();
        self.releases.push(&close.bind0(&database));
        let live = Live {
            database,
            _callbacks: [on_close, on_version_change],
        };
        if let Some(error) = &*self.gone.borrow() {
            return Err(error.clone());
        }
        if !has_ours {
            return Err(Error::new(
                ErrorKind::Invalid,
                doing::REFUSED,
                format!(
                    "the IndexedDB database {:?} is not a Trilith store",
                    self.name
                ),
            ));
        }
        *self.database.borrow_mut() = Some(live);
        Ok(())
    }

    async fn read_identity(&self) -> Result<Option<u128>> {
        let read = async {
            let transaction = self.begin(Mode::Read)?;
            let request = transaction.get(IDENTITY)?;
            transaction.read(&request).await?;
            result_of(&request)
        };
        let found: Result<JsValue, Failure> = read.await;
        let found = found.map_err(|failure| failure.into_error(doing::REFUSED))?;
        let bytes = found.dyn_ref::<Uint8Array>().map(Uint8Array::to_vec);
        Ok(bytes.and_then(|bytes| Some(u128::from_le_bytes(bytes.try_into().ok()?))))
    }

    async fn make_identity(&self) -> Result<u128> {
        let identity = u128::from(WebRuntime.seed()) << 64 | u128::from(WebRuntime.seed());
        let write = async {
            let transaction = self.begin(Mode::Strict)?;
            transaction.put(IDENTITY, &Uint8Array::from(&identity.to_le_bytes()[..]))?;
            transaction.end().await
        };
        let written: Result<(), Failure> = write.await;
        written.map_err(|failure| failure.into_error(doing::REFUSED))?;
        Ok(identity)
    }
}

fn deleted() -> Error {
    Error::new(
        ErrorKind::Lost,
        doing::DELETED,
        "the database and all its data were deleted while the store was open",
    )
}

fn refused(error: Option<&web_sys::DomException>) -> Error {
    let Some(error) = error else {
        return Error::new(ErrorKind::Failed, doing::REFUSED, "access was denied");
    };
    match error.name().as_str() {
        "VersionError" => Error::new(
            ErrorKind::Newer,
            doing::REFUSED,
            "the database was created by a newer version of this package, or by another application",
        ),
        "QuotaExceededError" => Failure::Quota.into_error(doing::REFUSED),
        name => Error::new(
            ErrorKind::Failed,
            doing::REFUSED,
            format!(
                "the browser rejected the request, as some do in private windows ({name}: {})",
                error.message()
            ),
        ),
    }
}

fn open_request(name: &str) -> Result<IdbOpenDbRequest> {
    let factory = global("indexedDB");
    let Ok(factory) = factory.dyn_into::<IdbFactory>() else {
        return Err(Error::new(
            ErrorKind::Failed,
            doing::REFUSED,
            "IndexedDB is not available in this environment",
        ));
    };
    factory
        .open_with_u32(name, VERSION)
        .map_err(|error| refused(error.dyn_ref()))
}

fn make_stores(request: &IdbOpenDbRequest) -> Result<(), JsValue> {
    let database = request.result()?.unchecked_into::<IdbDatabase>();
    for name in [STORE, OBJECTS, ROWS] {
        database.create_object_store(name)?;
    }
    Ok(())
}

/// Closes a database that is opened after its caller has stopped waiting.
fn close_when_opened(request: &IdbOpenDbRequest) {
    // The closures are left to the garbage collector, as the time of their call is unknown.
    let opened = request.clone();
    let close = Closure::once_into_js(move || {
        if let Ok(database) = opened.result() {
            database.unchecked_into::<IdbDatabase>().close();
        }
    });
    let ignore = Closure::once_into_js(|event: web_sys::Event| event.prevent_default());
    // No database is created after that.
    let made = request.clone();
    let abort = Closure::once_into_js(move || {
        if let Some(transaction) = made.transaction() {
            let _ = transaction.abort();
        }
    });
    request.set_onsuccess(Some(close.unchecked_ref()));
    request.set_onerror(Some(ignore.unchecked_ref()));
    request.set_onupgradeneeded(Some(abort.unchecked_ref()));
}

async fn or_timeout<T>(wait: Slot<T>, timeout: Duration) -> Option<T> {
    let (mut wait, mut sleep) = (wait, Sleep::new(timeout));
    std::future::poll_fn(|context| {
        use std::pin::Pin;
        use std::task::Poll;
        if let Poll::Ready(value) = Pin::new(&mut wait).poll(context) {
            return Poll::Ready(Some(value));
        }
        Pin::new(&mut sleep).poll(context).map(|()| None)
    })
    .await
}
