//! One transaction: all requests are issued at once. A writing one is then committed, and only its end is awaited; a
//! reading one is awaited until its last request has its result. Results come in the order of the requests, but a
//! committed transaction may be complete before them: large values are fetched from files.
//!
//! Nothing but a request of its own is awaited before `commit`: a transaction ends by itself as soon as the event loop
//! has no request of it left.

use std::pin::Pin;
use std::task::{Context, Poll};

use js_sys::Array;
use wasm_bindgen::prelude::*;
use web_sys::{IdbDatabase, IdbKeyRange, IdbObjectStore, IdbRequest, IdbTransaction};

use super::failure::Failure;
use crate::host::{Slot, slot};

/// Small values: the meta blob, the database's identity, and its owner.
pub(super) const STORE: &str = "store";
/// The objects: name -> [file, length].
pub(super) const OBJECTS: &str = "objects";
/// Their bytes: [file, offset] -> Uint8Array.
pub(super) const ROWS: &str = "rows";

#[wasm_bindgen]
extern "C" {
    // web-sys has the durability only behind an unstable cfg.
    #[wasm_bindgen(extends = IdbDatabase)]
    type Database;
    #[wasm_bindgen(method, catch, js_name = transaction)]
    fn transaction_with(
        this: &Database,
        stores: &JsValue,
        mode: &str,
        options: &JsValue,
    ) -> Result<IdbTransaction, JsValue>;
    #[wasm_bindgen(extends = IdbTransaction)]
    type Committing;
    // Old browsers do not have it: they commit a little later, by themselves.
    #[wasm_bindgen(method, catch)]
    fn commit(this: &Committing) -> Result<(), JsValue>;
}

/// The purpose of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Read,
    /// Survives the tab.
    Relaxed,
    /// Survives a loss of power.
    Strict,
}

thread_local! {
    static STORES: Array = [STORE, OBJECTS, ROWS].iter().map(|name| JsValue::from_str(name)).collect();
    static OPTIONS: [JsValue; 2] = ["relaxed", "strict"].map(|durability| {
        let options = js_sys::Object::new();
        let _ = js_sys::Reflect::set(&options, &"durability".into(), &durability.into());
        options.into()
    });
}

/// A transaction to which requests are being added.
pub(super) struct Transaction {
    inner: IdbTransaction,
}

impl Transaction {
    pub(super) fn begin(database: &IdbDatabase, mode: Mode) -> Result<Self, Failure> {
        let database = database.unchecked_ref::<Database>();
        let inner = STORES.with(|stores| match mode {
            Mode::Read => database.transaction_with(stores, "readonly", &JsValue::UNDEFINED),
            Mode::Relaxed => {
                OPTIONS.with(|all| database.transaction_with(stores, "readwrite", &all[0]))
            }
            Mode::Strict => {
                OPTIONS.with(|all| database.transaction_with(stores, "readwrite", &all[1]))
            }
        });
        match inner {
            Ok(inner) => Ok(Self { inner }),
            Err(error) => Err(Failure::of(&error)),
        }
    }

    pub(super) fn store(&self, name: &str) -> Result<IdbObjectStore, Failure> {
        self.inner
            .object_store(name)
            .map_err(|error| Failure::of(&error))
    }

    /// Requests a small value.
    pub(super) fn get(&self, key: &str) -> Result<IdbRequest, Failure> {
        let request = self.store(STORE)?.get(&key.into());
        request.map_err(|error| Failure::of(&error))
    }

    /// Stores a small value.
    pub(super) fn put(&self, key: &str, value: &JsValue) -> Result<(), Failure> {
        let request = self.store(STORE)?.put_with_key(value, &key.into());
        request.map(drop).map_err(|error| Failure::of(&error))
    }

    /// Deletes a small value.
    pub(super) fn delete(&self, key: &str) -> Result<(), Failure> {
        let request = self.store(STORE)?.delete(&key.into());
        request.map(drop).map_err(|error| Failure::of(&error))
    }

    /// Commits all the requests that `issue` makes, or none if it fails.
    pub(super) async fn commit_with(
        self,
        issue: &dyn Fn(&Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if let Err(failure) = issue(&self) {
            let _ = self.inner.abort();
            return Err(failure);
        }
        self.end().await
    }

    /// Commits. Ready when that is done or has failed.
    pub(super) fn end(self) -> Ending {
        // Fails only if the transaction has ended already, which its events report.
        let _ = self.inner.unchecked_ref::<Committing>().commit();
        let (done, waker) = slot();
        let on_complete = {
            let waker = waker.clone();
            Closure::<dyn FnMut()>::new(move || waker.set(Ok(())))
        };
        let on_abort = {
            let inner = self.inner.clone();
            Closure::<dyn FnMut()>::new(move || waker.set(Err(failure_of(&inner))))
        };
        self.inner
            .set_oncomplete(Some(on_complete.as_ref().unchecked_ref()));
        Ending::new(self.inner, None, done, on_complete, on_abort)
    }

    /// Ready when the last of its requests has its result, and so have those before it.
    pub(super) fn read(&self, last: &IdbRequest) -> Ending {
        let (done, waker) = slot();
        let on_success = {
            let waker = waker.clone();
            Closure::<dyn FnMut()>::new(move || waker.set(Ok(())))
        };
        let on_failure = {
            let (inner, last) = (self.inner.clone(), last.clone());
            Closure::<dyn FnMut()>::new(move || {
                waker.set(Err(match last.error() {
                    Ok(Some(error)) => Failure::of(&error),
                    _ => failure_of(&inner),
                }));
            })
        };
        last.set_onsuccess(Some(on_success.as_ref().unchecked_ref()));
        last.set_onerror(Some(on_failure.as_ref().unchecked_ref()));
        Ending::new(
            self.inner.clone(),
            Some(last.clone()),
            done,
            on_success,
            on_failure,
        )
    }
}

impl AsRef<IdbTransaction> for Transaction {
    fn as_ref(&self) -> &IdbTransaction {
        &self.inner
    }
}

fn failure_of(transaction: &IdbTransaction) -> Failure {
    match transaction.error() {
        Some(error) => Failure::of(&error),
        None => Failure::Broken("the transaction was aborted".into()),
    }
}

/// The end of a transaction. Dropping it abandons the wait.
pub(super) struct Ending {
    inner: IdbTransaction,
    /// The request whose events are awaited.
    last: Option<IdbRequest>,
    done: Slot<Result<(), Failure>>,
    _on_success: Closure<dyn FnMut()>,
    on_failure: Closure<dyn FnMut()>,
}

impl Ending {
    fn new(
        inner: IdbTransaction,
        last: Option<IdbRequest>,
        done: Slot<Result<(), Failure>>,
        on_success: Closure<dyn FnMut()>,
        on_failure: Closure<dyn FnMut()>,
    ) -> Self {
        let fail = on_failure.as_ref().unchecked_ref();
        inner.set_onabort(Some(fail));
        // When Chromium closes a connection by force, a transaction that is committing may get no event of its own.
        let _ = inner.db().add_event_listener_with_callback("close", fail);
        Self {
            inner,
            last,
            done,
            _on_success: on_success,
            on_failure,
        }
    }
}

impl Future for Ending {
    type Output = Result<(), Failure>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.done).poll(context)
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.inner.set_oncomplete(None);
        self.inner.set_onabort(None);
        let (database, fail) = (self.inner.db(), self.on_failure.as_ref().unchecked_ref());
        let _ = database.remove_event_listener_with_callback("close", fail);
        if let Some(last) = &self.last {
            last.set_onsuccess(None);
            last.set_onerror(None);
        }
    }
}

/// The result of a request that has succeeded.
pub(super) fn result_of(request: &IdbRequest) -> Result<JsValue, Failure> {
    request.result().map_err(|error| match request.error() {
        Ok(Some(error)) => Failure::of(&error),
        _ => Failure::of(&error),
    })
}

/// The same for a list.
pub(super) fn list_of(request: &IdbRequest) -> Result<Array, Failure> {
    let result = result_of(request)?.dyn_into::<Array>();
    result.map_err(|result| Failure::Broken(format!("expected an array result, got {result:?}")))
}

/// The key of a row.
pub(super) fn row_key(file: u64, start: u64) -> JsValue {
    Array::of2(
        &JsValue::from_f64(file as f64),
        &JsValue::from_f64(start as f64),
    )
    .into()
}

/// The rows of `file` from `first` on, up to `last` or to its end.
pub(super) fn row_range(file: u64, first: u64, last: Option<u64>) -> Result<IdbKeyRange, Failure> {
    let last = match last {
        Some(last) => row_key(file, last),
        // An array is greater than any number.
        None => Array::of2(&JsValue::from_f64(file as f64), &Array::new()).into(),
    };
    IdbKeyRange::bound(&row_key(file, first), &last).map_err(|error| Failure::of(&error))
}
