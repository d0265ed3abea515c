//! Entry points for the fuzzers. No input may cause a panic or a disproportionate allocation.

use std::sync::Arc;

use bytes::Bytes;

use super::block::Block;
use super::block_cursor::BlockCursor;
use super::footer::Footer;
use super::frame::{decompress, unframe};
use super::index::BlockHandle;
use super::properties::Properties;
use super::reader::Table;
use super::{CursorOptions, range_deletes};
use crate::Result;
use crate::lsm::cache::BlockCache;
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::values::ValueRef;
use crate::record::hash_key;
use crate::storage::Reader;

/// Parses `bytes` as an entry block, searches it and iterates over it in both directions.
pub fn block(bytes: &[u8], key: &[u8]) {
    let Ok(block) = Block::new(Bytes::copy_from_slice(bytes)) else {
        return;
    };
    let _ = block.search(key, 7);
    for direction in [Direction::Forward, Direction::Backward] {
        let mut cursor = BlockCursor::new(direction);
        cursor.reset(block.clone());
        let mut found = cursor.first();
        while let Ok(true) = found {
            let _ = cursor.record();
            found = cursor.advance();
        }
        for found in [cursor.seek(key, 7), cursor.seek_index(key, 7)] {
            if let Ok(true) = found {
                let _ = cursor.advance();
            }
        }
    }
}

/// Runs the small decoders: stored block, compressed block, footer, properties, range deletes, block handle and value
/// reference.
pub fn small_decoders(bytes: &[u8]) {
    let _ = unframe(&Bytes::copy_from_slice(bytes), 1, 0);
    let _ = decompress(bytes, 1 << 20);
    let _ = Footer::decode(bytes, bytes.len() as u64, 1);
    let _ = Properties::decode(bytes);
    let _ = range_deletes::decode(bytes);
    let _ = BlockHandle::decode(bytes, &(0..u64::MAX));
    let _ = ValueRef::decode(bytes);
}

/// Opens a file as table `id`, looks up `key`, scans in both directions and verifies the table.
pub async fn table<R: Reader>(reader: R, id: u64, key: &[u8]) -> Result<()> {
    let cache = Arc::new(BlockCache::new(1 << 20));
    let table = Table::open(reader, id, cache).await?;
    let _ = table.get(hash_key(key), key, 7, &mut ()).await;
    for direction in [Direction::Forward, Direction::Backward] {
        for from in [None, Some(key)] {
            let mut cursor = table.cursor(direction, CursorOptions::default());
            let mut position = cursor.seek(from);
            loop {
                position = match position {
                    Ok(Position::Record) => cursor.step(),
                    Ok(Position::Refill) => cursor.refill().await,
                    Ok(Position::End) | Err(_) => break,
                };
            }
        }
    }
    let _ = table.verify().await;
    Ok(())
}
