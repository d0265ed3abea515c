//! Iterates over keys page by page.

use std::cell::RefCell;
use std::rc::Rc;

use trilith::db::BatchesOnly;
use trilith::{Error, ErrorKind, Result, Scan};
use wasm_bindgen::prelude::*;

use super::answer::{Answer, answer, bytes};
use super::encoding::put_pair;
use crate::{WebRuntime, WebStorage};

type WebScan = Scan<WebStorage, WebRuntime, BatchesOnly>;

/// Bits of `fields`: whether keys and values are wanted.
const KEYS: u8 = 1;
const VALUES: u8 = 2;

/// An iterator over an implicit snapshot. Pins memory and files until it is exhausted, closed or freed.
#[wasm_bindgen]
pub struct Cursor {
    /// Taken out while a page is made, as nothing may be borrowed across an await.
    scan: Rc<RefCell<Place>>,
    fields: u8,
}

enum Place {
    Idle(Box<WebScan>),
    /// A page is being made.
    Busy,
    /// It has reached its end, was closed, or has failed.
    Done,
}

impl Cursor {
    pub(super) fn new(scan: WebScan, fields: u8) -> Self {
        Self {
            scan: Rc::new(RefCell::new(Place::Idle(Box::new(scan)))),
            fields,
        }
    }
}

#[wasm_bindgen]
impl Cursor {
    /// Returns the next page, which ends after `limit` entries or once it reaches `maxBytes`. An empty page marks the
    /// end. Fails if a previous call is still pending.
    #[wasm_bindgen(unchecked_return_type = "Uint8Array | Promise<Uint8Array>")]
    pub fn next(&self, limit: u32, #[wasm_bindgen(js_name = maxBytes)] max_bytes: u32) -> Answer {
        let (place, fields) = (self.scan.clone(), self.fields);
        answer(async move {
            let before = std::mem::replace(&mut *place.borrow_mut(), Place::Busy);
            let mut scan = match before {
                Place::Idle(scan) => scan,
                Place::Busy => {
                    let detail = "the previous call to next() is still pending";
                    return Err(Error::new(ErrorKind::Invalid, "scanning", detail));
                }
                Place::Done => {
                    *place.borrow_mut() = Place::Done;
                    return Ok(bytes(&[]));
                }
            };
            let page = page(&mut scan, limit, max_bytes as usize, fields).await;
            let is_over = page.as_ref().map_or(true, |(_, is_over)| *is_over);
            let mut place = place.borrow_mut();
            // It may have been closed meanwhile.
            if matches!(*place, Place::Busy) {
                *place = if is_over {
                    Place::Done
                } else {
                    Place::Idle(scan)
                };
            }
            page.map(|(page, _)| bytes(&page))
        })
    }

    /// Releases the snapshot. Later pages are empty.
    pub fn close(&self) {
        *self.scan.borrow_mut() = Place::Done;
    }
}

/// A page, and whether the keys have ended with it.
async fn page(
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
