//! Runs RESTORE. A payload may expand to far more than the quota, so its value is built in steps or charged piece by piece.

use bytes::Bytes;
use trilith_store::Error;
use trilith_store::abort::Abort;
use trilith_store::record::MAX_VALUE_BYTES;

use super::payload::{Extent, measure};
use super::{KEY_EXISTS, Restore, TOO_LARGE, not_restored};
use crate::archive::rdb::{
    Dumped, DumpedPieces, DumpedString, NotRestored, PieceSize, read_checked_dump,
};
use crate::collection::{Fill, Hash, List, Nodes, Page, Set, SortedSet, Stream};
use crate::command::state::{Computed, Stop};
use crate::command::{Expiry, Reply, SEMANTICS_0_3, State, Type, Value};

/// A collection's element may take this fraction of the memory limit, as storing it takes several copies.
const ELEMENT_COPIES: u64 = 4;
/// It may also take this multiple of the payload, so that the DUMP of a long text that a client has stored can be restored.
const ORDINARY_COMPRESSION_RATIO: u64 = 8;

pub(in crate::command) fn restore(restore: &Restore, state: &mut State<'_>) -> Result<Reply, Stop> {
    if !restore.replace && state.meta(&restore.key)?.is_some() {
        return Ok(KEY_EXISTS);
    }
    if restore.extent == Extent::Unchecked {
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
    if !restore.is_large(state.bounds().limits) || !build(restore, deadline_ms, state)? {
        write(restore, deadline_ms, state)?;
    }
    Ok(Reply::OK)
}

fn is_0_3(state: &State<'_>) -> bool {
    state.bounds().semantics >= SEMANTICS_0_3
}

fn open(restore: &Restore, size: PieceSize) -> Result<Dumped, Reply> {
    read_checked_dump(&restore.payload, size).map_err(not_restored)
}

/// Completes the check that parsing has left unfinished, within the quota.
fn check_large_elements(restore: &Restore, state: &State<'_>) -> Result<(), Stop> {
    let Dumped::Collection(mut pieces) = open(restore, PieceSize::Bounded)? else {
        return Ok(());
    };
    if is_0_3(state) {
        let max_bytes = (state.memory_limit() / ELEMENT_COPIES)
            .max(restore.payload.len() as u64 * ORDINARY_COMPRESSION_RATIO);
        pieces = pieces.with_max_element_bytes(max_bytes.min(MAX_VALUE_BYTES as u64) as usize);
    }
    match measure(pieces) {
        Ok(_) => Ok(()),
        Err(NotRestored::LargeElement) => Err(Abort::OverQuota.into()),
        Err(why) => Err(not_restored(why).into()),
    }
}

/// Has the value built in steps. False if the host cannot do that.
fn build(restore: &Restore, deadline_ms: u64, state: &mut State<'_>) -> Result<bool, Stop> {
    let Some(sources) = state.large_sources(u64::MAX, &[])? else {
        return Ok(false);
    };
    let mut dumped = open(restore, PieceSize::Bounded)?;
    let pages = move |_: &dyn Nodes| {
        let page = match &mut dumped {
            Dumped::String(_) => Err(NotRestored::Nonsense),
            Dumped::LongString(string) => string.next_part().map(|part| part.map(Page::Bytes)),
            Dumped::Collection(all) => all.next_piece().map(|piece| piece.map(Page::Elements)),
        };
        // The payload has been checked.
        page.map_err(|why| Error::corrupt("restoring a value", why.to_string()).into())
    };
    let computed = Computed {
        of: restore.of,
        parameters: &restore.payload,
        pages,
        merge: None,
    };
    state.store_computed(&restore.key, deadline_ms, sources, computed)?;
    Ok(true)
}

/// Writes the value at once.
fn write(restore: &Restore, deadline_ms: u64, state: &mut State<'_>) -> Result<(), Stop> {
    let (key, mut size) = (&restore.key, PieceSize::WholePacks);
    if is_0_3(state) {
        size = PieceSize::Bounded;
        state.reserve(restore.value_len())?;
    }
    let string = match open(restore, size)? {
        Dumped::String(string) => string,
        Dumped::LongString(parts) => assemble(parts).map_err(not_restored)?,
        Dumped::Collection(pieces) => {
            let write = match restore.of {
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

fn assemble(mut parts: DumpedString) -> Result<Bytes, NotRestored> {
    let mut string = Vec::with_capacity(parts.left());
    while let Some(part) = parts.next_part()? {
        string.extend_from_slice(&part);
    }
    Ok(string.into())
}

fn write_collection<C: Fill>(
    key: &Bytes,
    mut pieces: DumpedPieces,
    deadline_ms: u64,
    state: &mut State<'_>,
) -> Result<(), Stop> {
    if is_0_3(state) {
        // The AOF gets the commands for these pieces.
        pieces.add_stand_ins().map_err(not_restored)?;
    }
    let mut collection = state.create::<C>(key);
    collection.expire_at(deadline_ms);
    while let Some(piece) = pieces.next_piece().map_err(not_restored)? {
        // An entry from before semantics 4 has no quota to stop a compressed payload.
        if collection.bytes() > MAX_VALUE_BYTES as u64 {
            return Err(TOO_LARGE.into());
        }
        if !collection.fill(state, &Page::Elements(piece))? {
            return Err(not_restored(NotRestored::Nonsense).into());
        }
    }
    state.save(collection)
}
