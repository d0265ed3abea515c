//! IndexedDB transactions. All requests are issued at once. A write transaction is then committed, and only its completion
//! is awaited; a read transaction is awaited until its last request has a result. Results arrive in request order, but a
//! committed transaction may complete before them, because large values are fetched from files.
//!
//! Before `commit`, await only the transaction's own requests: it auto-commits as soon as control returns to the event loop
//! with none pending.

use std::pin::Pin;
use std::task::{Context, Poll};

use js_sys::Array;
use wasm_bindgen::prelude::*;
use web_sys::{IdbDatabase, IdbKeyRange, IdbObjectStore, IdbRequest, IdbTransaction};

use super::failure::Failure;
use crate::host::{Receiver, channel};

/// The object store for metadata: the manifest, the database's identity, and its owner.
pub(super) const METADATA: &str = "store";
/// The object store that maps names to files: name -> [file, length].
pub(super) const OBJECTS: &str = "objects";
/// The object store for file data: [file, offset] -> Uint8Array.
pub(super) const ROWS: &str = "rows";
pub(super) const STORE_NAMES: [&str; 3] = [METADATA, OBJECTS, ROWS];

#[wasm_bindgen]
extern "C" {
    // web-sys has the `durability` option only behind an unstable cfg.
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
    // Old browsers lack `commit`, and auto-commit a little later.
    #[wasm_bindgen(method, catch)]
    fn commit(this: &Committing) -> Result<(), JsValue>;
}

/// A transaction's access mode and durability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Read,
    /// A write that survives the tab's closing or crash.
    Relaxed,
    /// A write that survives power loss.
    Strict,
}

thread_local! {
    static STORES: Array = STORE_NAMES.iter().map(|name| JsValue::from_str(name)).collect();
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
        let begin = |access, options: &JsValue| {
            STORES.with(|stores| database.transaction_with(stores, access, options))
        };
        let inner = match mode {
            Mode::Read => begin("readonly", &JsValue::UNDEFINED),
            Mode::Relaxed => OPTIONS.with(|options| begin("readwrite", &options[0])),
            Mode::Strict => OPTIONS.with(|options| begin("readwrite", &options[1])),
        }?;
        Ok(Self { inner })
    }

    pub(super) fn store(&self, name: &str) -> Result<IdbObjectStore, Failure> {
        Ok(self.inner.object_store(name)?)
    }

    /// Requests a metadata value.
    pub(super) fn get(&self, key: &str) -> Result<IdbRequest, Failure> {
        Ok(self.store(METADATA)?.get(&key.into())?)
    }

    /// Stores a metadata value.
    pub(super) fn put(&self, key: &str, value: &JsValue) -> Result<(), Failure> {
        self.store(METADATA)?.put_with_key(value, &key.into())?;
        Ok(())
    }

    /// Deletes a metadata value.
    pub(super) fn delete(&self, key: &str) -> Result<(), Failure> {
        self.store(METADATA)?.delete(&key.into())?;
        Ok(())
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
        self.commit().await
    }

    /// Commits the transaction. The future resolves when the commit completes or fails.
    pub(super) fn commit(self) -> Completion {
        // Fails only if the transaction has ended already, which its events report.
        let _ = self.inner.unchecked_ref::<Committing>().commit();
        let (done, sender) = channel();
        let on_complete = {
            let sender = sender.clone();
            Closure::<dyn FnMut()>::new(move || sender.set(Ok(())))
        };
        let on_abort = {
            let inner = self.inner.clone();
            Closure::<dyn FnMut()>::new(move || sender.set(Err(failure_of(&inner))))
        };
        self.inner
            .set_oncomplete(Some(on_complete.as_ref().unchecked_ref()));
        Completion::new(self.inner, None, done, on_complete, on_abort)
    }

    /// Returns a future that resolves when `last`, and therefore every earlier request, has a result.
    pub(super) fn await_results(&self, last: &IdbRequest) -> Completion {
        let (done, sender) = channel();
        let on_success = {
            let sender = sender.clone();
            Closure::<dyn FnMut()>::new(move || sender.set(Ok(())))
        };
        let on_failure = {
            let (inner, last) = (self.inner.clone(), last.clone());
            Closure::<dyn FnMut()>::new(move || {
                sender.set(Err(match last.error() {
                    Ok(Some(error)) => Failure::from_js(&error),
                    _ => failure_of(&inner),
                }));
            })
        };
        last.set_onsuccess(Some(on_success.as_ref().unchecked_ref()));
        last.set_onerror(Some(on_failure.as_ref().unchecked_ref()));
        let (inner, last) = (self.inner.clone(), Some(last.clone()));
        Completion::new(inner, last, done, on_success, on_failure)
    }
}

impl AsRef<IdbTransaction> for Transaction {
    fn as_ref(&self) -> &IdbTransaction {
        &self.inner
    }
}

fn failure_of(transaction: &IdbTransaction) -> Failure {
    match transaction.error() {
        Some(error) => Failure::from_js(&error),
        None => Failure::Broken("the transaction was aborted".into()),
    }
}

/// A future for the completion of a transaction or of its last request. Dropping it removes the event handlers.
pub(super) struct Completion {
    inner: IdbTransaction,
    /// The request whose events are awaited.
    last: Option<IdbRequest>,
    done: Receiver<Result<(), Failure>>,
    _on_success: Closure<dyn FnMut()>,
    on_failure: Closure<dyn FnMut()>,
}

impl Completion {
    fn new(
        inner: IdbTransaction,
        last: Option<IdbRequest>,
        done: Receiver<Result<(), Failure>>,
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

impl Future for Completion {
    type Output = Result<(), Failure>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.done).poll(context)
    }
}

impl Drop for Completion {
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
        Ok(Some(error)) => Failure::from_js(&error),
        _ => Failure::from_js(&error),
    })
}

/// Returns the result of a successful request as an array.
pub(super) fn list_of(request: &IdbRequest) -> Result<Array, Failure> {
    let result = result_of(request)?.dyn_into::<Array>();
    result.map_err(|result| Failure::Broken(format!("expected an array result, got {result:?}")))
}

/// Encodes a row's key (`[file, offset]`) or an object's value (`[file, length]`).
pub(super) fn number_pair(first: u64, second: u64) -> JsValue {
    Array::of2(&(first as f64).into(), &(second as f64).into()).into()
}

/// Returns the key range of the rows of `file` from `first` to `last`, or to the end of the file.
pub(super) fn row_range(file: u64, first: u64, last: Option<u64>) -> Result<IdbKeyRange, Failure> {
    let last = match last {
        Some(last) => number_pair(file, last),
        // An array is greater than any number.
        None => Array::of2(&JsValue::from_f64(file as f64), &Array::new()).into(),
    };
    Ok(IdbKeyRange::bound(&number_pair(file, first), &last)?)
}
