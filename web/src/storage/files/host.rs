//! Bindings to `FileHost`, a JavaScript object that provides file I/O, so that the module itself imports nothing from Node.

use js_sys::{Array, Uint8Array};
use trilith_store::{Error, ErrorKind};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::host::property;

#[wasm_bindgen(typescript_custom_section)]
const TYPES: &str = r#"
/**
 * File system access for a store. File names are relative paths separated by "/".
 *
 * Errors are classified by their `code`: "ENOSPC", "EDQUOT" and "EFBIG" (storage is full), "ENOENT" (no such file),
 * "ELOCKED" (the store is open elsewhere), "EBLOCKED" (the browser denies storage access) and "lost" (the directory was
 * deleted or replaced). Any other error is reported as `failed`.
 */
export interface FileHost {
  /** The free space that writing a new file needs, however small the file is. */
  readonly allocationBytes?: number;
  /** Locks the store, removes files left incomplete by a crash, and lists the rest. */
  load(): FileHostContents | Promise<FileHostContents>;
  /** Replaces the manifest atomically and durably. */
  commit(meta: Uint8Array): void | Promise<void>;
  /** Creates an empty file and returns its handle. Handles to a file that it replaces stay valid. */
  create(name: string): unknown;
  /** Opens an existing file and returns its handle. The store opens at most one handle per file at a time. */
  open(name: string): unknown;
  /** Reads synchronously. Returns fewer than `length` bytes only at the end of the file. */
  read(handle: unknown, offset: number, length: number): Uint8Array;
  /** Writes all bytes synchronously. They must survive a crash of the process. */
  write(handle: unknown, offset: number, bytes: Uint8Array): void;
  /** Truncates a file to `length` bytes. */
  truncate(handle: unknown, length: number): void;
  /** Fsyncs a file's contents. */
  sync(handle: unknown): void | Promise<void>;
  /** Fsyncs a file's directory entry. */
  syncName(name: string): void | Promise<void>;
  /** Closes a handle. */
  close(handle: unknown): void;
  /** Renames a file, replacing `to` if it exists. */
  rename(from: string, to: string): void | Promise<void>;
  /** Deletes a file. Its open handles stay valid. */
  remove(name: string): void | Promise<void>;
  /** Returns the free space in bytes, if known. */
  room(): number | undefined | Promise<number | undefined>;
  /** Returns a host for a sibling directory, for checkpoints. */
  beside(directory: string): FileHost;
  /** Releases the lock and closes all handles. */
  release(): void;
}

/** The result of `FileHost.load()`. */
export interface FileHostContents {
  /** The manifest, if there is one. */
  meta?: Uint8Array;
  /** File names alternating with their sizes in bytes. */
  files: (string | number)[];
  /** The machine's boot ID as 32 hexadecimal digits, if known. */
  boot?: string;
}
"#;

#[wasm_bindgen]
extern "C" {
    /// See the TypeScript interface of the same name.
    #[wasm_bindgen(typescript_type = "FileHost")]
    #[derive(Clone)]
    pub type FileHost;

    #[wasm_bindgen(method, catch)]
    pub(super) fn load(this: &FileHost) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn commit(this: &FileHost, meta: &Uint8Array) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn create(this: &FileHost, name: &str) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn open(this: &FileHost, name: &str) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn read(
        this: &FileHost,
        handle: &JsValue,
        offset: f64,
        length: u32,
    ) -> Result<Uint8Array, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn write(
        this: &FileHost,
        handle: &JsValue,
        offset: f64,
        bytes: &[u8],
    ) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn truncate(this: &FileHost, handle: &JsValue, length: f64) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn sync(this: &FileHost, handle: &JsValue) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch, js_name = syncName)]
    pub(super) fn sync_name(this: &FileHost, name: &str) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn close(this: &FileHost, handle: &JsValue) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn rename(this: &FileHost, from: &str, to: &str) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn remove(this: &FileHost, name: &str) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn room(this: &FileHost) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn beside(this: &FileHost, directory: &str) -> Result<FileHost, JsValue>;
    #[wasm_bindgen(method, catch)]
    pub(super) fn release(this: &FileHost) -> Result<(), JsValue>;
}

/// Awaits a host method's result if it is a promise.
pub(super) async fn resolve(returned: Result<JsValue, JsValue>) -> Result<JsValue, JsValue> {
    match returned?.dyn_into::<js_sys::Promise>() {
        Ok(promise) => JsFuture::from(promise).await,
        Err(value) => Ok(value),
    }
}

/// Converts a JavaScript exception thrown during `operation` to an engine error.
pub(super) fn host_error(operation: &'static str, thrown: &JsValue) -> Error {
    let text = |name| property(thrown, name).as_string().unwrap_or_default();
    let (code, message) = (text("code"), text("message"));
    let operation = match code.as_str() {
        "EBLOCKED" => crate::storage::operation::REJECTED,
        _ => operation,
    };
    let kind = match code.as_str() {
        "ENOSPC" | "EDQUOT" | "EFBIG" => ErrorKind::Full,
        "ENOENT" => ErrorKind::Missing,
        "ELOCKED" => ErrorKind::Locked,
        "lost" => ErrorKind::Lost,
        _ => ErrorKind::Failed,
    };
    Error::new(kind, operation, message)
}

/// Returns the file names and lengths in the result of [`FileHost::load`].
pub(super) fn file_list(contents: &JsValue) -> Vec<(String, u64)> {
    let files = property(contents, "files").dyn_into::<Array>();
    let files = files.unwrap_or_default();
    let length = |at| files.get(at).as_f64().unwrap_or_default() as u64;
    (0..files.length())
        .step_by(2)
        .filter_map(|at| Some((files.get(at).as_string()?, length(at + 1))))
        .collect()
}
