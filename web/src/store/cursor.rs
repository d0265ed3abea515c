//! Iterates over keys page by page.

use std::cell::RefCell;
use std::rc::Rc;

use trilith_store::db::BatchesOnly;
use trilith_store::{Error, ErrorKind, Result, Scan};
use wasm_bindgen::prelude::*;

use super::call::{CallResult, bytes, value_or_promise};
use super::encoding::put_pair;
use crate::{WebRuntime, WebStorage};

type WebScan = Scan<WebStorage, WebRuntime, BatchesOnly>;

/// Bits of `fields` that select keys and values.
const KEYS: u8 = 1;
const VALUES: u8 = 2;

/// An iterator over an implicit snapshot. Pins memory and files until it is exhausted, closed or freed.
#[wasm_bindgen]
pub struct Cursor {
    /// The scan is moved out while a page is read, because no borrow may be held across an await.
    scan: Rc<RefCell<CursorState>>,
    fields: u8,
}

enum CursorState {
    Idle(Box<WebScan>),
    /// A page is being read.
    Busy,
    /// The cursor is exhausted, closed or failed.
    Done,
}

impl Cursor {
    pub(super) fn new(scan: WebScan, fields: u8) -> Self {
        Self {
            scan: Rc::new(RefCell::new(CursorState::Idle(Box::new(scan)))),
            fields,
        }
    }
}

#[wasm_bindgen]
impl Cursor {
    /// Returns the next page, which ends after `limit` entries or once it reaches `maxBytes`. An empty page marks the
    /// end. Fails if a previous call is still pending.
    #[wasm_bindgen(unchecked_return_type = "Uint8Array | Promise<Uint8Array>")]
    pub fn next(
        &self,
        limit: u32,
        #[wasm_bindgen(js_name = maxBytes)] max_bytes: u32,
    ) -> CallResult {
        let (state, fields) = (self.scan.clone(), self.fields);
        value_or_promise(async move {
            let previous = std::mem::replace(&mut *state.borrow_mut(), CursorState::Busy);
            let mut scan = match previous {
                CursorState::Idle(scan) => scan,
                CursorState::Busy => {
                    let detail = "the previous call to next() is still pending";
                    return Err(Error::new(ErrorKind::Invalid, "scanning", detail));
                }
                CursorState::Done => {
                    *state.borrow_mut() = CursorState::Done;
                    return Ok(bytes(&[]));
                }
            };
            let page = read_page(&mut scan, limit, max_bytes as usize, fields).await;
            let is_done = page.as_ref().map_or(true, |(_, is_done)| *is_done);
            let mut state = state.borrow_mut();
            // The cursor may have been closed meanwhile.
            if matches!(*state, CursorState::Busy) {
                *state = match is_done {
                    true => CursorState::Done,
                    false => CursorState::Idle(scan),
                };
            }
            page.map(|(page, _)| bytes(&page))
        })
    }

    /// Releases the snapshot. Later pages are empty.
    pub fn close(&self) {
        *self.scan.borrow_mut() = CursorState::Done;
    }
}

/// Reads and encodes one page. Also returns whether the scan is exhausted.
async fn read_page(
    scan: &mut WebScan,
    limit: u32,
    max_bytes: usize,
    fields: u8,
) -> Result<(Vec<u8>, bool)> {
    let mut page = Vec::new();
    for _ in 0..limit {
        let Some((key, value)) = scan.next().await? else {
            return Ok((page, true));
        };
        let key = if fields & KEYS == 0 { &[] } else { key };
        let value = if fields & VALUES == 0 { &[] } else { value };
        put_pair(&mut page, key, value);
        if page.len() >= max_bytes {
            break;
        }
    }
    Ok((page, false))
}
