//! Executes RESTORE. A payload may expand far beyond the quota, so its value is built incrementally or charged piece by
//! piece.

use bytes::Bytes;
use trilith_store::Error;
use trilith_store::abort::Abort;
use trilith_store::record::MAX_VALUE_BYTES;

use super::payload::{PayloadSize, measure};
use super::{KEY_EXISTS, Restore, TOO_LARGE, restore_error};
use crate::archive::rdb::{
    DumpError, DumpedPieces, DumpedString, DumpedValue, PieceSize, read_checked_dump,
};
use crate::collection::{AppendPage, Chunks, Hash, List, Page, Set, SortedSet, Stream};
use crate::command::state::{LargeResult, Stop};
use crate::command::{Expiry, Reply, SEMANTICS_0_3, State, Type, Value};

/// An element may use the memory limit divided by this, because storing it makes several copies.
const ELEMENT_COPIES: u64 = 4;
/// An element may also use this multiple of the payload's length, so that the DUMP of a long stored text can be restored.
const TYPICAL_COMPRESSION_RATIO: u64 = 8;

pub(crate) fn restore(restore: &Restore, state: &mut State<'_>) -> Result<Reply, Stop> {
    if !restore.replace && state.meta(&restore.key)?.is_some() {
        return Ok(KEY_EXISTS);
    }
    if restore.size == PayloadSize::Unchecked {
        check_large_elements(restore, state)?;
    }
    let deadline_ms = match restore.expiry {
        Expiry::Set(deadline) => deadline.resolve(state.now_ms()),
        Expiry::Clear | Expiry::Keep => Some(0),
    };
    let Some(deadline_ms) = deadline_ms else {
        state.put_expired(&restore.key)?;
        return Ok(Reply::OK);
    };
    if !restore.is_large(state.params().limits) || !build(restore, deadline_ms, state)? {
        write(restore, deadline_ms, state)?;
    }
    Ok(Reply::OK)
}

fn has_semantics_0_3(state: &State<'_>) -> bool {
    state.params().semantics >= SEMANTICS_0_3
}

fn open(restore: &Restore, size: PieceSize) -> Result<DumpedValue, Reply> {
    read_checked_dump(&restore.payload, size).map_err(restore_error)
}

/// Finishes, within the quota, the validation that the parser left incomplete.
fn check_large_elements(restore: &Restore, state: &State<'_>) -> Result<(), Stop> {
    let DumpedValue::Collection(mut pieces) = open(restore, PieceSize::Bounded)? else {
        return Ok(());
    };
    if has_semantics_0_3(state) {
        let max_bytes = (state.memory_limit() / ELEMENT_COPIES)
            .max(restore.payload.len() as u64 * TYPICAL_COMPRESSION_RATIO);
        pieces = pieces.with_max_element_bytes(max_bytes.min(MAX_VALUE_BYTES as u64) as usize);
    }
    match measure(pieces) {
        Ok(_) => Ok(()),
        Err(DumpError::ElementTooLarge) => Err(Abort::OverQuota.into()),
        Err(error) => Err(restore_error(error).into()),
    }
}

/// Requests an incremental build of the value. Returns false if the host cannot do that.
fn build(restore: &Restore, deadline_ms: u64, state: &mut State<'_>) -> Result<bool, Stop> {
    let Some(sources) = state.large_sources(u64::MAX, &[])? else {
        return Ok(false);
    };
    let mut decoder = open(restore, PieceSize::Bounded)?;
    let pages = move |_: &dyn Chunks| {
        let page = match &mut decoder {
            DumpedValue::String(_) => Err(DumpError::BadFormat),
            DumpedValue::LongString(string) => string.next_part().map(|part| part.map(Page::Bytes)),
            DumpedValue::Collection(pieces) => {
                pieces.next_piece().map(|piece| piece.map(Page::Elements))
            }
        };
        // The payload was already validated, so an error means corruption.
        page.map_err(|error| Error::corrupt("restoring a value", error.to_string()).into())
    };
    let computed = LargeResult {
        kind: restore.kind,
        parameters: &restore.payload,
        pages,
        merge: None,
    };
    state.store_computed(&restore.key, deadline_ms, sources, computed)?;
    Ok(true)
}

/// Writes the whole value without an incremental build.
fn write(restore: &Restore, deadline_ms: u64, state: &mut State<'_>) -> Result<(), Stop> {
    let (key, mut size) = (&restore.key, PieceSize::KeepPacked);
    if has_semantics_0_3(state) {
        size = PieceSize::Bounded;
        state.reserve(restore.value_len())?;
    }
    let string = match open(restore, size)? {
        DumpedValue::String(string) => string,
        DumpedValue::LongString(parts) => assemble(parts).map_err(restore_error)?,
        DumpedValue::Collection(pieces) => {
            let write = match restore.kind {
                Type::List => write_collection::<List>,
                Type::Set => write_collection::<Set>,
                Type::SortedSet => write_collection::<SortedSet>,
                Type::Hash => write_collection::<Hash>,
                Type::Stream | Type::String => write_collection::<Stream>,
            };
            return write(key, pieces, deadline_ms, state);
        }
    };
    Ok(state.put(key, Value::string(string, deadline_ms))?)
}

fn assemble(mut parts: DumpedString) -> Result<Bytes, DumpError> {
    let mut string = Vec::with_capacity(parts.remaining());
    while let Some(part) = parts.next_part()? {
        string.extend_from_slice(&part);
    }
    Ok(string.into())
}

fn write_collection<C: AppendPage>(
    key: &Bytes,
    mut pieces: DumpedPieces,
    deadline_ms: u64,
    state: &mut State<'_>,
) -> Result<(), Stop> {
    if has_semantics_0_3(state) {
        // The AOF's commands are generated from these pieces.
        pieces.add_dummy_entries().map_err(restore_error)?;
    }
    let mut collection = state.create::<C>(key);
    collection.expire_at(deadline_ms);
    while let Some(piece) = pieces.next_piece().map_err(restore_error)? {
        // An entry from before semantics 4 has no quota to limit the expansion of a compressed payload.
        if collection.bytes() > MAX_VALUE_BYTES as u64 {
            return Err(TOO_LARGE.into());
        }
        if !collection.append_page(state, &Page::Elements(piece))? {
            return Err(restore_error(DumpError::BadFormat).into());
        }
    }
    state.save(collection)
}
