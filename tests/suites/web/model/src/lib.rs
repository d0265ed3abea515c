//! Runs the engine's model test and storage contract tests on the browser and Node.js storage backends.
#![cfg(target_arch = "wasm32")]
#![allow(clippy::unwrap_used, reason = "a panic is a test failure")]

// The engine's model names the facade, which would bring in the cluster.
extern crate trilith_store as trilith;

mod contract;
mod generate;
#[path = "../../../../../engine/tests/store/support/model/mod.rs"]
mod model;

use std::cell::RefCell;
use std::time::Duration;

use js_sys::{Array, Function};
use model::World;
use trilith_store::{Runtime as _, Sync};
use trilith_web::{FileHost, HostFiles, IndexedDb, WebRuntime, WebStorage};
use wasm_bindgen::prelude::*;

/// Creates storage backends by store name: in IndexedDB, or on the file host that `files` returns.
#[derive(Clone)]
struct StorageFactory {
    prefix: String,
    files: Option<Function>,
}

impl StorageFactory {
    fn storage(&self, name: &str) -> WebStorage {
        let name = self.name(name);
        match &self.files {
            Some(make_host) => {
                let host = make_host.call1(&JsValue::UNDEFINED, &name.into()).unwrap();
                let host = host.unchecked_into::<FileHost>();
                WebStorage::Files(HostFiles::new(host, &Array::new()))
            }
            // A small row cache, so that most reads reach the database.
            None => WebStorage::IndexedDb(IndexedDb::new(
                name,
                64 << 10,
                Duration::from_secs(10),
                Array::new(),
                JsValue::UNDEFINED,
            )),
        }
    }

    fn name(&self, name: &str) -> String {
        format!("{}-{name}", self.prefix)
    }
}

struct WebWorld {
    factory: StorageFactory,
    /// The storage that the current simulated process has open.
    open_storage: RefCell<Option<WebStorage>>,
    checkpoint_count: u32,
}

impl World for WebWorld {
    type Storage = WebStorage;
    type Runtime = WebRuntime;

    fn storage(&self) -> WebStorage {
        let storage = self.factory.storage("store");
        *self.open_storage.borrow_mut() = Some(storage.clone());
        storage
    }

    fn runtime(&self) -> WebRuntime {
        WebRuntime
    }

    fn simulate_restart(&mut self) {
        if let Some(storage) = self.open_storage.take() {
            storage.abandon();
        }
    }

    fn checkpoint_target(&mut self) -> (String, WebStorage) {
        self.checkpoint_count += 1;
        let name = format!("copy {}", self.checkpoint_count);
        (self.factory.name(&name), self.factory.storage(&name))
    }

    async fn advance_time(&self, time: Duration) {
        WebRuntime.sleep(time / 50).await;
    }
}

/// Applies the same operations, generated from `seed`, to a store and a reference map. Returns coverage statistics.
#[wasm_bindgen(js_name = runModel)]
pub async fn run_model(
    prefix: String,
    files: Option<Function>,
    seed: u32,
    steps: u32,
    always: bool,
) -> String {
    let world = WebWorld {
        factory: StorageFactory { prefix, files },
        open_storage: RefCell::default(),
        checkpoint_count: 0,
    };
    let sync = if always {
        Sync::Always
    } else {
        Sync::EverySecond
    };
    let coverage = model::run(world, sync, &generate::operations(seed, steps)).await;
    format!("{coverage:?}")
}

/// Checks a storage backend against the `Storage` contract. Panics on a violation.
#[wasm_bindgen(js_name = runContract)]
pub async fn run_contract(prefix: String, files: Option<Function>) {
    contract::run(&StorageFactory { prefix, files }).await;
}

/// Panics to abort the WebAssembly instance, as a bug would.
#[wasm_bindgen(js_name = panicNow)]
pub fn panic_now() {
    panic!("on purpose");
}
